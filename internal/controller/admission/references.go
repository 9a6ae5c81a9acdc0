package admission

import (
	"context"
	"fmt"
	"slices"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/affinity"
	"github.com/holdfast-ipam/holdfast/internal/application"
	"github.com/holdfast-ipam/holdfast/internal/bounded"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

const (
	// maxCheckedNodes limits the new names in spec.nodeName that are looked up.
	maxCheckedNodes = 32
	// warningTimeout limits the reads for a mere warning. A warning whose read fails is left out.
	warningTimeout = time.Second
)

// unknownNodeWarnings warns if a write adds a name to spec.nodeName that no node has. was is nil for a new pool.
func (h *Handler) unknownNodeWarnings(ctx context.Context, is, was *v2beta1.SpiderIPPool) []string {
	if h.config.Kube == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, warningTimeout)
	defer cancel()
	added := slices.DeleteFunc(slices.Clone(is.Spec.NodeName), func(name string) bool { return was != nil && slices.Contains(was.Spec.NodeName, name) })
	unknown := slices.DeleteFunc(added[:min(len(added), maxCheckedNodes)], func(name string) bool {
		if !isObjectName(name) {
			return false
		}
		_, err := h.config.Kube.Nodes().Get(ctx, name, metav1.GetOptions{})
		return !apierrors.IsNotFound(err)
	})
	if len(unknown) == 0 {
		return nil
	}
	return []string{affinity.DescribeUnknownNodes(is.Name, unknown)}
}

// namingNetworkWarnings warns if a name or pattern in a network matches no pool any more once a pool is deleted.
func (h *Handler) namingNetworkWarnings(ctx context.Context, deleted *v2beta1.SpiderIPPool, all []v2beta1.SpiderIPPool) []string {
	if h.config.Kube == nil || application.IsAutomatic(deleted) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, warningTimeout)
	defer cancel()
	version, others := deleted.Spec.Family(), why.PoolsByName{}
	for i := range all {
		others[all[i].Name] = &all[i]
	}
	delete(others, deleted.Name)
	var naming []string
	_, _ = bounded.List(ctx, h.config.Kube.Networks(metav1.NamespaceAll).List, metav1.ListOptions{}, func(n *nadv1.NetworkAttachmentDefinition) bool {
		network, _ := why.ParseNetwork(n.Namespace+"/"+n.Name, n.Spec.Config) // An invalid network names no pool.
		missing := selection.MissingPools(others, version, map[int64][]string{4: network.IPv4, 6: network.IPv6}[version])
		if len(selection.MissingPools(why.PoolsByName{deleted.Name: deleted}, version, missing)) < len(missing) {
			naming = append(naming, network.Name)
		}
		return ctx.Err() == nil
	})
	if len(naming) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("the pool is still named by network %s: name another pool there, or its new pods get no address", holder.JoinFirstNames(naming, maxNamesPerMessage))}
}
