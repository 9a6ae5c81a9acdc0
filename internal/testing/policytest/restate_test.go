package policytest

import (
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// After a restore of etcd, a block has leases and pins of an earlier time. Its addresses are in use by
// other pods of this node.
func TestAgentMayRestateItsJournal(t *testing.T) {
	policies := chart(t)
	restored := stored(t, "10.6.168.96/28")
	cluster, disk := leasetest.NewCluster(nil), leasetest.NewDisk(nil)
	if _, err := cluster.PutBlock(t.Context(), restored); err != nil {
		t.Fatal(err)
	}
	var journal []lessee.Entry
	for _, o := range []int{ownPinned, ownMarked, othersPinned, othersMarked, pinned, ofPod, free} {
		id := web(o)
		if o != othersPinned && o != othersMarked { // these two have moved here
			id = web(100 + o)
		}
		journal = append(journal, lessee.Entry{
			Addr: restored.Addr(o), State: lessee.Assigned, Since: time.Now(), Owner: lessee.Owner{PodUID: id.Pod, Interface: id.Interface},
			Container: "c", Namespace: id.Namespace, Pod: id.Pod, Sticky: true,
		})
	}
	if err := disk.Open().Write(journal, nil); err != nil {
		t.Fatal(err)
	}
	a, err := lessee.New(lessee.Config{Node: self(), Cluster: cluster, Disk: disk.Open(), Now: time.Now})
	if err != nil {
		t.Fatal(err)
	}
	if left, err := a.Restate(t.Context(), a.Journaled(), true); err != nil || len(left) > 0 {
		t.Fatalf("left %v, %v", left, err)
	}
	changes := cluster.Changes(0)
	for i := range changes[1:] {
		was, is := changes[i].Block, changes[i+1].Block
		w := state(func(*lease.Block) {}).write(t, "10.6.168.96/28")
		w.Old, w.New = encode(was), encode(is)
		if err := policies.Judge(t.Context(), w); err != nil {
			t.Errorf("from %+v\nto %+v:\n%v", was, is, err)
		}
	}
	last := changes[len(changes)-1].Block
	for _, e := range journal {
		lessee, _ := last.LesseeOf(e.Addr)
		if pin, _ := last.PinAt(e.Addr); lessee != self() || pin.Identity != e.Identity() || pin.Releasing {
			t.Errorf("%s is leased to %q and has the pin %+v, want that of %s", e.Addr, lessee.Name, pin, e.Identity())
		}
	}
}
