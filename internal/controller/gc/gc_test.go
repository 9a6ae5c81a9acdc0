package gc

import (
	"errors"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestEmptyBlockIsLeftAloneUntilItHasBeenEmptyForLong(t *testing.T) {
	block := func(version string, leases ...lease.Lease) *ipblock.Object {
		return &ipblock.Object{
			ObjectMeta: metav1.ObjectMeta{Name: "b", ResourceVersion: version}, Block: lease.Block{Leases: leases},
		}
	}
	pins, emptied := cleanupTask{block: "b"}, cleanupTask{block: "b", emptiedVersion: "7"}
	for _, c := range []struct {
		claim  string
		item   cleanupTask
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
		if got := shouldProcessQueuedBlock(c.item, c.cached); got != c.want {
			t.Errorf("%s: its item is due: %t, want %t", c.claim, got, c.want)
		}
	}
}

func TestPolicyWithoutEffectIsAFault(t *testing.T) {
	set := &appsv1.StatefulSet{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{identity.RetentionAnnotation: "{whenScaled: Retain}"}}}
	for stateless, want := range map[bool]error{false: nil, true: errRetentionDisabled} {
		r := &reconciler{collector: Collector{Stateless: stateless}}
		if err := r.checkRetentionPolicy(set); !errors.Is(err, want) {
			t.Errorf("stateless %t: %v, want %v", stateless, err, want)
		}
	}
}
