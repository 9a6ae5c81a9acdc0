package audit

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// good is a cluster in order: web-0 runs on node a, web-1's pod is away and
// its address is retained on b, and the pod of a Deployment runs on b.
func good() *stored {
	agent := pod("agent", "pod-agent", "a", "172.18.0.2")
	agent.Spec.HostNetwork = true
	return &stored{
		Sticky: true,
		Nodes: []Host{
			{
				Name: "a", UID: "node-a",
				Namespaces: []NetworkNamespace{namespace("web-0", "pod-0", "10.6.0.1/16")},
				Journal:    []lessee.Entry{entry("web-0", "pod-0", "10.6.0.1", lessee.Assigned)},
			},
			{
				Name: "b", UID: "node-b",
				Namespaces: []NetworkNamespace{namespace("front", "pod-f", "10.6.0.3/16")},
				Journal: []lessee.Entry{
					entry("web-1", "pod-1", "10.6.0.2", lessee.Retained),
					entry("front", "pod-f", "10.6.0.3", lessee.Assigned),
				},
			},
		},
		Pods:         []*corev1.Pod{pod("web-0", "pod-0", "a", "10.6.0.1", "StatefulSet", "web"), pod("front", "pod-f", "b", "10.6.0.3"), agent},
		StatefulSets: []*appsv1.StatefulSet{{Namespace: "ns", Name: "web", Spec: appsv1.StatefulSetSpec{Replicas: new(int32(2))}}},
		Endpoints: []*v2beta1.SpiderEndpoint{
			endpoint("web-0", "pod-0", "a", "StatefulSet", "10.6.0.1/16"),
			endpoint("web-1", "pod-1", "b", "StatefulSet", "10.6.0.2/16"),
			endpoint("front", "pod-f", "b", "Deployment", "10.6.0.3/16"),
		},
		Pools: []*v2beta1.SpiderIPPool{{
			Name: "pool", Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.0.1-10.6.0.10"}},
			Status: v2beta1.IPPoolStatus{
				AllocatedIPCount: new(int64(3)), TotalIPCount: new(int64(10)),
				Conditions: []metav1.Condition{{Type: v2beta1.ConditionSurveyed, Status: metav1.ConditionTrue}},
			},
		}},
		Allocated: map[netip.Addr]v2beta1.Allocation{
			netip.MustParseAddr("10.6.0.1"): {Pod: "ns/web-0", PodUID: "pod-0"},
			netip.MustParseAddr("10.6.0.2"): {Pod: "ns/web-1", PodUID: "pod-1"},
			netip.MustParseAddr("10.6.0.3"): {Pod: "ns/front", PodUID: "pod-f"},
		},
		Blocks: []*v1alpha1.IPBlock{{Name: "10.6.0.0-28", Spec: v1alpha1.IPBlockSpec{
			CIDR: "10.6.0.0/28",
			Leases: []v1alpha1.Lease{
				{Node: "a", NodeUID: "node-a", Addresses: []string{"10.6.0.1"}},
				{Node: "b", NodeUID: "node-b", Addresses: []string{"10.6.0.2-10.6.0.4"}},
			},
			Pins: []v1alpha1.Pin{{Address: "10.6.0.1", Pod: "ns/web-0", Interface: "eth0"}, {Address: "10.6.0.2", Pod: "ns/web-1", Interface: "eth0"}},
		}}},
	}
}

func namespace(pod, uid, address string) NetworkNamespace {
	return NetworkNamespace{
		Path: "/var/run/netns/" + pod, Sandbox: "sandbox-" + uid, Namespace: "ns", Pod: pod, PodUID: uid,
		Addresses: []InterfaceAddress{{"eth0", netip.MustParsePrefix(address)}},
	}
}

func entry(pod, uid, address string, state lessee.State) lessee.Entry {
	return lessee.Entry{
		Addr: netip.MustParseAddr(address), State: state, Owner: lessee.Owner{PodUID: uid, Interface: "eth0"},
		Container: "sandbox-" + uid, Namespace: "ns", Pod: pod,
	}
}

