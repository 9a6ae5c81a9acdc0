package v2beta1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// SpiderCoordinator has the settings of the coordinator plugin, which connects
// pods on underlay networks with their node, the cluster's services and their
// other networks. The object named default applies, or else the first by name.
// The settings of a SpiderMultusConfig take precedence for its network.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=spidercoordinators,singular=spidercoordinator,scope=Cluster,shortName=scc,categories={spiderpool,holdfast}
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="PHASE",type=string,JSONPath=`.status.phase`,description="Synced, or NotReady while the networks are unknown."
// +kubebuilder:printcolumn:name="PODS",type=string,JSONPath=`.status.overlayPodCIDR`,description="The networks of the cluster's pods."
// +kubebuilder:printcolumn:name="SERVICES",type=string,JSONPath=`.status.serviceCIDR`,description="The networks of the cluster's services."
// +kubebuilder:printcolumn:name="REASON",type=string,JSONPath=`.status.reason`,description="Why the phase is NotReady."
type SpiderCoordinator struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec has the settings.
	// +required
	// +kubebuilder:validation:XValidation:rule="has(self.podCIDRType)",fieldPath=".podCIDRType",message="podCIDRType is missing: set it to auto, cluster, calico, cilium or none"
	Spec CoordinatorSpec `json:"spec"`
	// Status has the detected networks of the cluster.
	// +optional
	Status CoordinatorStatus `json:"status,omitempty"`
}

// CoordinatorSpec has the settings of the coordinator plugin for the cluster or
// for one network.
//
// +kubebuilder:validation:XValidation:rule="!has(self.podMACPrefix) || self.podMACPrefix.size() == 0 || self.podMACPrefix.matches('^[0-9a-fA-F][02468aceACE]:[0-9a-fA-F]{2}$')",fieldPath=".podMACPrefix",message="podMACPrefix must be two bytes in hexadecimal, the first of them even, like 0a:1b"
// +kubebuilder:validation:XValidation:rule="!has(self.vethLinkAddress) || self.vethLinkAddress.size() == 0 || isIP(self.vethLinkAddress)",fieldPath=".vethLinkAddress",message="vethLinkAddress must be an IP address without prefix length, like 169.254.100.1"
// +kubebuilder:validation:XValidation:rule="!has(self.podDefaultRouteNIC) || self.podDefaultRouteNIC.matches('^[^/[:space:]]*$')",fieldPath=".podDefaultRouteNIC",message="podDefaultRouteNIC must be the name of an interface in the pod, like eth0"
// +kubebuilder:validation:XValidation:rule="!has(self.hostRuleTable) || self.hostRuleTable < 253 || self.hostRuleTable > 255",fieldPath=".hostRuleTable",message="routing tables 253 to 255 are the system's: use one that nothing else on the nodes uses, like 500"
type CoordinatorSpec struct {
	// Mode is how pods reach their node: underlay uses an additional veth pair,
	// overlay uses the interface of the cluster's network, auto chooses one of
	// the two by the pod's first interface, and disabled turns the coordinator
	// off. A SpiderMultusConfig always has its own mode.
	// +optional
	// +kubebuilder:validation:Enum=auto;underlay;overlay;disabled
	// +kubebuilder:default=auto
	Mode string `json:"mode,omitempty"`

	// PodCIDRType is the source of the cluster's pod networks: calico, cilium,
	// cluster (the settings of kubeadm or kube-controller-manager), auto (the
	// first that exists), or none. Only the value in the SpiderCoordinator is
	// used.
	// +optional
	// +kubebuilder:validation:Enum=auto;cluster;calico;cilium;none
	PodCIDRType string `json:"podCIDRType,omitempty"`

	// HijackCIDR has additional addresses and networks that pods reach through
	// their node, such as 169.254.0.0/16.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=1024
	// +kubebuilder:validation:items:MaxLength=43
	// +kubebuilder:validation:items:XValidation:rule="isIP(self) || isCIDR(self)",message="want an address or a network, like 169.254.0.0/16"
	HijackCIDR []string `json:"hijackCIDR,omitempty"`

	// PolicyRoutes are added to the routing table of the interface.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	PolicyRoutes []PolicyRoute `json:"policyRoutes,omitempty"`

	// PodMACPrefix is the first two bytes of the interfaces' MAC
	// addresses, such as 0a:1b. The other four are the last four of the IP
	// address. The first byte must be even (unicast). If it is empty, MAC
	// addresses are not changed. Nor is one that a pod names.
	// +optional
	// +kubebuilder:validation:MaxLength=5
	PodMACPrefix string `json:"podMACPrefix,omitempty"`

	// TunePodRoutes gives each additional interface of a pod its own routing
	// table, so that replies leave through the interface on which the request
	// arrived. A SpiderMultusConfig always has its own value.
	// +optional
	// +kubebuilder:default=true
	TunePodRoutes *bool `json:"tunePodRoutes,omitempty"`

	// PodDefaultRouteNIC is the interface with the default route of a pod with
	// several interfaces, such as eth0. If it is empty, that is the first
	// interface.
	// +optional
	// +kubebuilder:validation:MaxLength=15
	PodDefaultRouteNIC string `json:"podDefaultRouteNIC,omitempty"`

	// HostRuleTable is the number of the node's routing table for the routes to
	// pods, other than 253 to 255, which the system uses. Only the value in the
	// SpiderCoordinator is used.
	// +optional
	// +kubebuilder:default=500
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=4294967295
	HostRuleTable *int64 `json:"hostRuleTable,omitempty"`

	// PodRPFilter is the value of the sysctl rp_filter in the pod: 0, 1 or 2. A
	// negative number keeps the present value.
	// +optional
	// +kubebuilder:default=0
	// +kubebuilder:validation:Maximum=2
	PodRPFilter *int64 `json:"podRPFilter,omitempty"`

	// TxQueueLen is the length of the interface's transmit queue in packets. 0
	// keeps the present value.
	// +optional
	// +kubebuilder:default=0
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=2147483647
	TxQueueLen *int64 `json:"txQueueLen,omitempty"`

	// VethLinkAddress is an IP address for the pod's end of the veth pair to
	// its node. By default it is 169.254.100.1, to which service meshes redirect packets.
	// +optional
	// +kubebuilder:validation:MaxLength=39
	VethLinkAddress string `json:"vethLinkAddress,omitempty"`

	// VethMTU is the MTU of the veth pair in bytes, by default 1500.
	// +optional
	// +kubebuilder:validation:Minimum=68
	// +kubebuilder:validation:Maximum=65535
	VethMTU *int64 `json:"vethMTU,omitempty"`

	// LogOptions has no effect, because Holdfast's plugins write no log files.
	// +optional
	LogOptions *LogOptions `json:"logOptions,omitempty"`
}

