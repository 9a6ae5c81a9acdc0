package audit

import (
	"cmp"
	"net/netip"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// stored is a cluster as the API server and the nodes have it. A nil list is one that could not be read.
type stored struct {
	Sticky       bool
	Nodes        []Host
	Pods         []*corev1.Pod
	StatefulSets []*appsv1.StatefulSet
	Endpoints    []*v2beta1.SpiderEndpoint
	Pools        []*v2beta1.SpiderIPPool
	// Allocated becomes the list in the status of the first pool.
	Allocated map[netip.Addr]v2beta1.Allocation
	Blocks    []*v1alpha1.IPBlock
	Subnets   *subnetview.Cluster
	Networks  []Network
	Unseen    []string
	// fromStatus replaces the network namespaces by the status of the pods.
	fromStatus bool
}

func (c *stored) snapshot() Snapshot {
	s := Snapshot{Sticky: c.Sticky, Hosts: c.Nodes, Subnets: c.Subnets, Networks: c.Networks, Unseen: c.Unseen}
	if c.Pods != nil {
		s.AddPods(c.Pods)
	}
	if c.StatefulSets != nil {
		s.AddStatefulSets(c.StatefulSets)
	}
	if c.Endpoints != nil {
		s.AddEndpoints(c.Endpoints)
	}
	if c.Blocks != nil {
		s.AddBlocks(c.Blocks)
	}
	if c.Pools != nil {
		c.Pools[0].Status.AllocatedIPs, _ = v2beta1.EncodeAllocations(c.Allocated)
		s.SetPools(c.Pools)
	}
	for _, n := range c.Nodes {
		s.Nodes = append(s.Nodes, cmp.Or(n.Object, &corev1.Node{Name: n.Name, UID: types.UID(n.UID)}))
	}
	if c.fromStatus {
		s.SetHostsFromPodStatus()
		for i := range s.Hosts {
			s.Hosts[i].Journal = c.Nodes[i].Journal
		}
	}
	return s
}

func (c *stored) violations() []Violation { return FindViolations(c.snapshot()) }

// pod returns a running pod. owner is the kind and the name of its controller.
func pod(name, uid, node, address string, owner ...string) *corev1.Pod {
	p := &corev1.Pod{
		Namespace: "ns", Name: name, UID: types.UID(uid),
		Spec:   corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Name: "c"}}},
		Status: corev1.PodStatus{Phase: corev1.PodRunning, PodIP: address, PodIPs: []corev1.PodIP{{IP: address}}},
	}
	if owner != nil {
		p.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: owner[0], Name: owner[1], Controller: new(true)}}
		if owner[0] == identity.KindMachine {
			p.OwnerReferences[0].APIVersion, p.Labels = "kubevirt.io/v1", map[string]string{"kubevirt.io": "virt-launcher"}
		}
	}
	return p
}

func endpoint(pod, uid, node, kind, address string) *v2beta1.SpiderEndpoint {
	e := &v2beta1.SpiderEndpoint{Namespace: "ns", Name: pod, Status: v2beta1.EndpointStatus{
		OwnerControllerType: kind,
		Current:             v2beta1.EndpointPod{UID: uid, Node: node, IPs: []v2beta1.EndpointInterface{{Interface: "eth0", IPv4: address, IPv4Pool: "pool"}}},
	}}
	if kind == "Deployment" {
		e.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Pod", Name: pod}}
	}
	return e
}

// allocate lists an address in the status of the pool.
func (c *stored) allocate(address, pod, uid string) {
	c.Allocated[netip.MustParseAddr(address)] = v2beta1.Allocation{Pod: pod, PodUID: uid}
	*c.Pools[0].Status.AllocatedIPCount = int64(len(c.Allocated))
}

func (c *stored) pin(p v1alpha1.Pin) { c.Blocks[0].Spec.Pins = append(c.Blocks[0].Spec.Pins, p) }