func TestClusterInOrderHasNoViolations(t *testing.T) {
	if found := good().violations(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

func TestPoolDoesNotCountTheAddressesOfNodes(t *testing.T) {
	s := good()
	s.pin(v1alpha1.Pin{Address: "10.6.0.8", Pod: "node/a", Interface: "ens1", Kind: lease.KindNode})
	if found := s.violations(); len(found) == 0 {
		t.Error("the pool counts the address of a node")
	}
	*s.Pools[0].Status.TotalIPCount--
	if found := s.violations(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

func TestEndpointOfAnEvictedOrphanHasAnOwner(t *testing.T) {
	s := good()
	*s.StatefulSets[0].Spec.Replicas = 1
	s.Endpoints[1].Status.OwnerControllerType = "Pod"
	if found := s.violations(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
}

func TestRetainedAddressHasAnOwner(t *testing.T) {
	s := good()
	*s.StatefulSets[0].Spec.Replicas = 1
	s.Endpoints[1].Annotations = map[string]string{identity.RetainedAfterAnnotation: "set"}
	if found := s.violations(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
	s.Endpoints[1].Annotations, s.Endpoints[1].OwnerReferences = nil, []metav1.OwnerReference{{Kind: "Cluster", Name: "pg"}}
	if found := s.violations(); len(found) > 0 {
		t.Errorf("found %v of an operator's pod", found)
	}
	s.Endpoints[1].OwnerReferences = nil
	if found := s.violations(); len(found) != 2 {
		t.Errorf("endpoint and pin have no owner, and found is %v", found)
	}
}

// Such a pod has no endpoint and no journal entry, and counts in the status of the pool.
func TestPodOfAnotherAddressManagerIsNoViolation(t *testing.T) {
	s := good()
	s.Nodes[1].Namespaces = append(s.Nodes[1].Namespaces, namespace("old", "pod-o", "10.6.0.8/16"))
	s.Pods = append(s.Pods, pod("old", "pod-o", "b", "10.6.0.8"))
	s.pin(v1alpha1.Pin{Address: "10.6.0.8", Pod: "ns/old", Interface: "eth0", Kind: lease.KindPod})
	s.allocate("10.6.0.8", "ns/old", "")
	if found := s.violations(); len(found) > 0 {
		t.Errorf("found %v", found)
	}
	s.Nodes[0].Namespaces[0].Addresses = s.Nodes[1].Namespaces[1].Addresses
	if found := s.violations(); len(found) == 0 || found[0].Rule != "one address, one pod" {
		t.Errorf("another pod has the address too, and found is %v", found)
	}
}

// takenOver leaves web-0 as a survey does: its address is pinned to its name, and has neither lease nor journal entry.
func takenOver(s *stored) {
	s.Nodes[0].Journal, s.Blocks[0].Spec.Leases = []lessee.Entry{}, s.Blocks[0].Spec.Leases[1:]
}

func TestKeptAddressFromBeforeATakeoverIsNoViolation(t *testing.T) {
	machine := func(s *stored) {
		s.Pods[0] = pod("launcher", "pod-0", "a", "10.6.0.1", identity.KindMachine, "web-0")
		s.Nodes[0].Namespaces[0].Pod = "launcher"
		s.Endpoints[0].Status.OwnerControllerType, s.Blocks[0].Spec.Pins[0].Kind = identity.KindMachine, identity.KindMachine
	}
	unpinned := func(s *stored) { s.Blocks[0].Spec.Pins = s.Blocks[0].Spec.Pins[1:] }
	leasedElsewhere := func(s *stored) { s.Blocks[0].Spec.Leases[0].Addresses = []string{"10.6.0.1-10.6.0.4"} }
	for name, c := range map[string]struct {
		change   func(*stored)
		isBreach bool
	}{
		"a StatefulSet's pod":        {func(*stored) {}, false},
		"a machine":                  {machine, false},
		"a machine that migrates":    {func(s *stored) { machine(s); leasedElsewhere(s) }, false},
		"a lease of another node":    {leasedElsewhere, true},
		"the pin of another name":    {func(s *stored) { s.Blocks[0].Spec.Pins[0].Pod = "ns/web-1" }, true},
		"the pin of a machine":       {func(s *stored) { s.Blocks[0].Spec.Pins[0].Kind = identity.KindMachine }, true},
		"an address without any pin": {unpinned, true},
		"a pool before its survey":   {func(s *stored) { unpinned(s); s.Pools[0].Status.Conditions = nil }, false},
	} {
		for _, fromStatus := range []bool{false, true} {
			s := good()
			takenOver(s)
			c.change(s)
			s.fromStatus = fromStatus
			found := s.violations()
			isUnassigned := slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == "a pod's address is assigned to it" })
			if isUnassigned != c.isBreach || !c.isBreach && len(found) > 0 {
				t.Errorf("%s, from the status %t: found %v", name, fromStatus, found)
			}
		}
	}
}

// breach is a change that breaks a cluster in order, and the rule that must
// report it.
type breach struct {
	name  string
	rule  string
	spoil func(*stored)
}

// divideAmongNodes divides the pool into two parts, and gives the nodes numbers. All pods are in part 0.
func divideAmongNodes(s *stored, numbers ...string) {
	s.Pools[0].Spec = v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", PerNode: &v2beta1.PerNode{PrefixLength: 17}}
	for i, number := range numbers {
		s.Nodes[i].Object = &corev1.Node{Name: s.Nodes[i].Name, Labels: map[string]string{v2beta1.LabelNodeNumber: number}}
	}
}

func TestNodesWhosePodsAreInTheirOwnPartsAreInOrder(t *testing.T) {
	s := good()
	divideAmongNodes(s, "0", "1")
	s.Nodes[1].Journal = s.Nodes[1].Journal[:1] // Only a retained address remains in the other part.
	for _, v := range s.violations() {
		if strings.Contains(v.Rule, "part") {
			t.Error(v)
		}
	}
}

func breaches() []breach {
	return []breach{
		{"two pods with one address on two nodes", "one address, one pod", func(s *stored) {
			s.Nodes[1].Namespaces[0].Addresses = s.Nodes[0].Namespaces[0].Addresses
		}},
		{"a forgotten namespace with the address of a pod", "one address, one pod", func(s *stored) {
			s.Nodes[1].Namespaces = append(s.Nodes[1].Namespaces, NetworkNamespace{Path: "/var/run/netns/old", Addresses: s.Nodes[0].Namespaces[0].Addresses})
		}},
		{"a pod from before Multus on a node with CRI-O", "a pod survives a restart of CRI-O", func(s *stored) {
			s.Nodes[0].Object = &corev1.Node{Name: "a", Status: corev1.NodeStatus{NodeInfo: corev1.NodeSystemInfo{ContainerRuntimeVersion: "cri-o://1.34.1"}}}
			s.Pods[2].Spec.Containers[0].Image = "multus"
		}},
		{"a pod with the address of a node", "no pod has a host's address", func(s *stored) {
			s.fromStatus, s.Nodes[0].Object = true, &corev1.Node{Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Address: "10.6.0.3"}}}}
		}},
		{"a host that answers for a pod's address", "one address, one holder on the wire", func(s *stored) {
			s.Nodes[0].Journal[0].UsedBy = "52:54:00:12:34:56"
		}},
		{"an invalid pool", "everything is seen", func(s *stored) { s.Pools[0].Spec.IPs[0] = "all" }},
		{"an invalid endpoint", "everything is seen", func(s *stored) { s.Endpoints[0].Status.Current.IPs[0].IPv4 = "any" }},
		{"an address leased twice", "an IPBlock is valid", func(s *stored) {
			s.Blocks[0].Spec.Leases[0].Addresses = []string{"10.6.0.1", "10.6.0.4"}
		}},
		{"an address pinned twice", "an IPBlock is valid", func(s *stored) {
			s.Blocks[0].Spec.Pins = append(s.Blocks[0].Spec.Pins, v1alpha1.Pin{Address: "10.6.0.1", Pod: "ns/web-1", Interface: "eth0"})
		}},
		{"a lease outside of its block", "an IPBlock is valid", func(s *stored) {
			s.Blocks[0].Spec.Leases[0].Addresses = []string{"10.6.0.1", "10.6.0.17"}
		}},
		{"a block that is not what its name says", "an IPBlock is valid", func(s *stored) {
			s.Blocks[0].Name = "10.6.0.16-28"
		}},
		{"a number beyond the last part", "a node has a part", func(s *stored) { divideAmongNodes(s, "0", "2") }},
		{"two nodes with one number", "one part, one node", func(s *stored) { divideAmongNodes(s, "0", "0") }},
		{"a number that changed under a pod", "a pod is in its node's part", func(s *stored) { divideAmongNodes(s, "0", "1") }},
		{"no node", "everything is seen", func(s *stored) { s.Nodes = nil }},
		{"a node without its namespaces", "everything is seen", func(s *stored) { s.Nodes[0].Namespaces = nil }},
		{"a node without its journal", "everything is seen", func(s *stored) { s.Nodes[0].Journal = nil }},
		{"a running pod without namespace", "everything is seen", func(s *stored) { s.Nodes[0].Namespaces = []NetworkNamespace{} }},
		{"a running pod without address", "everything is seen", func(s *stored) { s.Nodes[0].Namespaces[0].Addresses = nil }},
		{"a list that could not be read", "everything is seen", func(s *stored) { s.Unseen = []string{"pods: refused"} }},
		{"one address assigned on two nodes", "one address, one assignment", func(s *stored) {
			s.Nodes[1].Journal[0] = entry("web-0", "pod-0", "10.6.0.1", lessee.Assigned)
		}},
		{"an address the journal does not know", "a pod's address is assigned to it", func(s *stored) { s.Nodes[0].Journal = []lessee.Entry{} }},
		{"an address that the journal retains", "a pod's address is assigned to it", func(s *stored) { s.Nodes[0].Journal[0].State = lessee.Retained }},
		{"an address assigned to an earlier sandbox", "a pod's address is assigned to it", func(s *stored) { s.Nodes[0].Journal[0].Container = "older" }},
		{"an address assigned to an earlier pod", "a pod's address is assigned to it", func(s *stored) { s.Nodes[0].Journal[0].Owner.PodUID = "older" }},
		{"an assignment that no pod has", "an assigned address is a pod's", func(s *stored) {
			s.Nodes[1].Journal = append(s.Nodes[1].Journal, entry("gone", "pod-g", "10.6.0.4", lessee.Assigned))
		}},
		{"a journal that speaks of an unleased address", "an agent uses only its own addresses", func(s *stored) {
			s.Blocks[0].Spec.Leases = s.Blocks[0].Spec.Leases[:1]
		}},
		{"a journal that speaks of another's address", "an agent uses only its own addresses", func(s *stored) {
			s.Blocks[0].Spec.Leases[0].Addresses, s.Blocks[0].Spec.Leases[1].Addresses = s.Blocks[0].Spec.Leases[1].Addresses, s.Blocks[0].Spec.Leases[0].Addresses
		}},
		{"a lease of a node that is gone", "an address's node exists", func(s *stored) {
			s.Blocks[0].Spec.Leases = append(s.Blocks[0].Spec.Leases, v1alpha1.Lease{Node: "a", NodeUID: "node-a-before", Addresses: []string{"10.6.0.9"}})
		}},
		{"a pod whose status lags", "a pod's status tells its address", func(s *stored) { s.Pods[0].Status.PodIPs[0].IP = "10.6.0.9" }},
		{"a running pod without status", "a pod's status tells its address", func(s *stored) { s.Pods[0].Status.PodIPs = nil }},
		{"a pod without endpoint", "a pod has an endpoint that agrees", func(s *stored) { s.Endpoints = s.Endpoints[:2] }},
		{"an endpoint of an earlier pod", "a pod has an endpoint that agrees", func(s *stored) { s.Endpoints[0].Status.Current.UID = "older" }},
		{"an endpoint of another node", "a pod has an endpoint that agrees", func(s *stored) { s.Endpoints[0].Status.Current.Node = "b" }},
		{"an endpoint with another address", "a pod has an endpoint that agrees", func(s *stored) { s.Endpoints[0] = endpoint("web-0", "pod-0", "a", "StatefulSet", "10.6.0.9/16") }},
		{"an endpoint with another mask", "a pod has an endpoint that agrees", func(s *stored) { s.Endpoints[0] = endpoint("web-0", "pod-0", "a", "StatefulSet", "10.6.0.1/24") }},
		{"an endpoint with too much", "a pod has an endpoint that agrees", func(s *stored) {
			s.Endpoints[0].Status.Current.IPs = append(s.Endpoints[0].Status.Current.IPs, v2beta1.EndpointInterface{Interface: "net1", IPv4: "10.6.0.9/16", IPv4Pool: "pool"})
		}},
		{"an endpoint of no pool", "a pod has an endpoint that agrees", func(s *stored) { s.Endpoints[0].Status.Current.IPs[0].IPv4Pool = "other" }},
		{"an endpoint outside of its pool", "a pod has an endpoint that agrees", func(s *stored) { s.Pools[0].Spec.IPs[0] = "10.6.0.2-10.6.0.11" }},
		{"an endpoint of a pod that is gone", "an endpoint has an owner", func(s *stored) { s.Pods = slices.Delete(s.Pods, 1, 2) }},
		{"an endpoint above the replica count", "an endpoint has an owner", func(s *stored) { *s.StatefulSets[0].Spec.Replicas = 1 }},
		{"an endpoint below the first ordinal", "an endpoint has an owner", func(s *stored) { s.StatefulSets[0].Spec.Ordinals = &appsv1.StatefulSetOrdinals{Start: 5} }},
		{"an endpoint of a StatefulSet that is gone", "an endpoint has an owner", func(s *stored) { s.StatefulSets = s.StatefulSets[:0] }},
		{"an endpoint that outlives its pod though nothing sticks", "an endpoint has an owner", func(s *stored) { s.Sticky = false }},
		{"a StatefulSet pod without pin", "a StatefulSet pod's address is kept", func(s *stored) { s.Blocks[0].Spec.Pins = s.Blocks[0].Spec.Pins[1:] }},
		{"a StatefulSet pod with another's pin", "a StatefulSet pod's address is kept", func(s *stored) { s.Blocks[0].Spec.Pins[0].Pod = "ns/web-1" }},
		{"a pin without endpoint", "a kept address has an endpoint", func(s *stored) { s.Endpoints = s.Endpoints[1:] }},
		{"a pin that its endpoint does not name", "a kept address has an endpoint", func(s *stored) { s.Blocks[0].Spec.Pins[1].Address = "10.6.0.4" }},
		{"a pin above the replica count", "a kept address has an owner", func(s *stored) { *s.StatefulSets[0].Spec.Replicas = 1 }},
		{"a pin that stays marked", "a kept address has an owner", func(s *stored) { s.Blocks[0].Spec.Pins[0].Releasing = true }},
		{"a status that lists too much", "a pool's status tells its use", func(s *stored) {
			s.Allocated[netip.MustParseAddr("10.6.0.9")] = v2beta1.Allocation{Pod: "ns/gone", PodUID: "pod-g"}
			*s.Pools[0].Status.AllocatedIPCount = 4
		}},
		{"a status that lists too little", "a pool's status tells its use", func(s *stored) {
			delete(s.Allocated, netip.MustParseAddr("10.6.0.3"))
			*s.Pools[0].Status.AllocatedIPCount = 2
		}},
		{"a status with an earlier pod", "a pool's status tells its use", func(s *stored) {
			s.Allocated[netip.MustParseAddr("10.6.0.1")] = v2beta1.Allocation{Pod: "ns/web-0", PodUID: "older"}
		}},
		{"a status that counts wrong", "a pool's status tells its use", func(s *stored) { *s.Pools[0].Status.AllocatedIPCount = 2 }},
		{"a status with a wrong total", "a pool's status tells its use", func(s *stored) { *s.Pools[0].Status.TotalIPCount = 11 }},
		{"a network that names a deleted pool", "a network's pools exist", func(s *stored) { s.Networks = []Network{{Name: "ns/lan", IPv4: []string{"old"}}} }},
		{"two subnets for one network", "one network, one subnet", func(s *stored) { addSubnet(s).Subnets["twin"] = s.Subnets.Subnets["lan"] }},
		{"a pool beyond its subnet", "a pool is in its subnet", func(s *stored) { addSubnet(s).Subnets["lan"].Spec.IPs = v2beta1.Ranges{"10.6.0.1"} }},
		{"a pool that dropped an address in use", "a pod is in its automatic pool", func(s *stored) { addSubnet(s).Pools["pool"].Spec.IPs = v2beta1.Ranges{"10.6.0.9"} }},
		{"a pool without its subnet", "an automatic pool has an application", func(s *stored) { clear(addSubnet(s).Subnets) }},
		{"a pool of a kind that is not listed", "an automatic pool has an application", func(s *stored) {
			addSubnet(s).Pools["pool"].Labels["ipam.spidernet.io/owner-application-kind"] = "Shard"
		}},
		{"a workload with an invalid annotation", "an application has its addresses", func(s *stored) {
			addSubnet(s).Workloads = map[application.ID]*subnetdemand.Workload{{}: {Err: &application.AnnotationError{}}}
		}},
	}
}

// A breach may break further rules. The test requires only the rule that it
// names.
func TestEveryBreachIsReported(t *testing.T) {
	for _, c := range breaches() {
		t.Run(c.name, func(t *testing.T) {
			s := good()
			c.spoil(s)
			found := s.violations()
			if !slices.ContainsFunc(found, func(v Violation) bool { return v.Rule == c.rule }) {
				t.Errorf("rule %q is not reported, only %v", c.rule, found)
			}
		})
	}
}

func TestEmptySnapshotIsAViolation(t *testing.T) {
	found := FindViolations(Snapshot{})
	if len(found) != 1 || found[0].Rule != "everything is seen" {
		t.Errorf("found %v, want only that nothing was seen", found)
	}
}

func TestEveryRuleHasABreach(t *testing.T) {
	for _, r := range new(Snapshot).consistencyRules() {
		if !slices.ContainsFunc(breaches(), func(b breach) bool { return b.rule == r.name }) {
			t.Errorf("no breach of rule %q", r.name)
		}
	}
}

func TestOnlyDoubleUseIsNeverExcused(t *testing.T) {
	s := good()
	s.Nodes[1].Namespaces[0].Addresses = s.Nodes[0].Namespaces[0].Addresses
	for _, v := range s.violations() {
		if want := v.Rule == "one address, one pod"; v.Never != want {
			t.Errorf("%s: Never is %v, want %v", v, v.Never, want)
		}
	}
}
