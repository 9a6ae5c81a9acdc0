package v2beta1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// FieldEndpointNode is the field selector key that selects SpiderEndpoints by the node of their pod.
const FieldEndpointNode = "status.current.node"

// SpiderEndpoint has the addresses of the pod with the same namespace and name. The endpoint of a
// StatefulSet's pod remains when the pod is deleted, and records the addresses that the next pod of that name
// gets. Agents and controllers write it, and an administrator may create it with spec.requested.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=spiderendpoints,singular=spiderendpoint,scope=Namespaced,shortName=se,categories={spiderpool,holdfast}
// +kubebuilder:selectablefield:JSONPath=`.status.current.node`
// +kubebuilder:printcolumn:name="INTERFACE",type=string,JSONPath=`.status.current.ips[0].interface`,description="The first interface."
// +kubebuilder:printcolumn:name="IPV4POOL",type=string,JSONPath=`.status.current.ips[0].ipv4Pool`,description="The pool of its IPv4 address."
// +kubebuilder:printcolumn:name="IPV4",type=string,JSONPath=`.status.current.ips[0].ipv4`,description="Its IPv4 address."
// +kubebuilder:printcolumn:name="IPV6POOL",type=string,JSONPath=`.status.current.ips[0].ipv6Pool`,description="The pool of its IPv6 address."
// +kubebuilder:printcolumn:name="IPV6",type=string,JSONPath=`.status.current.ips[0].ipv6`,description="Its IPv6 address."
// +kubebuilder:printcolumn:name="NODE",type=string,JSONPath=`.status.current.node`,description="The node of the pod."
// +kubebuilder:printcolumn:name="OWNER",type=string,priority=1,JSONPath=`.status.ownerControllerName`,description="The owner of the pod."
// +kubebuilder:printcolumn:name="RETAINED",type=date,priority=1,JSONPath=`.metadata.annotations.holdfast\.dev/retained-since`,description="For how long the addresses have been kept for a pod that the StatefulSet does not want."
// +kubebuilder:printcolumn:name="OTHER-INTERFACES",type=string,JSONPath=`.status.current.ips[1]['summaryInterfaces','interface']`,description="The interfaces after the first."
// +kubebuilder:printcolumn:name="OTHER-ADDRESSES",type=string,JSONPath=`.status.current.ips[1]['summaryAddresses','ipv4','ipv6']`,description="Their addresses, in the same order."
type SpiderEndpoint struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec has addresses for a pod that has not run in this cluster yet. It is ignored once there is a status.
	// +optional
	Spec *EndpointSpec `json:"spec,omitempty"`

	// Status has the pod, its addresses and its owner. It is not a subresource.
	// +optional
	Status EndpointStatus `json:"status,omitempty"`
}

// EndpointSpec has the addresses that an endpoint without a status keeps for its first pod, if they are free.
type EndpointSpec struct {
	// Requested has the addresses that an administrator asks for, as `kubectl holdfast export` prints them.
	// +optional
	Requested *EndpointAddresses `json:"requested,omitempty"`
	// Backup is Holdfast's copy of the status, for backup tools that drop the status. It overrides requested.
	// +optional
	Backup *EndpointAddresses `json:"backup,omitempty"`
}

// EndpointAddresses has the addresses of a pod's name or of a virtual machine.
type EndpointAddresses struct {
	// OwnerKind is VirtualMachineInstance if the endpoint has the name of a virtual machine. Otherwise it is
	// the kind of the pod's owner, such as StatefulSet.
	// +required
	OwnerKind string `json:"ownerKind"`
	// IPs has one element for each interface.
	// +required
	// +listType=atomic
	IPs []EndpointInterface `json:"ips"`
}

