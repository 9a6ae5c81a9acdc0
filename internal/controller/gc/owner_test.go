package gc_test

import (
	"context"
	"errors"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

var pgCluster = lease.Reference{APIVersion: "postgresql.cnpg.io/v1", Kind: "Cluster", Name: "pg", UID: "u"}

// placeOwned is place for the pod of an operator.
func (h *history) placeOwned(pod string) {
	h.t.Helper()
	h.place(pod, addr101)
	e, err := h.Endpoint(h.t.Context(), "default", pod)
	if err == nil {
		e.EndsWith = pgCluster
		_, err = h.PutEndpoint(h.t.Context(), e)
	}
	if err != nil {
		h.t.Fatal(err)
	}
	clear(h.seen)
}

// owner lets the collector read an owner with these instances.
func owner(t *testing.T, c *gc.Collector, object string, err error) *gc.Collector {
	c.Owner = func(_ context.Context, namespace string, of lease.Reference) (identity.WantedPods, error) {
		if namespace != "default" || of != pgCluster {
			t.Errorf("%+v in %s is read", of, namespace)
		}
		if err != nil {
			return identity.WantedPods{}, err
		}
		return identity.StablePodOwnerKind{APIVersion: of.APIVersion, Kind: of.Kind, Resource: "clusters", Pods: ".names"}.ParseWantedPods([]byte(object))
	}
	return c
}

func TestAddressOfAnOwnersPodEndsWithItsEndpoint(t *testing.T) {
	h := newHistory(t, 0)
	h.placeOwned("pg-1")
	h.collect()
	h.wantPinned("pg-1", addr101)
	e, err := h.Endpoint(t.Context(), "default", "pg-1")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.DeleteEndpoint(t.Context(), e); err != nil { // as the garbage collector of Kubernetes does
		t.Fatal(err)
	}
	h.SetPod("default", "pg-1", worker.Name, false)
	if done := h.collect(); len(done.Waiting) != 1 {
		t.Errorf("the pod runs, and the collector waits for %v", done.Waiting)
	}
	h.wantPinned("pg-1", addr101)
	h.DeletePod("default", "pg-1")
	h.collect()
	h.wantUnpinned(addr101)
}

func TestPodThatItsOwnerHasDroppedGivesItsAddressBack(t *testing.T) {
	h := newHistory(t, 0)
	h.placeOwned("pg-2")
	has, dropped := owner(t, h.collector(), `{"names":["pg-1","pg-2"]}`, nil), owner(t, h.collector(), `{"names":["pg-1","pg-4"]}`, nil)
	if done, err := has.RemoveUnneededPins(t.Context(), block, nil); err != nil || len(done.Removed) > 0 {
		t.Errorf("the owner has the pod: %+v, %v", done, err)
	}
	unread := errors.New("forbidden")
	if done, err := owner(t, h.collector(), "", unread).RemoveUnneededPins(t.Context(), block, nil); !errors.Is(err, unread) || len(done.Removed) > 0 {
		t.Errorf("the owner cannot be read: %+v, %v", done, err)
	}
	h.wantPinned("pg-2", addr101)
	if done, err := dropped.RemoveUnneededPins(t.Context(), block, nil); err != nil || len(done.Removed) != 1 {
		t.Errorf("the owner has dropped the pod: %+v, %v", done, err)
	}
	if _, err := dropped.CleanUpEndpoint(t.Context(), "default", "pg-2"); err != nil || len(h.Endpoints()) > 0 {
		t.Errorf("endpoints left: %v, %v", h.Endpoints(), err)
	}
}

// The owner has the pod again when the second look begins.
func TestPodThatItsOwnerTakesBackKeepsItsAddress(t *testing.T) {
	h := newHistory(t, 0)
	h.placeOwned("pg-2")
	object := `{"names":["pg-1"]}`
	h.on["PutBlock 1"] = func() leasetest.Fault { // the mark is on its way
		object = `{"names":["pg-1","pg-2"]}`
		return leasetest.Fault{}
	}
	c := h.collector()
	c.Owner = func(context.Context, string, lease.Reference) (identity.WantedPods, error) {
		return identity.StablePodOwnerKind{Pods: ".names"}.ParseWantedPods([]byte(object))
	}
	if done, err := c.RemoveUnneededPins(t.Context(), block, nil); err != nil || len(done.Removed) > 0 {
		t.Errorf("%+v, %v", done, err)
	}
	h.wantPinned("pg-2", addr101)
}
