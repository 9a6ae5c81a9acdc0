// Package ipamclaim defines the kind IPAMClaim of the multi-network specification 1.3, section 8: an object
// that owns the addresses of one interface for as long as it exists. A pod names it in its networks
// annotation.
//
// The agent of the pod's node reads the IPAMClaim when the pod is bound, requests the addresses in its status
// as static addresses, and writes the status after the ADD (internal/feature/machines/onnode/ipamclaims.go). A virtual machine's
// pins keep these addresses from other pods. Before the virtual machine exists and after it is gone, the
// controller pins them to the IPAMClaim instead ([PinHolder]; internal/feature/machines/ipamclaims/ipamclaims.go).
package ipamclaim

import (
	"encoding/json"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// CRDName is the name of the CustomResourceDefinition. It comes from the project
// k8snetworkplumbingwg/ipamclaims. Neither Holdfast nor KubeVirt's ipam-extensions install it.
const CRDName = "ipamclaims.k8s.cni.cncf.io"

// GroupVersion returns the API group and version of IPAMClaim.
func GroupVersion() schema.GroupVersion {
	return schema.GroupVersion{Group: "k8s.cni.cncf.io", Version: "v1alpha1"}
}

// AddToScheme registers IPAMClaim and IPAMClaimList in a scheme.
func AddToScheme(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion(), &IPAMClaim{}, &IPAMClaimList{})
	metav1.AddToGroupVersion(s, GroupVersion())
	return nil
}

// IPAMClaim owns the addresses of one interface in one network.
type IPAMClaim struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              Spec   `json:"spec"`
	Status            Status `json:"status,omitzero"`
}

// Spec names the network and the pod's interface that an IPAMClaim is for. Network is the name in the
// network's CNI configuration. KubeVirt leaves Interface empty.
type Spec struct {
	Network   string `json:"network"`
	Interface string `json:"interface"`
}

// Status lists the addresses, with their prefix lengths, and the pod that received them last.
type Status struct {
	IPs        []string           `json:"ips"`
	OwnerPod   OwnerPod           `json:"ownerPod,omitzero"`
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// UnmarshalJSON drops conditions that cannot be decoded. The schema accepts times that Go refuses, and one such
// IPAMClaim would fail the list of all namespaces.
func (s *Status) UnmarshalJSON(text []byte) error {
	var stored struct {
		IPs        []string
		OwnerPod   OwnerPod
		Conditions json.RawMessage
	}
	err := json.Unmarshal(text, &stored)
	*s = Status{IPs: stored.IPs, OwnerPod: stored.OwnerPod}
	if bounded.JSON(stored.Conditions, &s.Conditions) != nil {
		s.Conditions = nil
	}
	return err
}

// OwnerPod names a pod in the IPAMClaim's namespace.
type OwnerPod struct {
	Name string `json:"name"`
}

// IPAMClaimList is a list of IPAMClaims.
type IPAMClaimList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata"`
	Items           []IPAMClaim `json:"items"`
}

// Slim drops what the controller does not read. A slim IPAMClaim must not be written back.
func (c *IPAMClaim) Slim() {
	const mostFinalizers = 16 // The first ones stay, because a patch names a finalizer by its position.
	finalizers, addrs := c.Finalizers[:min(len(c.Finalizers), mostFinalizers)], c.Status.Addresses()
	c.ObjectMeta, c.Spec, c.Status = bounded.Meta(&c.ObjectMeta, MachineLabel), Spec{Network: bounded.Name(c.Spec.Network)}, Status{}
	c.Annotations, c.Finalizers = nil, slices.Clone(finalizers)
	for _, addr := range addrs {
		c.Status.IPs = append(c.Status.IPs, addr.String())
	}
}

// DeepCopyObject implements [runtime.Object].
func (c *IPAMClaim) DeepCopyObject() runtime.Object {
	next := *c
	c.DeepCopyInto(&next.ObjectMeta)
	next.Status.IPs, next.Status.Conditions = slices.Clone(c.Status.IPs), slices.Clone(c.Status.Conditions)
	return &next
}

// DeepCopyObject implements [runtime.Object].
func (l *IPAMClaimList) DeepCopyObject() runtime.Object {
	next := IPAMClaimList{TypeMeta: l.TypeMeta, ListMeta: *l.DeepCopy()}
	for i := range l.Items {
		next.Items = append(next.Items, *l.Items[i].DeepCopyObject().(*IPAMClaim))
	}
	return &next
}
