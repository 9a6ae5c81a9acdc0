package gc_test

import (
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

func TestRetainedAddressGoesWithItsEndpoint(t *testing.T) {
	h := newHistory(t, 0)
	h.set.Retention.RetentionPolicy = identity.RetentionPolicy{WhenScaled: true}
	h.place("web-0", addr101)
	if done := h.collect(); len(done.Removed)+len(done.Waiting) > 0 {
		t.Errorf("the collector says %+v of a retained address", done)
	}
	h.wantPinned("web-0", addr101)
	if err := h.DeleteEndpoint(t.Context(), h.Endpoints()[0]); err != nil {
		t.Fatal(err)
	}
	h.collect()
	h.wantUnpinned(addr101)
}

// Between the two looks, a user adds the policy.
func TestPolicyThatIsAddedBehindTheMarkCounts(t *testing.T) {
	h := newHistory(t, 0)
	h.place("web-0", addr101)
	h.on["PutBlock 1"] = func() leasetest.Fault {
		h.set.Retention.RetentionPolicy = identity.RetentionPolicy{WhenScaled: true}
		return leasetest.Fault{}
	}
	h.collect()
	h.wantPinned("web-0", addr101)
}

func TestDeletedStatefulSetKeepsWhatItsEndpointsSay(t *testing.T) {
	h := newHistory(t, 2)
	h.place("web-0", addr101)
	h.place("web-1", addr101.Next())
	e, err := h.Endpoint(t.Context(), "default", "web-0")
	if err != nil {
		t.Fatal(err)
	}
	e.RetainedAfter = "web"
	if _, err := h.PutEndpoint(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	h.set = nil
	h.collect()
	h.wantPinned("web-0", addr101)
	h.wantUnpinned(addr101.Next())
	h.set = &keep.StatefulSet{} // made again with no replicas
	h.set.Retention = identity.StatefulSetRetention{UID: "next", WhenDeleted: true}
	h.collect()
	h.wantPinned("web-0", addr101)
}
