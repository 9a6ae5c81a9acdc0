package kube

import (
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/client-go/gentype"

	"github.com/holdfast-ipam/holdfast/crds/typed"
)

// NetworkPolicies returns the client for NetworkPolicy.
func (c *Clients) NetworkPolicies(namespace string) *gentype.ClientWithList[*networkingv1.NetworkPolicy, *networkingv1.NetworkPolicyList] {
	return typed.Kind[networkingv1.NetworkPolicy, networkingv1.NetworkPolicyList](c.groups[networkingv1.SchemeGroupVersion], "networkpolicies", namespace)
}
