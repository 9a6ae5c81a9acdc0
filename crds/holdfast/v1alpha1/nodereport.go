package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// NodeReport tells the controller which addresses a node and its pods have, and
// which of them NetworkPolicies isolate. It has the name of its Node, and exists
// while a policy isolates any pod on a LAN. Only that node's agent writes it.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:path=nodereports,singular=nodereport,scope=Cluster
type NodeReport struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec has the addresses.
	// +required
	Spec NodeReportSpec `json:"spec"`
}

// NodeReportSpec is the content of a NodeReport.
type NodeReportSpec struct {
	// NodeUID is the UID of the Node.
	// +required
	NodeUID string `json:"nodeUID"`
	// Addresses are the node's own addresses.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=256
	Addresses []string `json:"addresses,omitempty"`
	// Pods has an item for each address that a pod of the node has from Holdfast.
	// +optional
	// +listType=atomic
	Pods []PodAddress `json:"pods,omitempty"`
}

// PodAddress is one address of a running pod.
type PodAddress struct {
	// Address is the address. It counts only while the node has its lease.
	// +required
	Address string `json:"address"`
	// Namespace is the pod's namespace.
	// +required
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	Namespace string `json:"namespace"`
	// PodUID is the UID by which the container runtime knows the pod.
	// +required
	PodUID string `json:"podUID"`
	// Ingress is set if the node isolates the address for ingress.
	// +optional
	Ingress bool `json:"ingress,omitempty"`
	// Egress is set if the node isolates the address for egress.
	// +optional
	Egress bool `json:"egress,omitempty"`
	// Policies has the IDs of the NetworkPolicies that admit connections to the address.
	// +optional
	// +listType=atomic
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=16
	Policies []string `json:"policies,omitempty"`
}

// NodeReportList is a list of NodeReports.
//
// +kubebuilder:object:root=true
type NodeReportList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	// Items are the reports.
	Items []NodeReport `json:"items"`
}
