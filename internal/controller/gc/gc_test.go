package gc

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestEmptyBlockIsLeftAloneUntilItHasBeenEmptyForLong(t *testing.T) {
	block := func(version string, leases ...lease.Lease) *ipblock.Object {
		return &ipblock.Object{
			Name: "b", ResourceVersion: version, Block: lease.Block{Leases: leases},
		}
	}
	pins, emptied := checkBlock{name: "b"}, checkBlock{name: "b", emptiedVersion: "7"}
	for _, c := range []struct {
		claim  string
		item   checkBlock
		cached *ipblock.Object
		want   bool
	}{
		{"it has been empty since", emptied, block("7"), true},
		{"it was used and emptied again since", emptied, block("9"), false},
		{"it is in use again", emptied, block("8", lease.Lease{}), false},
		{"it is gone", emptied, nil, false},
		{"something was to be collected in it before it was empty", pins, block("7"), false},
		{"something is to be collected in it", pins, block("8", lease.Lease{}), true},
		{"the cache does not have it yet", pins, nil, true},
	} {
		if got := c.item.isDue(c.cached); got != c.want {
			t.Errorf("%s: its item is due: %t, want %t", c.claim, got, c.want)
		}
	}
}

func TestPolicyWithoutEffectIsAFault(t *testing.T) {
	set := &reconcile.StatefulSet{Policy: identity.RetentionPolicy{WhenScaled: true}}
	for _, stateless := range []bool{false, true} {
		r := &reconciler{collector: Collector{Stateless: stateless}}
		if fault := r.retentionPolicyFault(set); strings.HasPrefix(fault, "has no effect") != stateless {
			t.Errorf("stateless %t: the fault is %q", stateless, fault)
		}
	}
}
