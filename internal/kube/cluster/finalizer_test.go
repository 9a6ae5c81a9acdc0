package cluster_test

import (
	"errors"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// heldEndpoint creates an endpoint with finalizers and deletes it.
func (a *api) heldEndpoint(t *testing.T, name string, finalizers ...string) {
	t.Helper()
	endpoints := a.kinds.Endpoints("default")
	_, err := endpoints.Create(t.Context(), &v2beta1.SpiderEndpoint{
		Name: name, Finalizers: finalizers,
		Status: v2beta1.EndpointStatus{Current: v2beta1.EndpointPod{UID: "u", Node: "n", IPs: []v2beta1.EndpointInterface{}}},
	}, metav1.CreateOptions{})
	if err == nil {
		err = endpoints.Delete(t.Context(), name, metav1.DeleteOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestDeletedEndpointOfSpiderpoolMakesRoomForTheNextPod(t *testing.T) {
	a := startServer(t)
	c := a.client(t)
	a.heldEndpoint(t, "db-2", v2beta1.Finalizer)
	if e, err := c.Endpoint(t.Context(), "default", "db-2"); !errors.Is(err, lease.ErrNotFound) {
		t.Fatalf("read %+v, error %v, want that it is gone", e, err)
	}
	if _, err := c.PutEndpoint(t.Context(), lease.Endpoint{Namespace: "default", Pod: "db-2", PodUID: "v", Node: "n", Sticky: true}); err != nil {
		t.Errorf("the next pod's endpoint is refused: %v", err)
	}
}

func TestOtherFinalizersStayAndAreNamedWithTheirObject(t *testing.T) {
	a := startServer(t)
	a.heldEndpoint(t, "db-3", "example.org/hold", v2beta1.Finalizer)
	_, err := a.client(t).Endpoint(t.Context(), "default", "db-3")
	if err == nil {
		_, err = a.client(t).Endpoint(t.Context(), "default", "db-3")
	}
	if err == nil || errors.Is(err, lease.ErrNotFound) || !strings.Contains(err.Error(), "kubectl -n default patch spiderendpoint db-3 ") {
		t.Errorf("error %v, want the command with the object's name", err)
	}
	stored, err := a.kinds.Endpoints("default").Get(t.Context(), "db-3", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	equal(t, []string{"example.org/hold"}, stored.Finalizers)
	stored.Finalizers = nil
	if _, err := a.kinds.Endpoints("default").Update(t.Context(), stored, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
}
