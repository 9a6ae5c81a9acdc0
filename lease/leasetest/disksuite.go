package leasetest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// DiskSubject is a disk under test.
type DiskSubject struct {
	lessee.Disk
	// Restart simulates a crash of the process, and returns the disk as the next process finds it.
	Restart func() lessee.Disk
}

// Subject opens the disk and wraps it for [DiskSuite].
func (d *Disk) Subject() DiskSubject {
	return DiskSubject{Disk: d.Open(), Restart: func() lessee.Disk {
		d.Crash()
		return d.Open()
	}}
}

// DiskSuite tests that a [lessee.Disk] behaves as the lease protocol expects. Each test calls open for an
// empty disk.
func DiskSuite(t *testing.T, open func(t *testing.T) DiskSubject) {
	for name, test := range map[string]func(*testing.T, DiskSubject){
		"NewDiskHoldsNothing":             diskEmpty,
		"EntryReadsAsItWasWritten":        diskRoundTrip,
		"LastPutOfAnAddressCounts":        diskKeepsLastPut,
		"DropRemovesItsAddressOnly":       diskDrop,
		"DropOfWhatIsNotThereSucceeds":    diskDropMissing,
		"AnsweredWriteOutlivesTheProcess": diskDurable,
		"AddressesOfBothFamiliesDiffer":   diskKeepsFamiliesApart,
		"EntryWithoutAddressIsAnError":    diskRejectsEntryWithoutAddress,
		"ConcurrentWritesAreAllKept":      diskConcurrent,
		"LoadSeesWholeWritesOnly":         diskWritesAreAtomic,
	} {
		t.Run(name, func(t *testing.T) { test(t, open(t)) })
	}
}

func sampleEntry(addr string) lessee.Entry {
	return lessee.Entry{
		Addr:      netip.MustParseAddr(addr),
		Phase:     lessee.PhaseAnswered,
		State:     lessee.Assigned,
		Since:     time.Date(2026, 11, 23, 4, 5, 6, 789_000_000, time.UTC),
		Owner:     lessee.Owner{PodUID: "52e6f2a0-0000-4000-8000-00000000000a", Interface: "eth0"},
		Container: "c0ffee",
		Namespace: "default",
		Pod:       "web-0",
		Network:   "macvlan-ens192",
		Others:    []string{"decaf"},
		Sticky:    true,
		Detail:    json.RawMessage(`{"pool":"test","prefix":"192.0.2.7/24"}`),
	}
}

func mustLoad(t *testing.T, d lessee.Disk) []lessee.Entry {
	t.Helper()
	all, err := d.Load()
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(all, func(a, b lessee.Entry) int { return a.Addr.Compare(b.Addr) })
	return all
}

func mustWrite(t *testing.T, d lessee.Disk, puts []lessee.Entry, drops ...netip.Addr) {
	t.Helper()
	if err := d.Write(puts, drops); err != nil {
		t.Fatal(err)
	}
}

func diskEmpty(t *testing.T, d DiskSubject) {
	wantEqual(t, []lessee.Entry{}, mustLoad(t, d))
	wantEqual(t, []lessee.Entry{}, mustLoad(t, d.Restart()))
}

func diskRoundTrip(t *testing.T, d DiskSubject) {
	minimal := lessee.Entry{Addr: netip.MustParseAddr("2001:db8::1"), Phase: lessee.PhaseYielding, State: lessee.Yielding, Since: time.Unix(0, 1).UTC()}
	want := []lessee.Entry{sampleEntry("192.0.2.7"), minimal}
	mustWrite(t, d, want)
	wantEqual(t, want, mustLoad(t, d))
}

func diskKeepsLastPut(t *testing.T, d DiskSubject) {
	e := sampleEntry("192.0.2.7")
	mustWrite(t, d, []lessee.Entry{e})
	e = lessee.Entry{Addr: e.Addr, Phase: lessee.PhaseCooling, State: lessee.Cooling, Since: e.Since.Add(time.Second)}
	mustWrite(t, d, []lessee.Entry{e})
	wantEqual(t, []lessee.Entry{e}, mustLoad(t, d))
}

