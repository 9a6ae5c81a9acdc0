package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// LesseeLabelPrefix, followed by the UID of a node, is the key of a label that an IPBlock carries for each
// node that leases some of its addresses. An agent watches only blocks with the label of its node. If other
// nodes have routes to the block's addresses, the label's value is their next hop: the leasing node's IP
// address, with each colon replaced by a dash. Otherwise the value is empty.
const LesseeLabelPrefix = "lessee.holdfast.dev/"

// FormerLabelPrefix, followed by a hash of a name, is the key of a label that an IPBlock carries for each name in
// spec.former. A name that returns finds its blocks by it.
const FormerLabelPrefix = "former.holdfast.dev/"

// RoutedLabel marks a block with addresses that are routed through the nodes of their pods. The value lists
// the offset of each such address in the block as a hexadecimal digit: "0123f" for 10.6.168.96 to .99 and
// .111.
const RoutedLabel = "routes.holdfast.dev/addresses"

// IPBlock has the leases and pins of sixteen adjacent addresses. A lease is the
// right of a node to assign addresses to pods. A pin reserves an address for a
// pod of a StatefulSet. The name of a block is its CIDR. It belongs to no pool,
// so overlapping pools share it. Only agents and controllers write it.
//
// +kubebuilder:validation:XValidation:rule="self.spec.cidr.contains(':') ? self.metadata.name.matches('^([0-9a-f]{4}-){8}124$') && string(cidr(self.metadata.name.substring(0, 39).replace('-', ':') + '/124')) == self.spec.cidr : self.metadata.name == self.spec.cidr.replace('/', '-')",fieldPath=".spec.cidr",message="the name must be the cidr, as in 10.6.168.96-28; an IPv6 address with all its digits"
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=ipblocks,singular=ipblock,scope=Cluster,shortName=ipb,categories=holdfast
// +kubebuilder:printcolumn:name="FREE",type=integer,JSONPath=`.spec.summary.free`,description="Number of addresses that are not leased, pinned or named."
// +kubebuilder:printcolumn:name="LEASES",type=string,JSONPath=`.spec.summary.leases`,description="Each node with the last part of its leased addresses."
// +kubebuilder:printcolumn:name="PINS",type=string,JSONPath=`.spec.summary.pins`,description="The last part of each pinned address, with its pod."
// +kubebuilder:printcolumn:name="CIDR",type=string,JSONPath=`.spec.cidr`,priority=10,description="The block's addresses."
// +kubebuilder:printcolumn:name="AGE",type=date,JSONPath=`.metadata.creationTimestamp`,priority=10
type IPBlock struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec has the leases and pins.
	// +required
	Spec IPBlockSpec `json:"spec"`
}

// IPBlockSpec is the state of a block. There is no separate status, because one
// guarded update must cover the whole state.
//
// The validation rules repeat the checks of package lease, so that the API server refuses, from any writer,
// an address that is leased to two nodes.
//
// +kubebuilder:validation:XValidation:rule="!has(self.leases) || self.leases.all(l, l.addresses.all(r, [(r.contains('-') ? r.substring(0, r.indexOf('-')) : r), (r.contains('-') ? r.substring(r.indexOf('-') + 1) : r)].all(a, isIP(a) && cidr(self.cidr).containsIP(a) && ip.isCanonical(a))))",fieldPath=".leases",message="an address of a lease is not in cidr or not in its usual form"
// +kubebuilder:validation:XValidation:rule="!has(self.leases) || [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15].all(o, self.leases.filter(l, l.addresses.exists(r, ((r.contains('-') ? r.substring(0, r.indexOf('-')) : r).contains('.') ? int((r.contains('-') ? r.substring(0, r.indexOf('-')) : r).substring((r.contains('-') ? r.substring(0, r.indexOf('-')) : r).lastIndexOf('.') + 1)) % 16 : ':123456789abcdef'.indexOf((r.contains('-') ? r.substring(0, r.indexOf('-')) : r).substring((r.contains('-') ? r.substring(0, r.indexOf('-')) : r).size() - 1).replace('0', ':'))) <= o && o <= ((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r).contains('.') ? int((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r).substring((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r).lastIndexOf('.') + 1)) % 16 : ':123456789abcdef'.indexOf((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r).substring((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r).size() - 1).replace('0', ':'))))).size() <= 1)",fieldPath=".leases",message="an address is in the leases of two nodes"
// +kubebuilder:validation:XValidation:rule="!has(self.pins) || self.pins.all(p, isIP(p.address) && cidr(self.cidr).containsIP(p.address) && ip.isCanonical(p.address))",fieldPath=".pins",message="the address of a pin is not in cidr or not in its usual form"
type IPBlockSpec struct {
	// CIDR is the network of the block, an aligned IPv4 /28 or IPv6 /124. It is
	// immutable and corresponds to the name.
	// +required
	// +kubebuilder:validation:MaxLength=43
	// +kubebuilder:validation:XValidation:rule="isCIDR(self) && string(cidr(self).masked()) == self && cidr(self).prefixLength() == (cidr(self).ip().family() == 4 ? 28 : 124)",message="want an aligned IPv4 /28 or IPv6 /124, like 10.6.168.96/28"
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="cidr cannot be changed"
	CIDR string `json:"cidr"`

	// Leases are the rights of nodes to assign addresses of the block to pods.
	// No address is in two of them.
	// +optional
	// +listType=map
	// +listMapKey=nodeUID
	// +kubebuilder:validation:MaxItems=16
	Leases []Lease `json:"leases,omitempty"`

	// Pins reserve addresses for pods of StatefulSets, whether the pods run or
	// not.
	// +optional
	// +listType=map
	// +listMapKey=address
	// +kubebuilder:validation:MaxItems=16
	Pins []Pin `json:"pins,omitempty"`

	// Named lists the addresses that workloads name. Only the pods of that
	// workload get such an address.
	// +optional
	// +listType=map
	// +listMapKey=address
	// +kubebuilder:validation:MaxItems=16
	Named []NamedAddress `json:"named,omitempty"`

	// Former lists the addresses whose pins were removed in the last hour. They
	// are free, and their former holders get them first.
	// +optional
	// +listType=map
	// +listMapKey=address
	// +kubebuilder:validation:MaxItems=16
	Former []FormerPin `json:"former,omitempty"`

	// Summary is a short form of leases and pins for `kubectl get`. Agents
	// never read it.
	// +optional
	Summary Summary `json:"summary,omitempty"`
}

