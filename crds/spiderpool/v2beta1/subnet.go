package v2beta1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// SpiderSubnet is a range of addresses that is divided into pools. Pools with the same subnet inherit its
// gateway and routes, and an application that names it gets a pool of its own.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=spidersubnets,singular=spidersubnet,scope=Cluster,shortName=ss,categories={spiderpool,holdfast}
// +kubebuilder:subresource:status
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 63",message="the name has more than 63 characters: choose a shorter one, because pools have it in a label"
// +kubebuilder:printcolumn:name="VERSION",type=string,JSONPath=`.spec.ipVersion`,description="The IP version, 4 or 6."
// +kubebuilder:printcolumn:name="SUBNET",type=string,JSONPath=`.spec.subnet`,description="The network of the addresses."
// +kubebuilder:printcolumn:name="ALLOCATED-IP-COUNT",type=integer,JSONPath=`.status.allocatedIPCount`,description="Number of addresses that pools have."
// +kubebuilder:printcolumn:name="TOTAL-IP-COUNT",type=integer,JSONPath=`.status.totalIPCount`,description="Number of addresses in the subnet."
// +kubebuilder:printcolumn:name="GATEWAY",type=string,JSONPath=`.spec.gateway`,priority=10,description="The gateway."
// +kubebuilder:printcolumn:name="IPS",type=string,JSONPath=`.spec.ips`,description="The addresses, before any are excluded."
type SpiderSubnet struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec has the addresses, and the limits for applications.
	// +required
	Spec SubnetSpec `json:"spec"`
	// Status shows how the addresses are divided. It is computed from the
	// pools, and Holdfast never reads it.
	// +optional
	Status SubnetStatus `json:"status,omitempty"`
}

