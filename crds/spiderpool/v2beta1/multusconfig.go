package v2beta1

import (
	"cmp"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Types of networks (spec.cniType of a SpiderMultusConfig).
const (
	CNITypeMacvlan = "macvlan"  // The settings are in spec.macvlan.
	CNITypeIPvlan  = "ipvlan"   // The settings are in spec.ipvlan.
	CNITypeVlan    = "vlan"     // The settings are in spec.vlan.
	CNITypeSRIOV   = "sriov"    // The settings are in spec.sriov.
	CNITypeOVS     = "ovs"      // The settings are in spec.ovs.
	CNITypeIBSRIOV = "ib-sriov" // The settings are in spec.ibsriov.
	CNITypeIPoIB   = "ipoib"    // The settings are in spec.ipoib.
	CNITypeBridge  = "bridge"   // The settings are in spec.bridge.
	CNITypeCustom  = "custom"   // The settings are in spec.customCNI.
)

const (
	// AnnotationDefinitionName on a SpiderMultusConfig sets the name of the generated
	// NetworkAttachmentDefinition. By default, the two objects have the same name.
	AnnotationDefinitionName = "multus.spidernet.io/cr-name"
	// LabelRendered marks each NetworkAttachmentDefinition that is rendered from a SpiderMultusConfig. The
	// controller replaces a hand-written definition only after it has been given this label.
	LabelRendered = "holdfast.dev/rendered"
)

// SpiderMultusConfig is a network for Multus. The controller renders it into a
// NetworkAttachmentDefinition with the same namespace and name.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=spidermultusconfigs,singular=spidermultusconfig,scope=Namespaced,shortName=smc,categories={spiderpool,holdfast}
// +kubebuilder:printcolumn:name="TYPE",type=string,JSONPath=`.spec.cniType`,description="The main plugin."
// +kubebuilder:printcolumn:name="MASTER",type=string,JSONPath=`.spec.*['master','bridge','name','resourceName']`,description="The nodes' interfaces, bridge or device resource."
// +kubebuilder:printcolumn:name="VLAN",type=integer,JSONPath=`.spec.*['vlanID','vlan']`,description="The VLAN."
// +kubebuilder:printcolumn:name="IPV4POOLS",type=string,JSONPath=`.spec.*.ippools.ipv4`,description="The IPv4 pools of pods that name none."
// +kubebuilder:printcolumn:name="IPV6POOLS",type=string,JSONPath=`.spec.*.ippools.ipv6`,description="The IPv6 pools of pods that name none."
// +kubebuilder:printcolumn:name="AGE",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="BOND",type=string,JSONPath=`.spec.*.bond.name`,priority=10,description="The bond of several masters."
// +kubebuilder:printcolumn:name="MTU",type=integer,JSONPath=`.spec.*.mtu`,priority=10,description="The MTU of the pods' interfaces, or 0 for that of the master."
type SpiderMultusConfig struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec is the network.
	// +optional
	// +kubebuilder:default={cniType: custom}
	Spec MultusConfigSpec `json:"spec,omitempty"`
}

// DefinitionName returns the name of the network's NetworkAttachmentDefinition.
func (c *SpiderMultusConfig) DefinitionName() string {
	return cmp.Or(c.Annotations[AnnotationDefinitionName], c.Name)
}