// Lease is the right of one node to assign a set of addresses to pods.
type Lease struct {
	// Node is the name of the node, for information.
	// +required
	// +kubebuilder:validation:MaxLength=253
	Node string `json:"node"`
	// NodeUID is the UID of the Node object. It identifies the lessee: a Node
	// that was deleted and created again has no right to the old leases.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	NodeUID string `json:"nodeUID"`
	// Addresses are single addresses (10.6.168.101) and inclusive ranges
	// (10.6.168.101-10.6.168.104).
	// +required
	// +listType=atomic
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=79
	Addresses []string `json:"addresses"`
}

// Pin reserves one address for one interface of a StatefulSet's pod or of a
// virtual machine.
type Pin struct {
	// Address is the pinned address.
	// +required
	// +kubebuilder:validation:MaxLength=39
	Address string `json:"address"`
	// Pod is the owner of the address, as namespace/name.
	// +required
	// +kubebuilder:validation:MaxLength=317
	Pod string `json:"pod"`
	// Interface is the interface of the pod, such as eth0.
	// +required
	// +kubebuilder:validation:MaxLength=15
	Interface string `json:"interface"`
	// Kind is VirtualMachineInstance if pod names a virtual machine, and empty
	// for a StatefulSet's pod.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind,omitempty"`
	// Releasing marks a pin that seems to be no longer needed. The pin is
	// removed if a second check confirms that.
	// +optional
	Releasing bool `json:"releasing,omitempty"`
	// Bearers are the pods that may use the address of a virtual machine, each as
	// name/UID. The pin stays until they have ended. A question mark stands for
	// pods that are not known.
	// +optional
	// +kubebuilder:validation:MaxLength=2048
	Bearers string `json:"bearers,omitempty"`
}

// NamedAddress keeps one address for the workload whose pods ask for it.
type NamedAddress struct {
	// Address is the named address.
	// +required
	// +kubebuilder:validation:MaxLength=39
	Address string `json:"address"`
	// Kind is the kind of the workload, such as StatefulSet.
	// +required
	// +kubebuilder:validation:MaxLength=253
	Kind string `json:"kind"`
	// Workload is the workload, as namespace/name.
	// +required
	// +kubebuilder:validation:MaxLength=317
	Workload string `json:"workload"`
}

// FormerPin is a pin that was removed because its pod was no longer wanted.
type FormerPin struct {
	// Address is the released address.
	// +required
	// +kubebuilder:validation:MaxLength=39
	Address string `json:"address"`
	// Pod was the owner of the address, as namespace/name.
	// +required
	// +kubebuilder:validation:MaxLength=317
	Pod string `json:"pod"`
	// Interface is the interface that had the address.
	// +required
	// +kubebuilder:validation:MaxLength=15
	Interface string `json:"interface"`
	// Kind is as in a pin.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind,omitempty"`
	// Released is when the pin was removed.
	// +required
	Released metav1.Time `json:"released"`
}

// Summary is a short form of a block. Addresses have only their last part.
type Summary struct {
	// Free is the number of addresses that are not leased, pinned or named.
	// +required
	Free int32 `json:"free"`
	// Leases has each node with its addresses: "worker-1:101-104 worker-2:105".
	// +optional
	Leases string `json:"leases,omitempty"`
	// Pins has each pinned address with its pod: "101=default/test-sts-0".
	// +optional
	Pins string `json:"pins,omitempty"`
}

// IPBlockList is a list of blocks.
//
// +kubebuilder:object:root=true
type IPBlockList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	// Items are the blocks.
	Items []IPBlock `json:"items"`
}

// RoutedAnnotation on a pool is "true" if the pool is for the cluster's routed network, whose pods are reached through
// their nodes. That network uses no other pool, and no LAN uses this one. Automatic pools copy it from their SpiderSubnet.
const RoutedAnnotation = "holdfast.dev/routed"