// SubnetSpec has the addresses of a SpiderSubnet, and the limits for applications.
//
// +kubebuilder:validation:XValidation:rule="!has(self.ipVersion) || !isCIDR(self.subnet) || self.ipVersion == cidr(self.subnet).ip().family()",fieldPath=".ipVersion",message="ipVersion does not match subnet: leave ipVersion out, it follows from subnet"
// +kubebuilder:validation:XValidation:rule="!has(self.ips) || !isCIDR(self.subnet) || !self.ips.exists(r, (isIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) && !cidr(self.subnet).containsIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) || isIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r)) && !cidr(self.subnet).containsIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r))))",fieldPath=".ips",message="an item of ips is not in subnet: every address must lie in subnet",messageExpression="self.ips.filter(r, (isIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) && !cidr(self.subnet).containsIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) || isIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r)) && !cidr(self.subnet).containsIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r))))[0] + ' is not in subnet ' + self.subnet + ': every address of ips must lie in subnet'"
// +kubebuilder:validation:XValidation:rule="!has(self.excludeIPs) || !isCIDR(self.subnet) || !self.excludeIPs.exists(r, (isIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) && !cidr(self.subnet).containsIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) || isIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r)) && !cidr(self.subnet).containsIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r))))",fieldPath=".excludeIPs",message="an item of excludeIPs is not in subnet: every address must lie in subnet",messageExpression="self.excludeIPs.filter(r, (isIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) && !cidr(self.subnet).containsIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) || isIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r)) && !cidr(self.subnet).containsIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r))))[0] + ' is not in subnet ' + self.subnet + ': every address of excludeIPs must lie in subnet'"
// +kubebuilder:validation:XValidation:rule="!has(self.gateway) || self.gateway.size() == 0 || !isCIDR(self.subnet) || (isIP(self.gateway) && (cidr(self.subnet).containsIP(self.gateway) || self.subnet.contains(':') && cidr('fe80::/10').containsIP(self.gateway)))",fieldPath=".gateway",message="gateway must be an address in subnet, like 10.6.0.1 for the subnet 10.6.0.0/16, or for IPv6 a link-local one, like fe80::1"
// +kubebuilder:validation:XValidation:rule="!has(self.gateway) || !isIP(self.gateway) || self.gateway.contains(':') || !has(self.ips) || [[self.gateway.split('.')].map(o, int(o[0]) * 16777216 + int(o[1]) * 65536 + int(o[2]) * 256 + int(o[3]))[0]].all(g, !self.ips.exists(r, (isIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) && isIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r)) && [(r.contains('-') ? r.substring(0, r.indexOf('-')) : r).split('.')].map(o, int(o[0]) * 16777216 + int(o[1]) * 65536 + int(o[2]) * 256 + int(o[3]))[0] <= g && g <= [(r.contains('-') ? r.substring(r.indexOf('-') + 1) : r).split('.')].map(o, int(o[0]) * 16777216 + int(o[1]) * 65536 + int(o[2]) * 256 + int(o[3]))[0])) || (has(self.excludeIPs) && self.excludeIPs.exists(r, (isIP((r.contains('-') ? r.substring(0, r.indexOf('-')) : r)) && isIP((r.contains('-') ? r.substring(r.indexOf('-') + 1) : r)) && [(r.contains('-') ? r.substring(0, r.indexOf('-')) : r).split('.')].map(o, int(o[0]) * 16777216 + int(o[1]) * 65536 + int(o[2]) * 256 + int(o[3]))[0] <= g && g <= [(r.contains('-') ? r.substring(r.indexOf('-') + 1) : r).split('.')].map(o, int(o[0]) * 16777216 + int(o[1]) * 65536 + int(o[2]) * 256 + int(o[3]))[0]))))",fieldPath=".gateway",message="gateway is among ips, so that a pod could get the router's address: take it out of ips or put it into excludeIPs"
// +kubebuilder:validation:XValidation:rule="!has(self.routes) || !isCIDR(self.subnet) || self.routes.all(r, isCIDR(r.dst) && cidr(r.dst).ip().family() == cidr(self.subnet).ip().family())",fieldPath=".routes",message="the dst of each route must be a network of the IP version of subnet, like 10.7.0.0/16"
// +kubebuilder:validation:XValidation:rule="!has(self.routes) || self.routes.all(r, !has(r.gw) || r.gw.size() == 0 || !isCIDR(r.dst) || cidr(r.dst).prefixLength() > 0 || (!has(self.gateway) || self.gateway.size() == 0) && isIP(r.gw) && cidr('fe80::/10').containsIP(r.gw))",fieldPath=".routes",message="the default route is not written as a route: set gateway"
// +kubebuilder:validation:XValidation:rule="!has(self.routes) || !isCIDR(self.subnet) || self.routes.all(r, !has(r.gw) || r.gw.size() == 0 || (isIP(r.gw) && (cidr(self.subnet).containsIP(r.gw) || self.subnet.contains(':') && cidr('fe80::/10').containsIP(r.gw))))",fieldPath=".routes",message="the gw of each route must be an address in subnet, or for IPv6 a link-local one"
// +kubebuilder:validation:XValidation:rule="!has(self.routes) || self.routes.all(r, self.routes.exists_one(q, q.dst == r.dst))",fieldPath=".routes",message="two routes have the same dst: keep one"
// +kubebuilder:validation:XValidation:rule="!has(self.namespaceAffinity) || !has(self.namespaceAffinity.matchExpressions) || self.namespaceAffinity.matchExpressions.all(e, e.operator in ['In', 'NotIn'] ? has(e.values) && e.values.size() > 0 : e.operator in ['Exists', 'DoesNotExist'] && (!has(e.values) || e.values.size() == 0))",fieldPath=".namespaceAffinity.matchExpressions",message="the operator of each of matchExpressions must be In or NotIn with values, or Exists or DoesNotExist without"
type SubnetSpec struct {
	// IPVersion is the IP version, 4 or 6. It is set from subnet if it is
	// missing.
	// +optional
	// +kubebuilder:validation:Enum=4;6
	IPVersion *int64 `json:"ipVersion,omitempty"`

	// Subnet is the network of the addresses, such as 10.6.0.0/16 or
	// fd00:6::/112. A pool with the same subnet belongs to this SpiderSubnet. If
	// the network grows, change it.
	// +required
	// +kubebuilder:validation:MaxLength=43
	// +kubebuilder:validation:XValidation:rule="isCIDR(self)",message="want a network like 10.6.0.0/16 or fd00:6::/112"
	// +kubebuilder:validation:XValidation:rule="!isCIDR(self) || string(cidr(self).masked()) == self",message="write the subnet with its first address and in the usual form, like 10.6.0.0/16 and not 10.6.0.1/16, fd00:6::/112 and not FD00:6:0::/112"
	// +kubebuilder:validation:XValidation:rule="self == oldSelf || !isCIDR(self) || !isCIDR(oldSelf) || cidr(self).containsIP(cidr(oldSelf).ip()) || cidr(oldSelf).containsIP(cidr(self).ip())",message="subnet cannot be changed: create another SpiderSubnet for another network"
	Subnet string `json:"subnet"`

	// IPs are the addresses that pools may have: single addresses
	// (10.6.168.101) and inclusive ranges (10.6.168.101-10.6.168.110), all in
	// subnet. Without any, the SpiderSubnet is empty.
	// +optional
	// +listType=atomic
	IPs Ranges `json:"ips,omitempty"`

	// ExcludeIPs are addresses in ips that no pool gets, in the same format.
	// +optional
	// +listType=atomic
	ExcludeIPs Ranges `json:"excludeIPs,omitempty"`

	// Gateway is the address of the network's router. A pool without a gateway
	// inherits it.
	// +optional
	// +kubebuilder:validation:MaxLength=39
	Gateway string `json:"gateway,omitempty"`

	// Routes are additional routes of the pods' interfaces. A pool without the
	// field routes inherits them.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	Routes []Route `json:"routes,omitempty"`

	// NamespaceName lists the namespaces whose applications get automatic
	// pools. By default all do.
	// +optional
	// +listType=atomic
	NamespaceName []string `json:"namespaceName,omitempty"`

	// NamespaceAffinity selects the namespaces whose applications get automatic
	// pools, by their labels. It is ignored if namespaceName is set.
	// +optional
	NamespaceAffinity *metav1.LabelSelector `json:"namespaceAffinity,omitempty"`

	// MaxIPsPerApplication limits the addresses in the automatic pools of one
	// application. By default there is no limit.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MaxIPsPerApplication *int64 `json:"maxIPsPerApplication,omitempty"`

	// MaxIPsPerNamespace limits the addresses in all automatic pools of one
	// namespace. By default there is no limit.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MaxIPsPerNamespace *int64 `json:"maxIPsPerNamespace,omitempty"`
}