// EndpointStatus has the addresses of a pod and its top-level owner.
type EndpointStatus struct {
	// Current is the latest pod of this name, with its addresses.
	// +required
	Current EndpointPod `json:"current"`
	// OwnerControllerType is the kind of the pod's top-level owner, such as
	// StatefulSet or Deployment, or Pod for a pod without owner.
	// +required
	OwnerControllerType string `json:"ownerControllerType"`
	// OwnerControllerName is the name of the pod's top-level owner, or of the
	// pod.
	// +required
	OwnerControllerName string `json:"ownerControllerName"`
}

// EndpointPod has the addresses of one pod.
type EndpointPod struct {
	// UID is the pod's UID.
	// +required
	UID string `json:"uid"`
	// Node is the name of the pod's node.
	// +required
	Node string `json:"node"`
	// IPs has one element for each interface.
	// +required
	// +listType=atomic
	IPs []EndpointInterface `json:"ips"`
}

// EndpointInterface has the addresses of one interface.
type EndpointInterface struct {
	// Interface is the interface's name in the pod, such as eth0.
	// +required
	Interface string `json:"interface"`
	// IPv4 is the IPv4 address with its subnet's prefix length, such as
	// 10.6.168.101/16.
	// +optional
	// +kubebuilder:validation:Format=cidr
	IPv4 string `json:"ipv4,omitempty"`
	// IPv6 is the IPv6 address with its subnet's prefix length.
	// +optional
	// +kubebuilder:validation:Format=cidr
	IPv6 string `json:"ipv6,omitempty"`
	// IPv4Pool is the name of the pool of the IPv4 address.
	// +optional
	IPv4Pool string `json:"ipv4Pool,omitempty"`
	// IPv6Pool is the name of the pool of the IPv6 address.
	// +optional
	IPv6Pool string `json:"ipv6Pool,omitempty"`
	// Network is the CNI configuration that assigned the addresses, for a pod that keeps them.
	// +optional
	Network string `json:"network,omitempty"`
	// Link is the master interface or the bridge of the network, with its VLAN ID.
	// +optional
	Link string `json:"link,omitempty"`
	// IPv4PodOrder orders this name's pods after a restore of etcd.
	// +optional
	IPv4PodOrder string `json:"ipv4PodOrder,omitempty"`
	// IPv6PodOrder is the same for IPv6.
	// +optional
	IPv6PodOrder string `json:"ipv6PodOrder,omitempty"`
	// Vlan is the VLAN ID of the interface, or 0.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=4094
	// +kubebuilder:default=0
	Vlan int64 `json:"vlan"`
	// IPv4Gateway is the gateway of the IPv4 pool.
	// +optional
	// +kubebuilder:validation:Format=ipv4
	IPv4Gateway string `json:"ipv4Gateway,omitempty"`
	// IPv6Gateway is the gateway of the IPv6 pool.
	// +optional
	// +kubebuilder:validation:Format=ipv6
	IPv6Gateway string `json:"ipv6Gateway,omitempty"`
	// CleanGateway is true if the interface has no default route although the
	// pool has a gateway.
	// +optional
	CleanGateway *bool `json:"cleanGateway,omitempty"`
	// Routes are the routes of the interface without the default route.
	// +optional
	// +listType=atomic
	Routes []Route `json:"routes,omitempty"`
	// Mac is the MAC address that was assigned to the interface.
	// +optional
	Mac string `json:"mac,omitempty"`
	// SummaryInterfaces lists this interface and all later ones, for kubectl
	// get. Only the second has it, if they have several addresses
	// together. Holdfast never reads it.
	// +optional
	SummaryInterfaces string `json:"summaryInterfaces,omitempty"`
	// SummaryAddresses lists the addresses of summaryInterfaces, in
	// order. A plus joins those of one interface.
	// +optional
	SummaryAddresses string `json:"summaryAddresses,omitempty"`
}

// SpiderEndpointList is a list of endpoints.
//
// +kubebuilder:object:root=true
type SpiderEndpointList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	// Items are the endpoints.
	Items []SpiderEndpoint `json:"items"`
}