func diskDrop(t *testing.T, d DiskSubject) {
	a, b, c := sampleEntry("192.0.2.7"), sampleEntry("192.0.2.8"), sampleEntry("2001:db8::7")
	mustWrite(t, d, []lessee.Entry{a, b})
	mustWrite(t, d, []lessee.Entry{c}, a.Addr)
	wantEqual(t, []lessee.Entry{b, c}, mustLoad(t, d))
	wantEqual(t, []lessee.Entry{b, c}, mustLoad(t, d.Restart()))
}

func diskDropMissing(t *testing.T, d DiskSubject) {
	mustWrite(t, d, []lessee.Entry{sampleEntry("192.0.2.7")})
	mustWrite(t, d, nil, netip.MustParseAddr("192.0.2.9"))
	mustWrite(t, d, nil)
	wantEqual(t, []lessee.Entry{sampleEntry("192.0.2.7")}, mustLoad(t, d))
}

func diskDurable(t *testing.T, d DiskSubject) {
	want := []lessee.Entry{sampleEntry("192.0.2.7"), sampleEntry("2001:db8::7")}
	mustWrite(t, d, want)
	wantEqual(t, want, mustLoad(t, d.Restart()))
}

func diskKeepsFamiliesApart(t *testing.T, d DiskSubject) {
	want := []lessee.Entry{sampleEntry("192.0.2.7"), sampleEntry("::c000:207"), sampleEntry("::ffff:192.0.2.7")}
	mustWrite(t, d, want)
	wantEqual(t, want, mustLoad(t, d))
}

func diskRejectsEntryWithoutAddress(t *testing.T, d DiskSubject) {
	if err := d.Write([]lessee.Entry{sampleEntry("192.0.2.7"), {State: lessee.Cooling}}, nil); err == nil {
		t.Error("an entry without address was stored")
	}
	wantEqual(t, []lessee.Entry{}, mustLoad(t, d))
}

func diskConcurrent(t *testing.T, d DiskSubject) {
	errs := make([]error, 50)
	runConcurrently(len(errs), func(i int) {
		for round := range 4 {
			e := sampleEntry(fmt.Sprintf("192.0.2.%d", i))
			e.Container = fmt.Sprint(round)
			var drops []netip.Addr
			if round > 0 {
				drops = append(drops, netip.MustParseAddr(fmt.Sprintf("198.51.100.%d", i)))
			}
			puts := []lessee.Entry{e, sampleEntry(fmt.Sprintf("203.0.113.%d", i))}
			if round == 0 {
				puts = append(puts, sampleEntry(fmt.Sprintf("198.51.100.%d", i)))
			}
			errs[i] = cmp.Or(errs[i], d.Write(puts, drops))
		}
	})
	for i, err := range errs {
		if err != nil {
			t.Errorf("writer %d: %v", i, err)
		}
	}
	all := mustLoad(t, d.Restart())
	if len(all) != 2*len(errs) {
		t.Errorf("%d entries, want %d", len(all), 2*len(errs))
	}
	for _, e := range all {
		if e.Addr.As4()[0] == 192 && e.Container != "3" {
			t.Errorf("%s holds the put of round %s, want the last", e.Addr, e.Container)
		}
	}
}

// diskWritesAreAtomic writes pairs of entries while another goroutine checks that it never loads half a pair.
func diskWritesAreAtomic(t *testing.T, d DiskSubject) {
	a, b := sampleEntry("192.0.2.7"), sampleEntry("2001:db8::7")
	runConcurrently(2, func(i int) {
		for round := range 50 {
			if i == 0 {
				a.Container, b.Container = fmt.Sprint(round), fmt.Sprint(round)
				if err := d.Write([]lessee.Entry{a, b}, nil); err != nil {
					t.Error(err)
				}
				continue
			}
			all, err := d.Load()
			if err != nil {
				t.Error(err)
			}
			isMixed := len(all) == 2 && all[0].Container != all[1].Container
			if len(all) == 1 || isMixed {
				t.Errorf("half of a write: %v", all)
			}
		}
	})
}
