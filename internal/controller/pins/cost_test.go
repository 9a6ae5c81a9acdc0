package pins

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"testing"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/backups"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines/ipamclaims"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// tally makes the lookups of this package in a namespace of one size, with addresses and pods of their own.
type tally struct {
	*testing.T
	fleet *apitest.Fleet
	// metered is the client of the lookups.
	metered *cluster.Client
	meter   *apitest.Meter
	holder  *ipamclaims.Pinner
	round   byte

	lookups []string
	costs   []apitest.Cost
}

func (y *tally) must(err error) {
	y.Helper()
	if err != nil {
		y.Fatal(err)
	}
}

// count records the cost since the last lookup.
func (y *tally) count(lookup string) {
	y.lookups, y.costs = append(y.lookups, lookup), append(y.costs, y.meter.Take())
}

// addr returns an address of a network with 256 addresses.
func (y *tally) addr(network, host byte) netip.Addr {
	return netip.AddrFrom4([4]byte{10, 90, 100 + 20*y.round + network, host})
}

func (y *tally) name(addr netip.Addr) string { return fmt.Sprintf("at-%x", addr.AsSlice()) }

// wantPin fails unless the address is pinned to a name, empty for no pin.
func (y *tally) wantPin(addr netip.Addr, name string) {
	y.Helper()
	b, err := y.fleet.Block(y.Context(), lease.Name(lease.BlockOf(addr)))
	y.must(cluster.IgnoreNotFound(err))
	if pin, _ := b.PinAt(addr); pin.Identity.Pod != name {
		y.Errorf("%s is pinned to %q, want %q", addr, pin.Identity.Pod, name)
	}
}

func (y *tally) await(what string, is func() bool) {
	y.Helper()
	apitest.Eventually(y.T, func() string {
		if is() {
			return ""
		}
		return "the caches lack " + what
	})
}

// poolOf returns a pool that selects its namespaces by labels, which costs the read of a namespace.
func poolOf(name string, from, to netip.Addr) *v2beta1.SpiderIPPool {
	return &v2beta1.SpiderIPPool{Name: name, Spec: v2beta1.IPPoolSpec{
		Subnet: "10.90.0.0/16", IPs: v2beta1.Ranges{from.String() + "-" + to.String()},
		NamespaceAffinity: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: "default"}},
	}}
}

// pinsOfPods counts the periodic look at the pin of one pod.
func (y *tally) pinsOfPods() {
	addr := y.addr(0, 16)
	pin := lease.Pin{Addr: addr, Identity: lease.Identity{Namespace: "default", Pod: y.name(addr), Interface: "eth0", Kind: lease.KindPod}}
	y.must(cluster.UpdateBlock(y.Context(), y.fleet, lease.BlockOf(addr), func(b *lease.Block) bool { return b.Hold(addr, pin.Identity) }))
	_, err := y.fleet.Pod(y.Context(), metav1.ObjectMeta{Name: pin.Identity.Pod})
	y.must(err)
	var missed map[lease.Pin]bool
	lookAgain := func(lookup, want string) {
		missed, err = releasePinsOfEndedPods(y.Context(), y.metered, []lease.Pin{pin}, missed, func(netip.Addr) string { return "" }, slog.New(slog.DiscardHandler))
		y.must(err)
		y.count(lookup)
		y.wantPin(addr, want)
	}
	lookAgain("a pod waits for its address", pin.Identity.Pod)
	y.must(y.fleet.Kube().Pods("default").Delete(y.Context(), pin.Identity.Pod, *metav1.NewDeleteOptions(0)))
	lookAgain("that pod is missed once", pin.Identity.Pod)
	lookAgain("that pod is missed again, and loses its pin", "")
}

// ipamClaims counts the requests during the life of an IPAMClaim.
func (y *tally) ipamClaims(caches *reconcile.Caches) {
	h, addr := y.holder, y.addr(1, 16)
	name, prefix := y.name(addr), lease.BlockOf(addr)
	cached := func() bool { _, ok := h.IPAMClaims.Get("default/" + name); return ok }
	reconcileBlock := func(lookup, want string) {
		_, err := h.Reconcile(y.Context(), prefix)
		y.must(err)
		y.count(lookup)
		y.wantPin(addr, want)
	}
	y.must(y.fleet.Claim(y.Context(), name, addr))
	y.await("the claim", cached)
	reconcileBlock("a new claim gets its pin", name)
	y.await("the pin", func() bool { _, ok := caches.Blocks.Get(lease.Name(prefix)); return ok })
	reconcileBlock("a claim has its pin", name)
	if holder, _, err := h.FindByAddress(y.Context(), "default", addr); err != nil || holder != ipamclaim.PinHolder("default", name) {
		y.Errorf("%s is named by %s, %v", addr, holder, err)
	}
	y.count("the collector asks which claim names an address")
	y.must(y.fleet.Kube().IPAMClaims("default").Delete(y.Context(), name, metav1.DeleteOptions{}))
	y.await("the deletion", func() bool { return !cached() })
	reconcileBlock("a deleted claim loses its pin", "")
}