// AsPool returns the spec of a pool that has all addresses of the SpiderSubnet, with its gateway, routes and
// namespaces. The methods of that spec parse the addresses.
func (s *SubnetSpec) AsPool() *IPPoolSpec {
	return &IPPoolSpec{
		IPVersion: s.IPVersion, Subnet: s.Subnet, IPs: s.IPs, ExcludeIPs: s.ExcludeIPs, Gateway: s.Gateway, Routes: s.Routes,
		NamespaceName: s.NamespaceName, NamespaceAffinity: s.NamespaceAffinity,
	}
}

// SubnetStatus shows how the addresses of a SpiderSubnet are divided.
type SubnetStatus struct {
	// ControlledIPPools has the addresses of each pool, and the application of
	// an automatic pool, as a string with a JSON object:
	// {"POOL":{"ips":["10.6.168.101-10.6.168.103"],"application":"apps_v1_Deployment_shop_web"}}.
	// It is absent if the SpiderSubnet has no pool.
	// +optional
	ControlledIPPools *string `json:"controlledIPPools,omitempty"`

	// TotalIPCount is the number of addresses in ips that are not in excludeIPs,
	// not counting network and broadcast addresses. Its maximum is
	// 9223372036854775807.
	// +optional
	// +kubebuilder:validation:Minimum=0
	TotalIPCount *int64 `json:"totalIPCount,omitempty"`

	// AllocatedIPCount is the number of addresses that pools have, whether or
	// not pods use them.
	// +optional
	// +kubebuilder:validation:Minimum=0
	AllocatedIPCount *int64 `json:"allocatedIPCount,omitempty"`

	// Conditions are Usable (false if the spec is invalid) and Conflicting (the
	// SpiderSubnet conflicts with another one, or with a pool).
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// SpiderSubnetList is a list of SpiderSubnets.
//
// +kubebuilder:object:root=true
type SpiderSubnetList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	// Items are the SpiderSubnets.
	Items []SpiderSubnet `json:"items"`
}
