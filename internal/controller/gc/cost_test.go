package gc_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"sync"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines/ipamclaims"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// subject is an identity with one pinned address, in a block of its own.
type subject struct {
	*testing.T
	fleet *apitest.Fleet
	// name is the name of the owner.
	name     string
	pin      lease.Pin
	endpoint lease.Endpoint
}

func (s *subject) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// ofSet makes the subject the first pod of a StatefulSet, which exists if it is wanted.
func (s *subject) ofSet(replicas int32) {
	labels := map[string]string{"app": s.name}
	_, err := s.fleet.Kube().StatefulSets("default").Create(s.Context(), &appsv1.StatefulSet{
		Name: s.name,
		Spec: appsv1.StatefulSetSpec{Replicas: &replicas, Selector: &metav1.LabelSelector{MatchLabels: labels}, Template: corev1.PodTemplateSpec{
			ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "none"}}},
		}},
	}, metav1.CreateOptions{})
	s.must(err)
	s.endpoint.Pod, s.endpoint.OwnerKind = s.name+"-0", "StatefulSet"
	if replicas > 0 {
		pod, err := s.fleet.Pod(s.Context(), metav1.ObjectMeta{Name: s.endpoint.Pod})
		s.must(err)
		s.endpoint.PodUID = string(pod.UID)
	}
}

// ofMachine makes the subject a virtual machine. create creates what is left of it, and is nil for nothing.
func (s *subject) ofMachine(create func(*apitest.Fleet, context.Context, string) (lease.Bearer, error)) {
	pod := lease.Bearer{Name: "virt-launcher-" + s.name, UID: "gone"}
	if create != nil {
		var err error
		pod, err = create(s.fleet, s.Context(), s.name)
		s.must(err)
	}
	s.endpoint.Pod, s.endpoint.PodUID, s.endpoint.OwnerKind = s.name, pod.UID, identity.KindMachine
	s.pin.Bearers = lease.BearersOf(pod)
}

// ofOperator makes the subject the first pod of an operator's object that has a pod with a suffix.
func (s *subject) ofOperator(suffix string) {
	s.must(s.fleet.Object(s.Context(), "example.com", "Database", s.name, fmt.Sprintf(`{"pods":[%q]}`, s.name+suffix)))
	s.endpoint.Pod, s.endpoint.OwnerKind = s.name+"-0", "Database"
	s.endpoint.EndsWith = lease.Reference{APIVersion: "example.com/v1", Kind: "Database", Name: s.name, UID: "uid"}
}

// store writes the endpoint and the block.
func (s *subject) store() {
	b, err := lease.NewBlock(lease.BlockOf(s.pin.Addr))
	s.must(err)
	b.Claim(lease.Node{Name: "node", UID: "node"}, 1<<lease.Size-1)
	s.pin.Identity = identity.OfEndpoint(&s.endpoint, s.pin.Identity.Interface)
	b.Pins = []lease.Pin{s.pin}
	_, err = s.fleet.PutBlock(s.Context(), b)
	s.must(err)
	_, err = s.fleet.PutEndpoint(s.Context(), s.endpoint)
	s.must(err)
}

// collect does what the reconciler does for the block, and tells what has become of the pin.
func (s *subject) collect(c *gc.Collector) string {
	name := lease.Name(lease.BlockOf(s.pin.Addr))
	done, err := c.RemoveUnneededPins(s.Context(), name, nil)
	s.must(err)
	if len(done.Removed) > 0 {
		_, err = c.CleanUpEndpoint(s.Context(), "default", s.endpoint.Pod)
		s.must(err)
	}
	b, err := s.fleet.Block(s.Context(), name)
	s.must(err)
	switch pin, pinned := b.PinAt(s.pin.Addr); {
	case !pinned:
		return "released"
	case pin.Holder().Kind == lease.HolderIPAMClaim:
		return "claimed"
	case len(done.Waiting) > 0:
		return "waiting"
	}
	return "kept"
}