// MultusConfigSpec has the type of a network, the settings of that type, and
// the other plugins of its chain.
//
// +kubebuilder:validation:XValidation:rule="self.cniType != 'macvlan' || has(self.macvlan)",fieldPath=".macvlan",message="cniType is macvlan, but the block macvlan is missing: add it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType == 'macvlan' || !has(self.macvlan)",fieldPath=".macvlan",message="the block macvlan is for cniType macvlan only: remove it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType != 'ipvlan' || has(self.ipvlan)",fieldPath=".ipvlan",message="cniType is ipvlan, but the block ipvlan is missing: add it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType == 'ipvlan' || !has(self.ipvlan)",fieldPath=".ipvlan",message="the block ipvlan is for cniType ipvlan only: remove it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType != 'vlan' || has(self.vlan)",fieldPath=".vlan",message="cniType is vlan, but the block vlan is missing: add it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType == 'vlan' || !has(self.vlan)",fieldPath=".vlan",message="the block vlan is for cniType vlan only: remove it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType != 'sriov' || has(self.sriov)",fieldPath=".sriov",message="cniType is sriov, but the block sriov is missing: add it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType == 'sriov' || !has(self.sriov)",fieldPath=".sriov",message="the block sriov is for cniType sriov only: remove it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType != 'ovs' || has(self.ovs)",fieldPath=".ovs",message="cniType is ovs, but the block ovs is missing: add it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType == 'ovs' || !has(self.ovs)",fieldPath=".ovs",message="the block ovs is for cniType ovs only: remove it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType != 'ib-sriov' || has(self.ibsriov)",fieldPath=".ibsriov",message="cniType is ib-sriov, but the block ibsriov is missing: add it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType == 'ib-sriov' || !has(self.ibsriov)",fieldPath=".ibsriov",message="the block ibsriov is for cniType ib-sriov only: remove it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType != 'ipoib' || has(self.ipoib)",fieldPath=".ipoib",message="cniType is ipoib, but the block ipoib is missing: add it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType != 'bridge' || has(self.bridge)",fieldPath=".bridge",message="cniType is bridge, but the block bridge is missing: add it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType == 'ipoib' || !has(self.ipoib)",fieldPath=".ipoib",message="the block ipoib is for cniType ipoib only: remove it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType == 'bridge' || !has(self.bridge)",fieldPath=".bridge",message="the block bridge is for cniType bridge only: remove it or correct cniType"
// +kubebuilder:validation:XValidation:rule="self.cniType == 'custom' || !has(self.customCNI) || self.customCNI.size() == 0",fieldPath=".customCNI",message="customCNI is for cniType custom only: remove it or correct cniType"
// +kubebuilder:validation:XValidation:rule="!has(self.customCNI) || self.customCNI.trim().size() == 0 || (self.customCNI.trim().startsWith('{') && self.customCNI.trim().endsWith('}'))",fieldPath=".customCNI",message="customCNI must be a CNI configuration, a JSON object as text"
// +kubebuilder:validation:XValidation:rule="!has(self.macvlan) || !has(self.macvlan.ippools) || !has(self.macvlan.ippools.matchMasterSubnet) || !self.macvlan.ippools.matchMasterSubnet",fieldPath=".macvlan.ippools.matchMasterSubnet",message="only sriov and ib-sriov can match the subnet of the master: remove matchMasterSubnet"
// +kubebuilder:validation:XValidation:rule="!has(self.ipvlan) || !has(self.ipvlan.ippools) || !has(self.ipvlan.ippools.matchMasterSubnet) || !self.ipvlan.ippools.matchMasterSubnet",fieldPath=".ipvlan.ippools.matchMasterSubnet",message="only sriov and ib-sriov can match the subnet of the master: remove matchMasterSubnet"
// +kubebuilder:validation:XValidation:rule="!has(self.vlan) || !has(self.vlan.ippools) || !has(self.vlan.ippools.matchMasterSubnet) || !self.vlan.ippools.matchMasterSubnet",fieldPath=".vlan.ippools.matchMasterSubnet",message="only sriov and ib-sriov can match the subnet of the master: remove matchMasterSubnet"
// +kubebuilder:validation:XValidation:rule="!has(self.ipoib) || !has(self.ipoib.ippools) || !has(self.ipoib.ippools.matchMasterSubnet) || !self.ipoib.ippools.matchMasterSubnet",fieldPath=".ipoib.ippools.matchMasterSubnet",message="only sriov and ib-sriov can match the subnet of the master: remove matchMasterSubnet"
// +kubebuilder:validation:XValidation:rule="!has(self.bridge) || !has(self.bridge.ippools) || !has(self.bridge.ippools.matchMasterSubnet) || !self.bridge.ippools.matchMasterSubnet",fieldPath=".bridge.ippools.matchMasterSubnet",message="only sriov and ib-sriov can match the subnet of the master: remove matchMasterSubnet"
// +kubebuilder:validation:XValidation:rule="!has(self.ovs) || !has(self.ovs.ippools) || !has(self.ovs.ippools.matchMasterSubnet) || !self.ovs.ippools.matchMasterSubnet",fieldPath=".ovs.ippools.matchMasterSubnet",message="only sriov and ib-sriov can match the subnet of the master: remove matchMasterSubnet"
type MultusConfigSpec struct {
	// CNIType is the type of the network. The field of the same name (ibsriov for ib-sriov) is required, and
	// the fields of other types must be absent.
	// +optional
	// +kubebuilder:validation:Enum=macvlan;ipvlan;vlan;sriov;ovs;ib-sriov;ipoib;bridge;custom
	// +kubebuilder:default=custom
	CNIType string `json:"cniType,omitempty"`

	// Macvlan is a network of macvlan interfaces.
	// +optional
	Macvlan *SubInterface `json:"macvlan,omitempty"`
	// IPvlan is a network of ipvlan interfaces.
	// +optional
	IPvlan *SubInterface `json:"ipvlan,omitempty"`
	// Vlan is a network of VLAN interfaces.
	// +optional
	Vlan *VlanNetwork `json:"vlan,omitempty"`
	// SRIOV is a network of SR-IOV virtual functions.
	// +optional
	SRIOV *SRIOVNetwork `json:"sriov,omitempty"`
	// IBSRIOV is a network of InfiniBand SR-IOV virtual functions.
	// +optional
	IBSRIOV *IBSRIOVNetwork `json:"ibsriov,omitempty"`
	// IPoIB is a network of IP over InfiniBand interfaces.
	// +optional
	IPoIB *IPoIBNetwork `json:"ipoib,omitempty"`
	// OVS is a network of Open vSwitch ports.
	// +optional
	OVS *OVSNetwork `json:"ovs,omitempty"`
	// Bridge is a network of ports of a Linux bridge, for virtual machines and pods.
	// +optional
	Bridge *BridgeNetwork `json:"bridge,omitempty"`

	// AllowPersistentIPs makes KubeVirt's ipam-extensions create an IPAMClaim for
	// each virtual machine in the network. It is ignored for the type custom.
	// +optional
	AllowPersistentIPs bool `json:"allowPersistentIPs,omitempty"`

	// EnableCoordinator adds the coordinator plugin after the main plugin. It
	// is ignored for the types bridge and custom.
	// +optional
	// +kubebuilder:default=true
	EnableCoordinator *bool `json:"enableCoordinator,omitempty"`

	// SinglePlugin renders the main plugin alone and not as a list, for drivers
	// that take no list, such as dra-driver-sriov. There is no coordinator then.
	// It is ignored for the type custom.
	// +optional
	SinglePlugin bool `json:"singlePlugin,omitempty"`

	// DisableIPAM leaves the network's interfaces without addresses. It is
	// ignored for the type custom, and if ipam is set.
	// +optional
	// +kubebuilder:default=false
	DisableIPAM bool `json:"disableIPAM,omitempty"`

	// IPAM has the settings of the network's IPAM plugin. It is ignored for the
	// type custom.
	// +optional
	IPAM *NetworkIPAM `json:"ipam,omitempty"`

	// Coordinator has the coordinator's settings for this network. Missing settings are taken from the
	// SpiderCoordinator.
	// +optional
	Coordinator *CoordinatorSpec `json:"coordinator,omitempty"`

	// ChainCNIJSONData has additional plugins behind the first one, each a
	// string with a JSON object, such as {"type":"tuning","mtu":8000}. It is
	// ignored for the type custom: add them to customCNI.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=16384
	// +kubebuilder:validation:items:XValidation:rule="self.trim().startsWith('{') && self.trim().endsWith('}')",message="want the configuration of one CNI plugin, a JSON object as text"
	ChainCNIJSONData []string `json:"chainCNIJsonData,omitempty"`

	// CustomCNI is the complete CNI configuration of a network of type custom,
	// a string with a JSON object.
	// +optional
	// +kubebuilder:validation:MaxLength=65536
	CustomCNI string `json:"customCNI,omitempty"`
}