// awaitedAddress counts the requests for an endpoint from an export.
func (y *tally) awaitedAddress(p *backups.AwaitedPinner) {
	addr := y.addr(10, 16)
	name := y.name(addr)
	reconcileAll := func(lookup, want string) {
		_, err := p.Reconcile(y.Context(), struct{}{})
		y.must(err)
		y.count(lookup)
		y.wantPin(addr, want)
	}
	reconcileAll("no endpoint awaits its first pod", "")
	e := &v2beta1.SpiderEndpoint{Name: name, Spec: &v2beta1.EndpointSpec{Requested: &v2beta1.EndpointAddresses{
		OwnerKind: "StatefulSet", IPs: []v2beta1.EndpointInterface{{Interface: "eth0", IPv4: addr.String() + "/16", IPv4Pool: "all"}},
	}}}
	e.Status.Current.IPs = []v2beta1.EndpointInterface{}
	_, err := y.fleet.Kinds().Endpoints("default").Create(y.Context(), e, metav1.CreateOptions{})
	y.must(err)
	y.await("the endpoint", func() bool { _, ok := p.Endpoints.Get("default/" + name); return ok })
	p.Track("default/"+name, true)
	reconcileAll("an awaited address gets its pin", name)
	y.await("the pin", func() bool { _, ok := p.Blocks.Get(lease.Name(lease.BlockOf(addr))); return ok })
	reconcileAll("an awaited address has its pin", name)
	if idle := y.costs[len(y.costs)-1]; idle.Requests > 0 {
		y.Errorf("a pinned address costs %s, want none", idle)
	}
}

// survey counts the pools that share a survey, and returns the cost of its lists.
func (y *tally) survey() apitest.Cost {
	pools := []struct {
		lookup string
		pods   byte
		// annotated is set if only the annotation of Multus names the addresses.
		annotated bool
	}{
		{lookup: "the survey of a further pool, not in use"},
		{lookup: "the survey of a further pool, 1 address in use", pods: 1},
		{lookup: "the survey of a further pool, 32 addresses in 2 blocks", pods: 32},
		{lookup: "the survey of a further pool, 16 addresses by annotation", pods: 16, annotated: true},
	}
	for i, p := range pools {
		for host := range p.pods {
			addr := y.addr(2+byte(i), 16+host)
			pod, err := y.fleet.Pod(y.Context(), metav1.ObjectMeta{
				Name: y.name(addr), Annotations: map[string]string{nadv1.NetworkStatusAnnot: fmt.Sprintf(`[{"interface":"eth0","ips":[%q]}]`, addr)},
			})
			if y.must(err); !p.annotated {
				pod.Status.PodIP, pod.Status.PodIPs = addr.String(), []corev1.PodIP{{IP: addr.String()}}
				_, err = y.fleet.Kube().Pods("default").UpdateStatus(y.Context(), pod, metav1.UpdateOptions{})
				y.must(err)
			}
		}
	}
	s := survey.New(y.metered, identity.AddressKeepingRules{StatefulSets: true, Machines: true})
	y.must(s.SurveyPool(y.Context(), poolOf("first", y.addr(19, 1), y.addr(19, 99)), time.Time{}))
	lists := y.meter.Take()
	for i, p := range pools {
		y.must(s.SurveyPool(y.Context(), poolOf(fmt.Sprint("further-", i), y.addr(2+byte(i), 1), y.addr(2+byte(i), 99)), time.Time{}))
		y.count(p.lookup)
		for host := range p.pods {
			addr := y.addr(2+byte(i), 16+host)
			y.wantPin(addr, y.name(addr))
		}
	}
	return lists
}

// TestLookupsCostTheSameInALargeNamespace makes the same lookups among 64 and among 2,560 virtual machines, each with a pod
// and an IPAMClaim. A survey has to list all pods and endpoints, once for all the pools that share it.
func TestLookupsCostTheSameInALargeNamespace(t *testing.T) {
	if os.Getenv("LONG") == "" {
		t.Skip("it creates 2,560 virtual machines: make counts runs it, with LONG=yes")
	}
	config := cluster.NewRESTConfig(apitest.Start(t), "holdfast-test")
	fleet := apitest.NewFleet(t, config)
	var m apitest.Meter
	metered := cluster.NewRESTConfig(config, "metered")
	metered.Wrap(m.Wrap)
	c := apitest.Must[*cluster.Client](t)(cluster.New(metered, nil))
	pool := poolOf("all", netip.MustParseAddr("10.90.1.0"), netip.MustParseAddr("10.90.200.255"))
	apitest.Must[*v2beta1.SpiderIPPool](t)(apitest.CreatePool(t.Context(), fleet.Kinds(), pool.Name, pool.Spec))

	caches := reconcile.NewCaches(t.Context(), fleet.Client, 0)
	h := ipamclaims.NewPinner(reconcile.Term{Cluster: fleet.Client, Caches: caches}, false)
	h.Cluster = c
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { h.IPAMClaims.RunWithContext(t.Context()) })
	wg.Go(func() { caches.Pools.RunWithContext(t.Context()) })
	wg.Go(func() { caches.Blocks.RunWithContext(t.Context()) })
	awaited := backups.NewAwaitedPinner(reconcile.Term{Caches: caches, Cluster: c, Surveyor: survey.New(c, identity.AddressKeepingRules{})})
	wg.Go(func() { awaited.Endpoints.RunWithContext(t.Context()) })

	measure := func(round byte, size int) (*tally, apitest.Cost) {
		y := &tally{T: t, fleet: fleet, metered: c, meter: &m, holder: h, round: round}
		fleet.Grow(t, size)
		y.await("their first lists", func() bool { return h.IPAMClaims.HasSynced() && caches.Pools.HasSynced() && caches.Blocks.HasSynced() })
		y.pinsOfPods()
		y.ipamClaims(caches)
		y.awaitedAddress(awaited)
		return y, y.survey()
	}
	few, shortLists := measure(0, apitest.Few)
	many, longLists := measure(1, apitest.Many)
	for i, lookup := range few.lookups {
		apitest.SameCost(t, lookup, few.costs[i], many.costs[i])
	}
	apitest.LogCost(t, "the lists of a survey, for all its pools", shortLists, longLists)
	if longLists.Objects < apitest.Many || longLists.Objects >= 2*apitest.Many {
		t.Errorf("a survey has read %d objects, want each pod and endpoint once", longLists.Objects)
	}
}