// PolicyRoute is a route in the routing table of one interface.
//
// +kubebuilder:validation:XValidation:rule="isIP(self.dst) || isCIDR(self.dst)",fieldPath=".dst",message="dst must be an address or a network, like 10.7.0.0/16"
// +kubebuilder:validation:XValidation:rule="isIP(self.gw)",fieldPath=".gw",message="gw must be an address, like 10.6.0.2"
// +kubebuilder:validation:XValidation:rule="!isIP(self.gw) || (isIP(self.dst) ? ip(self.dst).family() == ip(self.gw).family() : !isCIDR(self.dst) || cidr(self.dst).ip().family() == ip(self.gw).family())",fieldPath=".gw",message="dst and gw must both be IPv4 or both be IPv6"
type PolicyRoute struct {
	// Dst is the destination, an address or a network.
	// +required
	// +kubebuilder:validation:MaxLength=43
	Dst string `json:"dst"`
	// Gw is the address of the router, of the same IP version. An IPv6 router may be link-local.
	// +required
	// +kubebuilder:validation:MaxLength=39
	Gw string `json:"gw"`
}

// Phases of a SpiderCoordinator.
const (
	// CoordinatorSynced means that the pod and service CIDRs in the SpiderCoordinator's status are current.
	CoordinatorSynced = "Synced"
	// CoordinatorNotReady means that the cluster's pod and service CIDRs are unknown. The SpiderCoordinator's
	// status gives the reason.
	CoordinatorNotReady = "NotReady"
)

// CoordinatorStatus has the detected networks of the cluster.
type CoordinatorStatus struct {
	// Phase is Synced, or NotReady with a reason.
	// +required
	Phase string `json:"phase"`
	// Reason says why the phase is NotReady.
	// +optional
	Reason string `json:"reason,omitempty"`
	// OverlayPodCIDR are the networks of the cluster's pods.
	// +optional
	// +listType=atomic
	OverlayPodCIDR []string `json:"overlayPodCIDR,omitempty"`
	// ServiceCIDR are the networks of the cluster's services.
	// +optional
	// +listType=atomic
	ServiceCIDR []string `json:"serviceCIDR,omitempty"`
}

// SpiderCoordinatorList is a list of SpiderCoordinators.
//
// +kubebuilder:object:root=true
type SpiderCoordinatorList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	// Items are the objects.
	Items []SpiderCoordinator `json:"items"`
}