// NetworkIPAM has the settings of a network's IPAM plugin.
type NetworkIPAM struct {
	// Enabled gives the network's interfaces addresses, whatever disableIPAM
	// says.
	// +optional
	// +kubebuilder:default=true
	Enabled *bool `json:"enabled,omitempty"`
	// SLAAC says whether the interfaces also form IPv6 addresses in the prefixes
	// that routers advertise. If it is not set, only a further interface without
	// an IPv6 pool does. Advertised routes are learned in any case.
	// +optional
	SLAAC *bool `json:"slaac,omitempty"`
	// LogOptions has no effect, because Holdfast's plugins write no log files.
	// +optional
	LogOptions *LogOptions `json:"logOptions,omitempty"`
}

// LogOptions describes the log file of one of Spiderpool's plugins. Holdfast
// stores it, so that Spiderpool's manifests apply.
type LogOptions struct {
	// LogLevel has no effect.
	// +optional
	// +kubebuilder:validation:MaxLength=16
	LogLevel string `json:"logLevel,omitempty"`
	// LogFilePath has no effect.
	// +optional
	// +kubebuilder:validation:MaxLength=4096
	LogFilePath string `json:"logFilePath,omitempty"`
	// LogFileMaxSize has no effect.
	// +optional
	LogFileMaxSize *int32 `json:"logFileMaxSize,omitempty"`
	// LogFileMaxAge has no effect.
	// +optional
	LogFileMaxAge *int32 `json:"logFileMaxAge,omitempty"`
	// LogFileMaxCount has no effect.
	// +optional
	LogFileMaxCount *int32 `json:"logFileMaxCount,omitempty"`
}

