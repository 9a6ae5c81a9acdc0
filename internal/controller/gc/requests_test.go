package gc_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

func clientOf(t *testing.T, serve http.HandlerFunc) rest.Interface {
	t.Helper()
	server := httptest.NewServer(serve)
	t.Cleanup(server.Close)
	kube, err := kubernetes.NewForConfig(&rest.Config{Host: server.URL, QPS: -1})
	if err != nil {
		t.Fatal(err)
	}
	return kube.Discovery().RESTClient()
}

// readOnly has blocks and endpoints. Any other call panics.
type readOnly struct {
	lease.Cluster
	blocks    map[string]lease.Block
	endpoints map[string]lease.Endpoint
}

func (c *readOnly) Block(_ context.Context, name string) (lease.Block, error) {
	return c.blocks[name], nil
}

func (c *readOnly) Endpoint(_ context.Context, _, name string) (lease.Endpoint, error) {
	return c.endpoints[name], nil
}

// objectsOfARound returns how many machines and pods the collector reads to judge all blocks of some machines that run.
func objectsOfARound(t *testing.T, count int) int {
	var pods metav1.PartialObjectMetadataList
	c := &readOnly{blocks: map[string]lease.Block{}, endpoints: map[string]lease.Endpoint{}}
	for i, addr := 0, netip.MustParseAddr("10.0.0.0"); i < count; i, addr = i+1, addr.Next() {
		name := fmt.Sprint("vm", i)
		pods.Items = append(pods.Items, metav1.PartialObjectMetadata{
			Name: "virt-launcher-" + name, UID: "pod", Labels: map[string]string{"kubevirt.io": "virt-launcher"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: identity.KindMachine, Name: name, Controller: new(true)}}})
		b, ok := c.blocks[lease.Name(lease.BlockOf(addr))]
		if !ok {
			b, _ = lease.NewBlock(lease.BlockOf(addr))
		}
		b.Hold(addr, lease.Identity{Namespace: "default", Pod: name, Interface: "net1", Kind: identity.KindMachine})
		c.blocks[b.Name()] = b
		c.endpoints[name] = lease.Endpoint{
			Namespace: "default", Pod: name, PodUID: "pod", Sticky: true, OwnerKind: identity.KindMachine,
			Addresses: []lease.EndpointAddress{{Interface: "net1", Addr: addr}},
		}
	}
	var objects atomic.Int64
	client := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
		var answer any = metav1.PartialObjectMetadata{}
		n := 1
		if strings.HasSuffix(r.URL.Path, "/pods") {
			answer, n = pods, len(pods.Items)
		}
		objects.Add(int64(n))
		w.Header().Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	})
	collector := gc.Collector{Cluster: c, Kinds: []gc.OwnerKind{machines.OwnerKind(client, true, nil)}}
	for name := range c.blocks {
		if _, err := collector.RemoveUnneededPins(t.Context(), name, nil); err != nil {
			t.Fatal(err)
		}
	}
	return int(objects.Load())
}

func TestRoundOverMachinesIsLinear(t *testing.T) {
	if few, many := objectsOfARound(t, 16), objectsOfARound(t, 64); few == 0 || many > 4*few {
		t.Errorf("a round reads %d objects for 16 machines, and %d for 64", few, many)
	}
}

func TestOwnersNameIsOneSegmentOfThePath(t *testing.T) {
	rules := identity.NewRules(true, true, nil)
	for name, want := range map[string]int64{"db": 1, "../../../../../../api/v1/pods": 0} {
		id := rules.IdentityOf(&corev1.Pod{
			Name: "db-0", Annotations: map[string]string{identity.KeepAnnotation: "true"},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1beta2", Kind: "StatefulSet", Name: name, UID: "u", Controller: new(true)}}})
		var requests atomic.Int64
		client := clientOf(t, func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1); r.URL.Path != "/apis/apps/v1/namespaces/tenant/statefulsets/db" {
				t.Errorf("owner %q: the controller sends GET %s", name, r.URL.Path)
			}
			http.NotFound(w, r)
		})
		if _, err := gc.NewWantedPodsLookup(client, rules)(t.Context(), "tenant", id.EndsWith); err != nil || requests.Load() != want {
			t.Errorf("owner %q: %d requests, %v, want %d", name, requests.Load(), err, want)
		}
	}
}
