package journal

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"net/netip"
	"time"

	"go.etcd.io/bbolt"
)

// releasedEntry is lessee.Entry as of commit d01710e. It never changes: an agent
// of that release reads what agents write today.
type releasedEntry struct {
	Addr      netip.Addr      `json:"addr"`
	State     string          `json:"state"`
	Since     time.Time       `json:"since"`
	Owner     releasedOwner   `json:"owner"`
	Container string          `json:"container,omitempty"`
	Namespace string          `json:"namespace,omitempty"`
	Pod       string          `json:"pod,omitempty"`
	Network   string          `json:"network,omitempty"`
	Others    []string        `json:"others,omitempty"`
	Sticky    bool            `json:"sticky,omitempty"`
	Kind      string          `json:"kind,omitempty"`
	Bearer    string          `json:"bearer,omitempty"`
	Together  int             `json:"together,omitempty"`
	Detail    json.RawMessage `json:"detail,omitempty"`
}

type releasedOwner struct {
	PodUID    string `json:"podUID"`
	Interface string `json:"interface"`
}

// freeAt is when an agent of commit d01710e takes a cooling address for free.
func (e *releasedEntry) freeAt(coolDown time.Duration) time.Time { return e.Since.Add(coolDown) }

// readReleased reads a journal as the agent of commit d01710e does: the format,
// the node and the tally have to be right, and unknown fields are ignored.
func readReleased(path, nodeUID string) (all []releasedEntry, err error) {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Second, ReadOnly: true})
	if err != nil {
		return nil, err
	}
	err = db.View(func(tx *bbolt.Tx) error {
		meta, records := tx.Bucket([]byte("meta")), tx.Bucket([]byte("entries"))
		if meta == nil || records == nil {
			return errors.New("it is no journal")
		}
		if format, node := string(meta.Get([]byte("format"))), string(meta.Get([]byte("nodeUID"))); format != "1" || node != nodeUID {
			return fmt.Errorf("it has format %q and is node %q's", format, node)
		}
		var count, sum uint64
		err := records.ForEach(func(k, v []byte) error {
			h := fnv.New64a()
			_, _ = h.Write(k)
			_, _ = h.Write(v)
			count, sum = count+1, sum^h.Sum64()
			e, err := decodeReleased(k, v)
			all = append(all, e)
			return err
		})
		tally := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, count), sum)
		if err == nil && string(tally) != string(meta.Get([]byte("tally"))) {
			err = errors.New("it does not hold what was written")
		}
		return err
	})
	return all, errors.Join(err, db.Close())
}

func decodeReleased(k, v []byte) (e releasedEntry, err error) {
	addr, ok := netip.AddrFromSlice(k)
	if !ok {
		return e, fmt.Errorf("key %x is no address", k)
	}
	if err := json.Unmarshal(v, &e); err != nil {
		return e, fmt.Errorf("record of %s: %w", addr, err)
	}
	if e.Addr != addr || e.State == "" {
		return e, fmt.Errorf("record of %s speaks of %s, state %q", addr, e.Addr, e.State)
	}
	return e, nil
}
