package journal

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"go.etcd.io/bbolt"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/internal/testing/compat"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// handMade are records in the form of commit d01710e which its journals in
// testdata lack: a virtual machine's address, one that cools down for ten minutes
// after an IP conflict, and one whose lease is being yielded.
func handMade() []string {
	return []string{
		`{"addr":"10.6.200.30","state":"assigned","since":"2026-12-20T05:35:41.1Z","owner":{"podUID":"u-30","interface":"eth0"},` +
			`"container":"c-30","namespace":"default","pod":"db","network":"n","others":["c-29"],"sticky":true,` +
			`"kind":"VirtualMachineInstance","bearer":"virt-launcher-db-x7k2p","together":1,"detail":{"pool":"p","prefix":"10.6.200.30/16"}}`,
		`{"addr":"10.6.200.31","state":"cooling","since":"2026-12-20T05:45:36.1Z","owner":{"podUID":"","interface":"eth0"},` +
			`"container":"c-31","namespace":"default","pod":"web","network":"n","together":1,"detail":{"pool":"p","prefix":"10.6.200.31/16"}}`,
		`{"addr":"10.6.200.32","state":"yielding","since":"2026-12-20T05:35:41.1Z","owner":{"podUID":"","interface":""}}`,
	}
}

// releasedJournal returns a copy of a journal in testdata with the records of
// handMade, and all its records as JSON.
func releasedJournal(t *testing.T, release, node string) (path string, want []any) {
	t.Helper()
	stored := filepath.Join("testdata", release, node+".journal.db")
	content, err := os.ReadFile(stored)
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "journal.db")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		return changeEntries(tx, func(b *entryWriter) error {
			for _, text := range handMade() {
				var of struct{ Addr netip.Addr }
				if err := json.Unmarshal([]byte(text), &of); err != nil {
					return err
				}
				if err := b.put(of.Addr.AsSlice(), []byte(text)); err != nil {
					return err
				}
			}
			return b.bucket.ForEach(func(_, v []byte) error {
				want = append(want, asJSON(t, json.RawMessage(slices.Clone(v))))
				return nil
			})
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	return path, want
}

// asJSON returns a value as any JSON reader has it.
func asJSON(t *testing.T, value any) (plain any) {
	t.Helper()
	text, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(text, &plain)
	}
	if err != nil {
		t.Fatal(err)
	}
	return plain
}

// releasedUID returns the UID of a node whose journal is in testdata.
func releasedUID(t *testing.T, release, node string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", release, "nodes.txt"))
	words := strings.Fields(string(text))
	i := slices.Index(words, node)
	if err != nil || i < 0 {
		t.Fatalf("%s has no node %s: %v", release, node, err)
	}
	return words[i+1]
}

func TestJournalOfEachReleaseOpensWhole(t *testing.T) {
	for _, release := range compat.All() {
		for _, node := range []string{"holdfast-worker", "holdfast-worker2"} {
			t.Run(release+"/"+node, func(t *testing.T) { opensWhole(t, release, node) })
		}
	}
}

func opensWhole(t *testing.T, release, node string) {
	uid := releasedUID(t, release, node)
	path, want := releasedJournal(t, release, node)
	before, err := readReleased(path, uid)
	if err != nil || len(before) != len(want) {
		t.Fatalf("the frozen reader reads %d of %d records: %v", len(before), len(want), err)
	}
	j, fresh := opened(t, path, uid)
	if fresh || j.Notice() != nil || len(want) < 9 {
		t.Errorf("fresh %t, notice %v, %d records", fresh, j.Notice(), len(want))
	}
	entries, err := j.Load()
	if err != nil {
		t.Fatal(err)
	}
	loaded := asJSON(t, entries).([]any)
	for i, e := range entries {
		if e.Enter(e.Phase); e.State != entries[i].State {
			t.Errorf("%s is %s, and gets the phase %q", e.Addr, entries[i].State, e.Phase)
		}
		delete(loaded[i].(map[string]any), "phase")
	}
	if diff := cmp.Diff(want, loaded); diff != "" {
		t.Errorf("(-stored +loaded):\n%s", diff)
	}
	closed(t, j)
	// Opening has recreated the file: the first release reads it as before.
	after, err := readReleased(path, uid)
	if diff := cmp.Diff(asJSON(t, before), asJSON(t, after)); err != nil || diff != "" {
		t.Errorf("read by the first release: %v (-before +after):\n%s", err, diff)
	}
}

