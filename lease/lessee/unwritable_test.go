package lessee_test

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func (n *node) fillDisk() {
	n.diskFault = func(leasetest.DiskWrite) leasetest.DiskFault { return leasetest.Unsynced }
}

// yieldAll lets the cool-downs end, and yields what is free then.
func (n *node) yieldAll() {
	n.w.Helper()
	n.w.pass(coolDown)
	n.tidy()
	n.w.wantErr(n.Yield(n.w.Context(), n.Free()), nil)
}

func (n *node) leasesAddressOf(s sandbox) bool {
	b := n.w.block(s.addrs[0])
	return b.LeasedTo(n.id.UID).Has(lease.Offset(s.addrs[0]))
}

func TestReleaseIsWrittenWhenTheDiskWorksAgain(t *testing.T) {
	history(t, func(w *world) {
		a := w.node("a")
		s := a.add(w.pod("web", a), pool("p", 0, "10.0.0.1-10.0.0.1"))
		a.fillDisk()
		if released := a.del(s); len(released) != 1 {
			w.Errorf("released %v", released)
		}
		w.wantErr(a.CheckDisk(), lessee.ErrUnwritable)
		a.wantOnDisk(s)
		a.diskFault = nil
		w.wantErr(a.DiskError(), lessee.ErrUnwritable)
		w.wantErr(a.CheckDisk(), nil)
		w.wantErr(a.DiskError(), nil)
		a.restart()
		a.wantState(s.addrs[0], lessee.Cooling)
	})
}

func TestNodeWithoutADiskLeasesNothingForItsPods(t *testing.T) {
	history(t, func(w *world) {
		a, p := w.node("a"), pool("p", 0, "10.0.0.1-10.0.0.1")
		a.fillDisk()
		w.wantErr(a.CheckDisk(), lessee.ErrUnwritable)
		web := w.pod("web", a)
		w.costs(func() {
			_, err := a.tryAdd(w.Context(), web, p)
			w.wantErr(err, lessee.ErrUnwritable)
		})
		a.diskFault = nil
		a.add(web, p) // The ADD does not wait for the next check.
	})
}

func TestNodeWithoutADiskYieldsOnlyWhatNoEarlierEntryCanGiveAway(t *testing.T) {
	gone := func(w *world, _ *node, s sandbox) { w.cluster.DeletePod(namespace, s.name) }
	for claim, test := range map[string]struct {
		netns  string
		then   func(*world, *node, sandbox)
		yields bool
	}{
		"the pod is gone":                {"seen", gone, true},
		"the pod has finished":           {"seen", func(w *world, n *node, s sandbox) { w.cluster.UpdatePod(namespace, s.name, n.id.Name, true) }, true},
		"another pod has its name":       {"seen", func(w *world, n *node, s sandbox) { w.pod(s.name, n) }, true},
		"the pod may get a sandbox":      {"seen", func(*world, *node, sandbox) {}, false},
		"the sandbox was never in sight": {"", gone, false},
	} {
		history(t, func(w *world) {
			a := w.node("a")
			s := a.seen(w.pod("web", a), "one", test.netns, pool("p", 0, "10.0.0.1-10.0.0.1"))
			a.fillDisk()
			a.del(s)
			test.then(w, a, s)
			if a.tidy(); !a.leasesAddressOf(s) {
				w.Errorf("%s: the lease has ended in the cool-down", claim)
			}
			if a.yieldAll(); a.leasesAddressOf(s) == test.yields {
				w.Errorf("%s: want a yield: %t\n%s", claim, test.yields, w)
			}
			a.diskFault = nil
			if a.yieldAll(); a.leasesAddressOf(s) || len(a.disk.Entries()) > 0 {
				w.Errorf("%s: the disk works again, and has %v\n%s", claim, a.disk.Entries(), w)
			}
		})
	}
}

// The replay after a restore of etcd would pin it again.
func TestNodeWithoutADiskKeepsAnAddressWhosePinTheDiskShows(t *testing.T) {
	history(t, func(w *world) {
		a, db := w.node("a"), "db-0"
		s := a.seen(w.member(db, a), "one", "seen", pool("p", 0, "10.0.0.1-10.0.0.1"))
		a.fillDisk()
		a.del(s)
		w.cluster.DeletePod(namespace, db)
		w.change(s.addrs[0], func(b *lease.Block) error { b.Pins = nil; return nil })
		a.watch(0)
		a.tidy()
		a.yieldAll()
		a.wantState(s.addrs[0], lessee.Yielding)
		if !a.leasesAddressOf(s) {
			w.Error("the lease has ended")
		}
	})
}

func TestEntryOfAnUnrecordedYieldAnswersNobodyAfterACrash(t *testing.T) {
	history(t, func(w *world) {
		a, b, p := w.node("a"), w.node("b"), pool("p", 0, "10.0.0.1-10.0.0.1")
		s := a.seen(w.pod("web", a), "one", "seen", p)
		a.fillDisk()
		a.del(s)
		w.cluster.DeletePod(namespace, s.name)
		a.yieldAll()
		w.wantAddrs(b.add(w.pod("next", b), p).addrs, s.addrs)
		a.restart()
		a.wantNoRecall(s.pod)
		a.ReleasePod(s.uid)
		a.yieldAll()
		if _, err := a.tryAdd(w.Context(), w.pod("third", a), p); err == nil || !b.leasesAddressOf(s) {
			w.Errorf("the address was given away twice\n%s", w)
		}
	})
}
