// Package audit compares the records of a cluster with the promises of Holdfast. It is a pure
// function of a [Snapshot] of four independent sources: the addresses of pods, blocks and
// journals, endpoints, and the status of pools. [Compare] reports every disagreement between
// them.
//
// It fails closed: a source that does not answer is a violation too, because an empty answer
// looks just like a cluster in order.
package audit

import (
	"net/netip"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Snapshot is the state of a cluster in the records of its sources. They are
// read one after the other, so a snapshot of a changing cluster may disagree
// with itself: see [Violation.Never].
type Snapshot struct {
	Nodes        []Node
	Pods         []Pod
	StatefulSets []StatefulSet
	Endpoints    []Endpoint
	Pools        []Pool
	Blocks       []Block
	// Sticky is ipam.enableStatefulSet: whether StatefulSet pods keep their
	// addresses.
	Sticky bool
	// OnlySticky is ipam.endpoints=statefulset: whether only pods that keep their addresses have
	// endpoints.
	OnlySticky bool
	// Machines has namespace/name of each virtual machine. Nil means that they were not read.
	Machines map[string]bool
	// Missing are the lists that could not be read.
	Missing Lists
	// Unseen has a line for each source that could not be read at all.
	Unseen []string
}

// Lists is a set of lists of the API server.
type Lists uint8

// The lists that rules need.
const (
	Nodes Lists = 1 << iota
	Pods
	StatefulSets
	Endpoints
	Pools
	Blocks
)

// Node has the records of one node.
type Node struct {
	Name string
	UID  string
	// Namespaces are the network namespaces on the node. Nil means that the
	// node did not answer.
	Namespaces []Namespace
	// Journal is the journal of the node's agent. Nil means that the agent did
	// not answer.
	Journal []lease.Entry
}

// Namespace is a network namespace of a pod sandbox.
type Namespace struct {
	// Path is where the namespace is mounted on its node.
	Path string
	// Sandbox is the container ID of the pod sandbox. A namespace that the
	// runtime no longer knows has neither a sandbox nor a pod.
	Sandbox   string
	Namespace string
	Pod       string
	PodUID    string
	// Told is set if the addresses are those that the pod's status tells. Then the sandbox and the
	// prefix lengths are not known, and further addresses may be missing.
	Told bool
	// Addresses has the addresses of global scope on every interface but lo.
	Addresses []InterfaceAddress
}

// InterfaceAddress is an address in the kernel's output.
type InterfaceAddress struct {
	Interface string
	Prefix    netip.Prefix
}

// Pod is a pod in the API server's records.
type Pod struct {
	Namespace string
	Name      string
	UID       string
	Node      string
	// HostNetwork pods have no address of their own.
	HostNetwork bool
	// Running is set while the pod's phase is Running and it is not being deleted.
	Running bool
	// Addrs is status.podIPs.
	Addrs []netip.Addr
	// StatefulSet is the name of the controller if it is an apps/v1
	// StatefulSet.
	StatefulSet string
	// Machine is the name of the virtual machine that the pod runs, which owns its addresses.
	Machine string
}

// StatefulSet has the first ordinal and the number of replicas of a set.
type StatefulSet struct {
	Namespace string
	Name      string
	Start     int
	Replicas  int
}

// Endpoint is a SpiderEndpoint.
type Endpoint struct {
	Namespace string
	Name      string
	PodUID    string
	Node      string
	OwnerKind string
	// Retained is set if the addresses are kept for a pod that no StatefulSet wants.
	Retained bool
	// Owned is set if the endpoint ends with another object than a pod. Its addresses are kept
	// until then.
	Owned     bool
	Addresses []EndpointAddress
}

// EndpointAddress is one address of one interface of an endpoint.
type EndpointAddress struct {
	Interface string
	Prefix    netip.Prefix
	Pool      string
}

// Pool is a SpiderIPPool: the addresses that its spec offers, and its status.
type Pool struct {
	Name   string
	Subnet netip.Prefix
	// Range is spec.ips without spec.excludeIPs.
	Range *netipx.IPSet
	// Parts is spec.perNode. Range is of the whole subnet then.
	Parts *v2beta1.PerNode
	// Allocated is status.allocatedIPs.
	Allocated map[netip.Addr]Holder
	// AllocatedCount and TotalCount are the counts in the status, -1 where it
	// has none yet.
	AllocatedCount int64
	TotalCount     int64
}

// Holder is the pod that has an address by the status of its pool.
type Holder struct {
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
	// Before are the pins of pods that have their address from another IPAM.
	Before []Pin
	// OfNodes are the addresses that interfaces of nodes have.
	OfNodes []netip.Addr
}

// Lease is the part of a block that one node may assign.
type Lease struct {
	Node    string
	NodeUID string
	Addrs   []netip.Addr
}

// Pin is the mark that an interface of a StatefulSet's pod or of a virtual machine owns an address.
type Pin struct {
	Addr netip.Addr
	// Pod is "namespace/name".
	Pod       string
	Interface string
	// Kind is empty for a pod.
	Kind      string
	Releasing bool
}