// SubInterface is a network of interfaces that share an interface of the node.
//
// +kubebuilder:validation:XValidation:rule="self.master.size() > 0",fieldPath=".master",message="master is empty: name an interface of the nodes, like ens192"
// +kubebuilder:validation:XValidation:rule="self.master.size() < 2 || has(self.bond)",fieldPath=".bond",message="several masters need a bond: say with name and mode how they are bonded. If the nodes have different NICs, give these one alternative name instead"
type SubInterface struct {
	// Master is the interface of the node that the pods' interfaces share, such
	// as ens192. Several interfaces are bonded, and bond is then required.
	// +required
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=15
	Master []string `json:"master"`
	// MTU is the MTU in bytes. 0 means the MTU of master.
	// +optional
	// +kubebuilder:default=0
	// +kubebuilder:validation:Minimum=0
	MTU int32 `json:"mtu,omitempty"`
	// VlanID is the VLAN of the pods on master. 0 means none.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=4094
	VlanID *int32 `json:"vlanID,omitempty"`
	// Bond has the settings of the bond for several masters.
	// +optional
	Bond *Bond `json:"bond,omitempty"`
	// RdmaResourceName is the resource of an RDMA device plugin. Pods of the
	// network must request it themselves.
	// +optional
	RdmaResourceName string `json:"rdmaResourceName,omitempty"`
	// IPPools are the pools for pods that specify none.
	// +optional
	IPPools *NetworkPools `json:"ippools,omitempty"`
}

// BridgeNetwork is a network of ports of a Linux bridge.
type BridgeNetwork struct {
	// Name is the bridge on the nodes, such as br120. A pod does not start on a
	// node where the bridge is missing or has no working uplink, unless local is set.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=15
	Name string `json:"name"`
	// Local allows a bridge without an uplink, which connects only the pods of one node. A missing bridge is
	// then created.
	// +optional
	Local bool `json:"local,omitempty"`
	// VlanID is the VLAN of the ports. The bridge has to filter VLANs, and an uplink has to carry this one. 0
	// means none.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=4094
	VlanID *int32 `json:"vlanID,omitempty"`
	// MTU is the MTU in bytes. 0 means the MTU of the bridge.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MTU int32 `json:"mtu,omitempty"`
	// IPPools are the pools for pods that specify none.
	// +optional
	IPPools *NetworkPools `json:"ippools,omitempty"`
}

