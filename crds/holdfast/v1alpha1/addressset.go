package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// AddressSet has addresses that nodes need to enforce NetworkPolicies. The set
// "nodes" has the nodes' own addresses, "isolated.NAMESPACE" those of a
// namespace's pods that are isolated for ingress, and every other set those of
// the pods that a selector matches. Only controllers write it.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=addresssets,singular=addressset,scope=Cluster
// +kubebuilder:printcolumn:name="NAMESPACES",type=string,JSONPath=`.spec.selector.namespaces`,description="The selector of namespaces."
// +kubebuilder:printcolumn:name="PODS",type=string,JSONPath=`.spec.selector.pods`,description="The selector of pods."
// +kubebuilder:printcolumn:name="PORT",type=string,JSONPath=`.spec.selector.port`,description="The named port."
// +kubebuilder:printcolumn:name="AGE",type=date,JSONPath=`.metadata.creationTimestamp`
type AddressSet struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec has the addresses.
	// +required
	Spec AddressSetSpec `json:"spec"`
}

// AddressSetSpec is the content of an AddressSet.
type AddressSetSpec struct {
	// Selector says which pods the set has. The sets of nodes and of isolated pods have none.
	// +optional
	Selector *PodSelector `json:"selector,omitempty"`
	// Groups has the addresses. No address is in two groups.
	// +optional
	// +listType=atomic
	Groups []AddressGroup `json:"groups,omitempty"`
}

// PodSelector selects pods of the whole cluster.
type PodSelector struct {
	// Namespaces is a label selector, as kubectl takes it. An empty one matches all namespaces.
	// +optional
	Namespaces string `json:"namespaces,omitempty"`
	// Pods is a label selector. An empty one matches all pods.
	// +optional
	Pods string `json:"pods,omitempty"`
	// Port limits the set to the pods with this named port, such as http/TCP.
	// +optional
	Port string `json:"port,omitempty"`
}

// AddressGroup has those addresses of a set that are treated alike.
type AddressGroup struct {
	// Port is the number that the selector's named port has at these addresses.
	// +optional
	Port int32 `json:"port,omitempty"`
	// Policies has the IDs of the NetworkPolicies that admit connections to these isolated addresses.
	// +optional
	// +listType=atomic
	Policies []string `json:"policies,omitempty"`
	// Addresses are single addresses (10.6.168.101) and inclusive ranges (10.6.168.101-10.6.168.104).
	// +required
	// +listType=atomic
	Addresses []string `json:"addresses"`
}

// AddressSetList is a list of AddressSets.
//
// +kubebuilder:object:root=true
type AddressSetList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	// Items are the sets.
	Items []AddressSet `json:"items"`
}
