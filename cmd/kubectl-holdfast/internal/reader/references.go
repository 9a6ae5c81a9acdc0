package reader

import (
	"context"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/affinity"
	"github.com/holdfast-ipam/holdfast/internal/audit"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

// loadPoolsOfNetworks reads which pools the networks name. Roles that were written for an earlier release may lack
// that right, so its lack is only a note.
func (s *snapshotBuilder) loadPoolsOfNetworks(ctx context.Context) {
	err := kube.ForEachListed(ctx, s.kube.Networks("").List, metav1.ListOptions{}, func(stored *nadv1.NetworkAttachmentDefinition) {
		n, _ := why.ParseNetwork(stored.Namespace+"/"+stored.Name, stored.Spec.Config) // An invalid network names no pool.
		if !s.settings.EnableIPv4 {
			n.IPv4 = nil
		}
		if !s.settings.EnableIPv6 {
			n.IPv6 = nil
		}
		s.snapshot.Networks = append(s.snapshot.Networks, audit.Network{Name: n.Name, IPv4: n.IPv4, IPv6: n.IPv6})
	})
	if apierrors.IsForbidden(err) {
		s.snapshot.Notes = append(s.snapshot.Notes, "the pools of networks are not checked, because you may not list NetworkAttachmentDefinitions")
	} else if err != nil && !apierrors.IsNotFound(err) {
		s.recordReadFailure(0, s.explainAPIError("NetworkAttachmentDefinitions", err))
	}
}

// noteUnknownNodes notes the names in the pools' spec.nodeName that no node has. Such a node may be yet to come.
func (s *snapshotBuilder) noteUnknownNodes() {
	if s.snapshot.Missing&audit.KindNodes != 0 {
		return
	}
	var pools []*v2beta1.SpiderIPPool
	for _, pool := range s.snapshot.Pools {
		pools = append(pools, pool.Object)
	}
	var nodes []*corev1.Node
	for _, node := range s.snapshot.Nodes {
		nodes = append(nodes, node.Object)
	}
	s.snapshot.Notes = append(s.snapshot.Notes, affinity.UnknownNodeWarnings(pools, nodes)...)
}