// VlanNetwork is a network of VLAN interfaces.
//
// +kubebuilder:validation:XValidation:rule="self.vlanMode != 'auto' || !has(self.vlanID)",fieldPath=".vlanID",message="vlanID is for vlanMode manual: remove it, or set vlanMode to manual"
type VlanNetwork struct {
	SubInterface `json:",inline"`

	// VlanMode is manual for the VLAN in vlanID. With auto, vlanID must be
	// absent and the plugin gets no VLAN: it is for plugins with another source
	// of the VLAN.
	// +optional
	// +kubebuilder:validation:Enum=manual;auto
	// +kubebuilder:default=manual
	VlanMode string `json:"vlanMode,omitempty"`
}

// SRIOVNetwork is a network of SR-IOV virtual functions.
//
// +kubebuilder:validation:XValidation:rule="!has(self.minTxRateMbps) || !has(self.maxTxRateMbps) || self.maxTxRateMbps == 0 || self.minTxRateMbps <= self.maxTxRateMbps",fieldPath=".minTxRateMbps",message="minTxRateMbps is above maxTxRateMbps: lower it"
type SRIOVNetwork struct {
	// ResourceName is the resource of the SR-IOV device plugin that provides
	// the virtual functions.
	// +required
	// +kubebuilder:validation:MinLength=1
	ResourceName string `json:"resourceName"`
	// VlanID is the VLAN of the pods. 0 means none.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=4094
	VlanID *int32 `json:"vlanID,omitempty"`
	// MTU is the MTU in bytes. 0 keeps the present value.
	// +optional
	// +kubebuilder:default=0
	// +kubebuilder:validation:Minimum=0
	MTU int32 `json:"mtu,omitempty"`
	// MinTxRateMbps is the minimum transmit rate in Mbit/s. 0 means none.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MinTxRateMbps int32 `json:"minTxRateMbps,omitempty"`
	// MaxTxRateMbps is the maximum transmit rate in Mbit/s. 0 means none.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MaxTxRateMbps int32 `json:"maxTxRateMbps,omitempty"`
	// RdmaIsolation moves the function's RDMA device into the pod.
	// +optional
	// +kubebuilder:default=false
	RdmaIsolation bool `json:"rdmaIsolation,omitempty"`
	// IPPools are the pools for pods that specify none.
	// +optional
	IPPools *NetworkPools `json:"ippools,omitempty"`
}

// IBSRIOVNetwork is a network of InfiniBand SR-IOV virtual functions.
type IBSRIOVNetwork struct {
	// ResourceName is the resource of the SR-IOV device plugin that provides
	// the virtual functions.
	// +required
	// +kubebuilder:validation:MinLength=1
	ResourceName string `json:"resourceName"`
	// Pkey is the InfiniBand partition key, such as 0x8001.
	// +optional
	Pkey string `json:"pkey,omitempty"`
	// LinkState is the link state of the virtual function.
	// +optional
	// +kubebuilder:validation:Enum=auto;enable;disable
	// +kubebuilder:default=enable
	LinkState string `json:"linkState,omitempty"`
	// RdmaIsolation moves the function's RDMA device into the pod.
	// +optional
	// +kubebuilder:default=true
	RdmaIsolation *bool `json:"rdmaIsolation,omitempty"`
	// EnableIbKubernetes makes ib-kubernetes assign the GUID.
	// +optional
	// +kubebuilder:default=false
	EnableIbKubernetes bool `json:"enableIbKubernetes,omitempty"`
	// IPPools are the pools for pods that specify none.
	// +optional
	IPPools *NetworkPools `json:"ippools,omitempty"`
}

