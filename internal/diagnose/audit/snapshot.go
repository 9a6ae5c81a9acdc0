// Package audit checks the records of a cluster against Holdfast's invariants. It is a pure function of a
// [Snapshot] of four independent sources: the pods' addresses; blocks and journals; endpoints; and the status
// of pools. [FindViolations] reports every disagreement between them.
//
// The audit fails closed: a source that does not answer is a violation too, because an empty answer looks
// just like a healthy cluster.
package audit

import (
	"net/netip"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Snapshot holds all address records of a cluster: API objects, journals and the pods' network namespaces.
// They are read one after the other, so a snapshot of a changing cluster may be inconsistent: see
// [Violation.Never].
type Snapshot struct {
	Nodes        []Node
	Pods         []Pod
	StatefulSets []StatefulSet
	Endpoints    []Endpoint
	Pools        []Pool
	Blocks       []Block
	// Sticky is the Helm value ipam.enableStatefulSet. It is set if StatefulSet pods keep their addresses.
	Sticky bool
	// OnlySticky is set if the Helm value ipam.endpoints is "statefulset". Then a pod has a SpiderEndpoint
	// only if its addresses outlive it.
	OnlySticky bool
	// Machines is the set of virtual machines, by "namespace/name". It is nil if they were not read.
	Machines map[string]bool
	// Subnets holds the SpiderSubnets and their applications. If it is nil, they are not checked.
	Subnets *subnetview.Cluster
	// Networks is empty if the networks were not read.
	Networks []Network
	// Notes say what may be a mistake. They are no violations.
	Notes []string
	// Missing is the set of resource kinds that could not be listed.
	Missing ResourceKindSet
	// Unseen holds an error message for each object list, journal or setting that could not be read.
	Unseen []string
}

// ResourceKindSet is a bit set of the resource kinds that are listed from the API server.
type ResourceKindSet uint8

// These are the resource kinds that the audit's consistency rules depend on.
const (
	KindNodes ResourceKindSet = 1 << iota
	KindPods
	KindStatefulSets
	KindEndpoints
	KindPools
	KindBlocks
	KindSubnets
)

// Node holds the network namespaces and the journal of one node.
type Node struct {
	Name string
	UID  string
	// Object is the Node, whose labels select its parts of pools. If it is nil, its parts are not checked.
	Object *corev1.Node
	// Namespaces are the network namespaces on the node. Nil means that the
	// node did not answer.
	Namespaces []NetworkNamespace
	// Journal is the journal of the node's agent. Nil means that the agent did
	// not answer.
	Journal []lease.Entry
}

// NetworkNamespace is a network namespace of a pod sandbox.
type NetworkNamespace struct {
	// Path is where the namespace is mounted on its node.
	Path string
	// Sandbox is the container ID of the pod sandbox. If the container runtime no longer knows the network
	// namespace, this field and the pod's name are empty.
	Sandbox   string
	Namespace string
	Pod       string
	PodUID    string
	// FromStatus is set if the addresses come from the pod's status and not from the kernel. The sandbox and
	// the prefix lengths are then unknown, and some addresses may be missing.
	FromStatus bool
	// Addresses lists the addresses of global scope on every interface except lo.
	Addresses []InterfaceAddress
}

// InterfaceAddress is an address that is configured on an interface of a pod.
type InterfaceAddress struct {
	Interface string
	Prefix    netip.Prefix
}

// Pod holds the fields of a Kubernetes Pod that the audit needs.
type Pod struct {
	Namespace string
	Name      string
	UID       string
	Node      string
	// HostNetwork is set for a pod that uses its node's addresses.
	HostNetwork bool
	// Running is set while the pod's phase is Running and it is not being deleted.
	Running bool
	// Addrs is status.podIPs.
	Addrs []netip.Addr
	// StatefulSet is the name of the pod's controller, if that is an apps/v1 StatefulSet.
	StatefulSet string
	// OptedOut is set if the pod asks to keep no addresses.
	OptedOut bool
	// StartedByMultus is set if Multus has set the pod's network up, and InstallsMultus if the pod puts Multus on its node.
	StartedByMultus, InstallsMultus bool
	// NotReady is set if the pod's condition Ready is False.
	NotReady bool
	// Machine is the name of the virtual machine that the pod runs, if any. The machine owns the pod's
	// addresses.
	Machine string
}

// StatefulSet holds the first ordinal and the replica count of a Kubernetes StatefulSet.
type StatefulSet struct {
	Namespace string
	Name      string
	Start     int
	Replicas  int
	Retention identity.StatefulSetRetention
}

// Endpoint holds the audited fields of a SpiderEndpoint, the object that lists a pod's addresses.
type Endpoint struct {
	Namespace string
	Name      string
	PodUID    string
	Node      string
	OwnerKind string
	// RetainedAfter is [lease.Endpoint].RetainedAfter.
	RetainedAfter string
	// Owned is set if the SpiderEndpoint has an owner reference to an object other than a pod. The addresses
	// are kept until that object is deleted.
	Owned bool
	// Awaited lists the addresses that an endpoint from an export or a backup requests for its first pod.
	Awaited   []netip.Addr
	Addresses []EndpointAddress
}

// EndpointAddress is an address that a SpiderEndpoint lists for one of the pod's interfaces.
type EndpointAddress struct {
	Interface string
	Prefix    netip.Prefix
	Pool      string
}

// Pool is a SpiderIPPool: the addresses that its spec offers, and its status.
type Pool struct {
	Name   string
	Subnet netip.Prefix
	// Object is the SpiderIPPool. If it is nil, the pool's parts are not checked.
	Object *v2beta1.SpiderIPPool
	// Range is spec.ips without spec.excludeIPs.
	Range *netipx.IPSet
	// Parts is spec.perNode, which divides the pool among the nodes. If it is set, Range covers the whole
	// subnet.
	Parts *v2beta1.PerNode
	// Allocated is status.allocatedIPs.
	Allocated map[netip.Addr]PodInPoolStatus
	// AllocatedCount and TotalCount are the counts in the pool's status. A count that is not set yet is -1.
	AllocatedCount int64
	TotalCount     int64
}

// PodInPoolStatus is the pod that a pool's status lists for an address.
type PodInPoolStatus struct {
	// Pod is "namespace/name".
	Pod    string `json:"pod"`
	PodUID string `json:"podUid"`
}

// Block is an IPBlock.
type Block struct {
	Name   string
	Prefix netip.Prefix
	Leases []Lease
	Pins   []Pin
	// OtherIPAMPins are the pins of pods that got their address from another IPAM.
	OtherIPAMPins []Pin
	// NodeAddrs are the addresses that are configured on interfaces of nodes.
	NodeAddrs []netip.Addr
}

// Lease is the part of a block that one node may assign.
type Lease struct {
	Node    string
	NodeUID string
	Addrs   []netip.Addr
}

// Pin records that an interface of a StatefulSet's pod or of a virtual machine owns an address.
type Pin struct {
	Addr netip.Addr
	// Pod is "namespace/name".
	Pod       string
	Interface string
	// Kind is the kind of the object that owns the pinned address. It is empty for a StatefulSet's pod.
	Kind      string
	Releasing bool
}
