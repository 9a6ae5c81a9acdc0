package restore

import (
	"strings"
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/internal/testing/policytest"
)

// day is how many renewals the Lease has in a day.
const day = 8640

// ofLease returns the write of an agent that replaces the record of the Lease.
func ofLease(was, is Record, change func(*coordinationv1.Lease)) policytest.Write {
	holder := "controller"
	old := &coordinationv1.Lease{
		Namespace: policytest.Namespace, Name: ElectionLeaseName,
		Spec: coordinationv1.LeaseSpec{HolderIdentity: &holder},
	}
	if was.Renewals > 0 {
		was.writeToAnnotation(old)
	}
	next := old.DeepCopy()
	is.writeToAnnotation(next)
	if change != nil {
		change(next)
	}
	return policytest.Write{
		Account: policytest.Namespace + ":holdfast", Node: "a", UID: "uid-a",
		Resource: schema.GroupVersionResource{Group: "coordination.k8s.io", Version: "v1", Resource: "leases"}, Old: old, New: next,
	}
}

func TestAgentMayBeginAnEraOnceADay(t *testing.T) {
	policies, err := policytest.Chart()
	if err != nil {
		t.Fatal(err)
	}
	var first Record
	for range 20 {
		first = first.withRenewal("ABCDEF")
	}
	seen := Record{Restores: 3}
	second := first.withRestore(seen, "ABCDEFGH")
	later := second
	later.Renewals += day
	for name, was := range map[string]Record{"no record": {}, "the first": first, "a day later": later} {
		if err := policies.Judge(t.Context(), ofLease(was, was.withRestore(seen, "HGFEDCBA"), nil)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	soon := later
	soon.Renewals--
	renewed, early := later.withRestore(seen, "HGFEDCBA"), later.withRestore(seen, "HGFEDCBA")
	renewed.Renewals += day
	early.RenewalsAtRestore = 1
	for name, c := range map[string]struct {
		policytest.Write
		rule string
	}{
		"too soon":               {ofLease(soon, soon.withRestore(seen, "HGFEDCBA"), nil), "once a day"},
		"renewed by an agent":    {ofLease(later, renewed, nil), "has to begin a new era"},
		"begun earlier than now": {ofLease(later, early, nil), "has to begin a new era"},
		"forgotten marks":        {ofLease(later, Record{RestoreID: "HGFEDCBA", Restores: 9}, nil), "has to begin a new era"},
		"election":               {ofLease(first, second, func(l *coordinationv1.Lease) { *l.Spec.HolderIdentity = "a" }), "the election is the controller's"},
		"another annotation":     {ofLease(first, second, func(l *coordinationv1.Lease) { l.Annotations["x"] = "y" }), "not its own"},
		"deletion by an owner":   {ofLease(first, second, func(l *coordinationv1.Lease) { l.OwnerReferences = []metav1.OwnerReference{{Name: "gone"}} }), "the election is"},
	} {
		if err := policies.Judge(t.Context(), c.Write); err == nil || !strings.Contains(err.Error(), c.rule) {
			t.Errorf("%s: %v, want a refusal with %q", name, err, c.rule)
		}
	}
}