// The entries are a lessee's own: a virtual machine's, one that cools down for ten
// minutes after an IP conflict, and one whose yield gets no answer.
func TestReleaseReadsWhatIsWrittenToday(t *testing.T) {
	synctest.Test(t, releaseReadsWhatIsWrittenToday)
}

func releaseReadsWhatIsWrittenToday(t *testing.T) {
	const coolDown, quarantine = 5 * time.Second, 10 * time.Minute
	path := filepath.Join(t.TempDir(), "journal.db")
	j, _ := opened(t, path, nodeUID)
	fault := leasetest.Fault{}
	cluster := leasetest.NewCluster(func(leasetest.Call) leasetest.Fault { return fault })
	now := time.Date(2026, 12, 20, 5, 0, 0, 0, time.UTC)
	l := newLessee(t, lessee.Config{
		Node: lease.Node{Name: "a", UID: nodeUID}, Cluster: cluster, Disk: j, Now: func() time.Time { return now }, CoolDown: coolDown,
	})
	machine := acquired(t, l, leasetest.Ask{
		Owner: lessee.Owner{PodUID: "u-1", Interface: "eth0"}, Container: "c-1", Namespace: "default", Network: "n",
		Pod: "db", Kind: "VirtualMachineInstance", Bearer: cluster.SetPod("default", "virt-launcher-db", "a", false), Sticky: true,
	})
	web := leasetest.Ask{Owner: lessee.Owner{PodUID: "u-2", Interface: "eth0"}, Container: "c-2", Namespace: "default", Pod: "web"}
	conflict := acquired(t, l, web)
	if aside, err := l.SetAside(t.Context(), lessee.Sandbox{Owner: web.Owner, Container: web.Container}, map[netip.Addr]string{conflict: ""}, quarantine); err != nil || !aside {
		t.Fatalf("set aside: %t, %v", aside, err)
	}
	fault.Kind = leasetest.Lost
	free := l.Free()
	if err := l.Yield(t.Context(), free); err == nil || len(free) != 1 {
		t.Fatalf("yielded %v, %v", free, err)
	}

	want := map[netip.Addr]string{machine: "assigned", conflict: "cooling", free[0]: "yielding"}
	got := map[netip.Addr]string{}
	written := l.Entries()
	closed(t, j)
	read, err := readReleased(path, nodeUID)
	if err != nil {
		t.Fatal(err)
	}
	for i, e := range read {
		got[e.Addr] = e.State
		today := asJSON(t, written[i]).(map[string]any)
		for _, ignoredByTheRelease := range []string{"began", "until", "origin", "phase"} {
			delete(today, ignoredByTheRelease)
		}
		if diff := cmp.Diff(today, asJSON(t, e)); diff != "" {
			t.Errorf("%s (-written +read by the release):\n%s", e.Addr, diff)
		}
		if end := e.freeAt(coolDown); e.Addr == conflict && !end.Equal(now.Add(quarantine)) {
			t.Errorf("the release lets %s rest until %s, not for %s from %s on", e.Addr, end, quarantine, now)
		}
	}
	if diff := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
		t.Errorf("states (-want +read by the release):\n%s", diff)
	}
}

// newLessee returns a lessee that is ready for new assignments.
func newLessee(t *testing.T, c lessee.Config) *lessee.Lessee {
	t.Helper()
	l, err := lessee.New(c)
	if err != nil {
		t.Fatal(err)
	}
	if err := l.Start(lessee.Leases{}, false, nil, 0); err != nil {
		t.Fatal(err)
	}
	l.Trust(c.Now().Add(time.Hour))
	return l
}

// acquired returns the address that a request gets, of three there are.
func acquired(t *testing.T, l *lessee.Lessee, r leasetest.Ask) netip.Addr {
	t.Helper()
	var b netipx.IPSetBuilder
	b.AddRange(netipx.MustParseIPRange("10.6.200.1-10.6.200.3"))
	ranges, err := b.IPSet()
	if err != nil {
		t.Fatal(err)
	}
	r.Families = [][]lessee.Pool{{{Name: "p", Ranges: ranges, Plenty: 3, Detail: func(netip.Addr) json.RawMessage {
		return json.RawMessage(`{"pool":"p"}`)
	}}}}
	got, err := r.Of(t.Context(), l)
	if err != nil || len(got) != 1 {
		t.Fatalf("acquired %v, %v", got, err)
	}
	return got[0].Addr
}
