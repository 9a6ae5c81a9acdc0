package journal

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// formatVersion is the version of the record format. It has to be raised for a change that an older agent
// cannot read, or would misunderstand. A new optional field is no such change.
const formatVersion = "1"

func addrKey(addr netip.Addr) ([]byte, error) {
	if !addr.IsValid() || addr.Zone() != "" {
		return nil, fmt.Errorf("%q is no address of a journal entry: want one without zone", addr)
	}
	return addr.AsSlice(), nil
}

func encodeEntry(e lessee.Entry) (k, v []byte, err error) {
	if k, err = addrKey(e.Addr); err != nil {
		return nil, nil, err
	}
	if v, err = json.Marshal(e); err != nil {
		return nil, nil, fmt.Errorf("encode the entry of %s: %w", e.Addr, err)
	}
	return k, v, nil
}

// decodeEntry returns the entry that a bbolt key and value store. It does not retain k and v.
func decodeEntry(k, v []byte) (lessee.Entry, error) {
	addr, ok := netip.AddrFromSlice(k)
	if !ok {
		return lessee.Entry{}, fmt.Errorf("key %x is no address", k)
	}
	var e lessee.Entry
	if err := json.Unmarshal(v, &e); err != nil {
		return lessee.Entry{}, fmt.Errorf("record of %s: %w", addr, err)
	}
	if e.Addr != addr {
		return lessee.Entry{}, fmt.Errorf("record of %s speaks of %s", addr, e.Addr)
	}
	if e.State == "" {
		return lessee.Entry{}, fmt.Errorf("record of %s: it has no state", addr)
	}
	e.NamePhase()
	return e, nil
}

// checksum covers the records in the entries bucket. bbolt's own checksums cover only its two root pages, so
// bbolt does not notice a page that has lost records. This checksum detects the loss, but does not show which
// records are wrong.
type checksum struct {
	count uint64
	sum   uint64 // sum is the XOR of the records' hashes.
}

func (t *checksum) add(k, v []byte) {
	t.count++
	t.sum ^= hashRecord(k, v)
}

func (t *checksum) remove(k, v []byte) {
	t.count--
	t.sum ^= hashRecord(k, v)
}

func hashRecord(k, v []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(k) // A hash.Hash never returns an error.
	_, _ = h.Write(v)
	return h.Sum64()
}

func (t *checksum) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, t.count), t.sum)
}

func decodeChecksum(b []byte) (checksum, error) {
	if len(b) != 16 {
		return checksum{}, fmt.Errorf("its tally has %d bytes, not 16", len(b))
	}
	return checksum{count: binary.BigEndian.Uint64(b), sum: binary.BigEndian.Uint64(b[8:])}, nil
}
