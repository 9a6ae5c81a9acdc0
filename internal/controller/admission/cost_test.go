package admission_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// crowdAddr returns the address at a place in a block of the crowd.
func crowdAddr(block, place int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 90, byte(1 + block/16), byte(block%16*lease.Size + place)})
}

// crowd gives a node a block with some holders. The first one is a pod. The others are pods, pods of the
// StatefulSet db and virtual machines in turn.
func (s *server) crowd(ctx context.Context, block, holders int) error {
	node := lease.Node{Name: fmt.Sprintf("node-%d", block), UID: fmt.Sprintf("n%d", block)}
	b, err := lease.NewBlock(lease.BlockOf(crowdAddr(block, 0)))
	if err != nil {
		return err
	}
	b.Claim(node, 1<<lease.Size-1)
	for place := range holders {
		addr := crowdAddr(block, place)
		e := lease.Endpoint{
			Namespace: "default", Pod: fmt.Sprintf("db-%d", block*lease.Size+place), Node: node.Name, Sticky: place%3 > 0,
			Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: addr}},
		}
		if place%3 == 2 {
			e.OwnerKind = identity.KindMachine
		}
		if e.Sticky {
			b.Pins = append(b.Pins, lease.Pin{Addr: addr, Identity: identity.OfEndpoint(&e, "eth0")})
		}
		if e.OwnerKind != identity.KindMachine {
			pod, err := s.kube.CoreV1().Pods(e.Namespace).Create(ctx, newPod(e.Namespace, e.Pod, ""), metav1.CreateOptions{})
			if err != nil {
				return err
			}
			e.PodUID = string(pod.UID)
		}
		if _, err := s.store.PutEndpoint(ctx, e); err != nil {
			return err
		}
	}
	_, err = s.store.PutBlock(ctx, b)
	return err
}

// TestLookupsCostTheSameInALargeNamespace asks about the same addresses among 64 and among 2,560 pods and virtual
// machines. The first 64 are on 20 nodes, and the others on further nodes. The webhook has the rights of the
// controller.
func TestLookupsCostTheSameInALargeNamespace(t *testing.T) {
	if os.Getenv("LONG") == "" {
		t.Skip("it creates 2,560 pods: make counts runs it, with LONG=yes")
	}
	s := &server{apiConfig: cluster.NewRESTConfig(apitest.Start(t), "holdfast-test")}
	httpClient := apitest.Must[*http.Client](t)(rest.HTTPClientFor(s.apiConfig))
	s.kube = apitest.Must[kubernetes.Interface](t)(kubernetes.NewForConfigAndClient(s.apiConfig, httpClient))
	s.store = apitest.Must[*cluster.Client](t)(cluster.New(s.apiConfig, httpClient))
	apitest.Grant(t, s.apiConfig, "")
	var m apitest.Meter
	metered := apitest.As(t, s.apiConfig, apitest.ControllerAccount)
	metered.Wrap(m.Wrap)
	store := apitest.Must[*cluster.Client](t)(cluster.New(metered, apitest.Must[*http.Client](t)(rest.HTTPClientFor(metered))))
	h := admission.NewHandler(admission.Config{CRDs: store.Kinds(), Log: slog.New(slog.NewTextHandler(t.Output(), nil))})

	s.set(t, "default", "db", window(0, 4096))
	pool := &v2beta1.SpiderIPPool{Name: "crowd", Spec: v2beta1.IPPoolSpec{Subnet: "10.90.0.0/16", IPs: []string{"10.90.1.0-10.90.99.255"}}}
	apitest.Must[*v2beta1.SpiderIPPool](t)(s.store.Kinds().IPPools().Create(t.Context(), pool, metav1.CreateOptions{}))
	// spread returns the addresses at a place of the first blocks, or of blocks that do not exist.
	spread := func(first, blocks, place int) (addrs []string) {
		for block := range blocks {
			addrs = append(addrs, crowdAddr(first+block, place).String())
		}
		return addrs
	}
	list := func(addrs []string) string { return `{"eth0": ["` + strings.Join(addrs, `", "`) + `"]}` }
	pod := func(place int) metav1.Object { return newPod("default", "new", list(spread(0, 1, place))) }
	set := func(addrs []string) metav1.Object {
		return newSet("default", "new", list(addrs), window(0, int32(len(addrs))))
	}
	without := func(addrs []string) metav1.Object {
		smaller := pool.DeepCopy()
		smaller.Spec.ExcludeIPs = addrs
		return smaller
	}
	lookups := []struct {
		name    string
		is, was metav1.Object
		want    string
	}{
		{"a pod asks for a free address", pod(9), nil, "accepted"},
		{"a pod asks for a pod's address", pod(0), nil, "refused"},
		{"a pod asks for a StatefulSet's address", pod(1), nil, "refused"},
		{"a pod asks for a deleted machine's address", pod(2), nil, "warned"},
		{"a StatefulSet asks for free addresses of 20 nodes", set(spread(0, 20, 9)), nil, "accepted"},
		{"a StatefulSet asks for pods' addresses on 20 nodes", set(spread(0, 20, 0)), nil, "refused"},
		{"a StatefulSet asks for addresses in 70 new blocks", set(spread(1000, 70, 0)), nil, "accepted"},
		{"a pool drops 3 addresses in use", without(spread(0, 3, 0)), pool, "refused"},
		{"a pool drops free addresses of 20 nodes", without(spread(0, 20, 9)), pool, "accepted"},
	}
	// measure adds blocks to the crowd, and returns the cost of each lookup then.
	measure := func(from, to int, holders func(block int) int) (costs []apitest.Cost) {
		group, ctx := errgroup.WithContext(t.Context())
		group.SetLimit(32)
		for block := from; block < to; block++ {
			group.Go(func() error { return s.crowd(ctx, block, holders(block)) })
		}
		if err := group.Wait(); err != nil {
			t.Fatal(err)
		}
		for _, l := range lookups {
			if got := review(t, h, l.is, l.was); !strings.HasPrefix(got, l.want) {
				t.Errorf("%s: %s\nwant %s", l.name, got, l.want)
			}
			costs = append(costs, m.Take())
		}
		return costs
	}
	small := measure(0, 20, func(block int) int { return 3 + block/16 })
	large := measure(20, 20+(apitest.Many-apitest.Few)/lease.Size, func(int) int { return lease.Size })
	for i, l := range lookups {
		apitest.SameCost(t, l.name, small[i], large[i])
		if small[i].Requests == 0 {
			t.Errorf("%s: no request was counted", l.name)
		}
	}
}