// TestLookupsCostTheSameInALargeNamespace has the collector judge the same kinds of pins among 64 and among 2,560 virtual
// machines, each with a pod and an IPAMClaim.
func TestLookupsCostTheSameInALargeNamespace(t *testing.T) {
	if os.Getenv("LONG") == "" {
		t.Skip("it creates 2,560 virtual machines: make counts runs it, with LONG=yes")
	}
	config := cluster.NewRESTConfig(apitest.Start(t), "holdfast-test")
	fleet := apitest.NewFleet(t, config)
	apitest.InstallAnyKind(t, config, "example.com", "Database")
	var m apitest.Meter
	metered := cluster.NewRESTConfig(config, "metered")
	metered.Wrap(m.Wrap)
	c := apitest.Must[*cluster.Client](t)(cluster.New(metered, nil))

	holder := ipamclaims.NewPinner(reconcile.Term{Cluster: fleet.Client, Caches: &reconcile.Caches{}}, false)
	holder.Cluster = c
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { holder.IPAMClaims.RunWithContext(t.Context()) })
	rules := identity.AddressKeepingRules{StatefulSets: true, Machines: true, Kinds: identity.StablePodOwnerKinds{{APIVersion: "example.com/v1", Kind: "Database", Resource: "databases", Pods: ".spec.pods"}}}
	term := reconcile.Term{Cluster: c, Caches: reconcile.NewCaches(t.Context(), c, 0)} // They stay empty, as if they had seen each deletion.
	collector := &gc.Collector{
		Cluster: c, StatefulSet: gc.StatefulSetLookup(term), Kinds: []gc.OwnerKind{machines.OwnerKind(c.Kube().REST(), true, holder.FindByAddress)},
		Owner: gc.NewWantedPodsLookup(c.Kube().REST(), rules), Pod: gc.NewPodLookup(c, rules), Surveyed: survey.New(c, rules).FetchNeedsNoFirstSurvey,
	}

	lookups := []struct {
		name, want string
		prepare    func(*subject)
		// lists is set if only a list finds the pods that may use the address.
		lists bool
	}{
		{name: "a StatefulSet's pod that is wanted", want: "kept", prepare: func(s *subject) { s.ofSet(1) }},
		{name: "a StatefulSet's pod that was scaled away", want: "released", prepare: func(s *subject) { s.ofSet(0) }},
		{name: "a StatefulSet's pod that has lost a network", want: "released", prepare: func(s *subject) {
			s.ofSet(1)
			s.pin.Identity.Interface, s.endpoint.Addresses[0].Addr = "net1", s.pin.Addr.Next()
		}},
		{name: "an operator's pod that is wanted", want: "kept", prepare: func(s *subject) { s.ofOperator("-0") }},
		{name: "an operator's pod that was dropped", want: "released", prepare: func(s *subject) { s.ofOperator("-1") }},
		{name: "a machine that runs", want: "kept", prepare: func(s *subject) { s.ofMachine((*apitest.Fleet).Machine) }},
		{name: "a machine that runs, pinned without bearers", want: "kept", prepare: func(s *subject) {
			s.ofMachine((*apitest.Fleet).Machine)
			s.pin.Bearers = ""
		}},
		{name: "a deleted machine whose pod is left", want: "waiting", prepare: func(s *subject) { s.ofMachine((*apitest.Fleet).Launcher) }},
		{name: "a deleted machine", want: "released", prepare: func(s *subject) { s.ofMachine(nil) }},
		{name: "a deleted machine whose address a claim names", want: "claimed", prepare: func(s *subject) {
			s.ofMachine(nil)
			s.must(fleet.Claim(t.Context(), s.name, s.pin.Addr))
			apitest.Eventually(t, func() string {
				if _, ok := holder.IPAMClaims.Get("default/" + s.name); !ok || !holder.IPAMClaims.HasSynced() {
					return "the claim is not cached"
				}
				return ""
			})
		}},
		{name: "a deleted machine, pinned without bearers", want: "released", lists: true, prepare: func(s *subject) {
			s.ofMachine(nil)
			s.pin.Bearers = ""
		}},
	}
	measure := func(round byte, size int) (costs []apitest.Cost) {
		fleet.Grow(t, size)
		apitest.Eventually(t, func() string {
			if !holder.IPAMClaims.HasSynced() || len(holder.IPAMClaims.All()) < size {
				return "the claims are not cached"
			}
			return ""
		})
		for i, l := range lookups {
			addr := netip.AddrFrom4([4]byte{10, 91 + round, byte(i), 16})
			s := &subject{
				T: t, fleet: fleet, name: fmt.Sprintf("owner%dof%d", i, size), pin: lease.Pin{Addr: addr, Identity: lease.Identity{Interface: "eth0"}},
				endpoint: lease.Endpoint{Namespace: "default", PodUID: "gone", Node: "node", Sticky: true, Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: addr}}},
			}
			l.prepare(s)
			s.store()
			if got := s.collect(collector); got != l.want {
				t.Errorf("%s, among %d: the address is %s, want %s", l.name, size, got, l.want)
			}
			costs = append(costs, m.Take())
		}
		return costs
	}
	few, many := measure(0, apitest.Few), measure(1, apitest.Many)
	for i, l := range lookups {
		if !l.lists {
			apitest.SameCost(t, l.name, few[i], many[i])
			continue
		}
		apitest.LogCost(t, l.name, few[i], many[i])
		if few[i].Requests != many[i].Requests || many[i].Objects > 3*apitest.Many {
			t.Errorf("%s: want the same requests, and one list before and one after the mark", l.name)
		}
	}
}