// IPoIBNetwork is a network of IP over InfiniBand interfaces.
type IPoIBNetwork struct {
	// Master is the InfiniBand interface of the node that the pods' interfaces
	// share.
	// +required
	// +kubebuilder:validation:MinLength=1
	Master string `json:"master"`
	// IPPools are the pools for pods that specify none.
	// +optional
	IPPools *NetworkPools `json:"ippools,omitempty"`
}

// OVSNetwork is a network of Open vSwitch ports.
type OVSNetwork struct {
	// Bridge is the node's Open vSwitch bridge.
	// +required
	// +kubebuilder:validation:MinLength=1
	Bridge string `json:"bridge"`
	// Local allows a bridge without an uplink, which connects only the pods of one node.
	// +optional
	Local bool `json:"local,omitempty"`
	// Vlan is the VLAN of the pods.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=4094
	Vlan *int32 `json:"vlan,omitempty"`
	// Trunk has the tagged VLANs of the pods' ports.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	Trunk []VLANRange `json:"trunk,omitempty"`
	// DeviceID is the PCI address of the device of an offloaded port.
	// +optional
	DeviceID string `json:"deviceID,omitempty"`
	// IPPools are the pools for pods that specify none.
	// +optional
	IPPools *NetworkPools `json:"ippools,omitempty"`
}

// VLANRange is one VLAN (id) or a range of them (minID to maxID).
//
// +kubebuilder:validation:XValidation:rule="has(self.id) || has(self.minID)",message="an element of trunk is empty: give it an id, or a minID and a maxID"
// +kubebuilder:validation:XValidation:rule="has(self.minID) == has(self.maxID)",message="minID and maxID go together: set both or none"
// +kubebuilder:validation:XValidation:rule="!has(self.minID) || !has(self.maxID) || self.minID <= self.maxID",fieldPath=".minID",message="minID is above maxID: lower it"
type VLANRange struct {
	// MinID is the first VLAN of a range.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=4094
	MinID *int64 `json:"minID,omitempty"`
	// MaxID is the last VLAN of a range.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=4094
	MaxID *int64 `json:"maxID,omitempty"`
	// ID is a single VLAN.
	// +optional
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=4094
	ID *int64 `json:"id,omitempty"`
}

// Bond has the settings of a bond of several interfaces.
type Bond struct {
	// Name is the name of the bond interface, such as bond0.
	// +required
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=15
	Name string `json:"name"`
	// Mode is the number of a mode of the Linux bonding driver.
	// +required
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=6
	Mode int32 `json:"mode"`
	// Options are additional options of the bonding driver, as in
	// "primary=ens192;miimon=100".
	// +optional
	Options string `json:"options,omitempty"`
}

// NetworkPools are the pools of a network for pods if neither they nor their
// namespace specify any.
type NetworkPools struct {
	// IPv4 has the names of IPv4 pools in order of preference, with or without
	// wildcards (*, ?, [a-z]).
	// +optional
	// +listType=atomic
	IPv4 []string `json:"ipv4,omitempty"`
	// IPv6 has the names of IPv6 pools, in the same format.
	// +optional
	// +listType=atomic
	IPv6 []string `json:"ipv6,omitempty"`
	// MatchMasterSubnet restricts the pools to the subnets in which the
	// interface of the physical function has an address. Only sriov and
	// ib-sriov support it.
	// +optional
	// +kubebuilder:default=false
	MatchMasterSubnet bool `json:"matchMasterSubnet,omitempty"`
}

// SpiderMultusConfigList is a list of networks.
//
// +kubebuilder:object:root=true
type SpiderMultusConfigList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	// Items are the networks.
	Items []SpiderMultusConfig `json:"items"`
}

// SpiderMultusConfigs, pods and namespaces name a group of networks with these annotations. The first
// annotation is for networks that provide RDMA devices.
const (
	AnnotationRDMAGroup    = "cni.spidernet.io/rdma-resource-inject"
	AnnotationNetworkGroup = "cni.spidernet.io/network-resource-inject"
)
