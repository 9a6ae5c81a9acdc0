package placement

import (
	"context"
	"fmt"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// Reader reads the objects that decide a new pod's node affinity.
type Reader struct {
	Cluster *cluster.Client
	Facts   *admission.FactsReader
}

// Webhook returns the functions by which the webhook gives pods their node affinity.
func (r Reader) Webhook() *admission.Placer {
	return &admission.Placer{KeepAdded: affinity.KeepAdded, Place: func(ctx context.Context, pod *corev1.Pod) (*corev1.Pod, []string, error) {
		in, err := r.ReadInputs(ctx, pod, nil)
		if err != nil {
			return nil, nil, err
		}
		placed, warnings := in.Place(pod)
		return placed, warnings, ctx.Err() // A plan that was finished too late has missed pools.
	}}
}

// ReadInputs returns the objects that decide a pod's node affinity. It reads nothing but the pools while neither they
// nor the agents are limited to some nodes, unless the pod has an added affinity. cachedNode is nil if the caller has no cache of Nodes.
func (r Reader) ReadInputs(ctx context.Context, pod *corev1.Pod, cachedNode func(string) (*corev1.Node, bool)) (*affinity.Inputs, error) {
	facts, err := r.Facts.WithPools(ctx)
	if err != nil {
		return nil, err
	}
	in := &affinity.Inputs{Facts: facts, Expired: ctx.Done()}
	if mayBeLimited := affinity.HasAdded(pod) || in.Settings.AgentNodes != "" || r.Facts.SomePoolLimitsNodes(); !mayBeLimited || !affinity.Applies(pod) {
		return in, nil
	}
	decoded := affinity.DecodePod(pod, in.Keeping)
	if err := r.Facts.Complete(ctx, &in.Facts, decoded); err != nil {
		return nil, err
	}
	if name := decoded.Identity.Name; decoded.Inherits(in.Keeping) && len(validation.IsDNS1123Subdomain(name)) == 0 {
		endpoint, err := r.Cluster.Kinds().Endpoints(pod.Namespace).Get(ctx, name, metav1.GetOptions{})
		if err == nil {
			in.Endpoint = endpoint
		} else if !apierrors.IsNotFound(err) {
			return nil, fmt.Errorf("read SpiderEndpoint %s: %w", name, err)
		}
	}
	in.LesseeOf = func(addr netip.Addr) string { return cluster.LesseeName(ctx, r.Cluster, addr) }
	in.Nodes = map[string]*corev1.Node{}
	for _, name := range in.NodeNames(pod) {
		if cachedNode != nil {
			in.Nodes[name], _ = cachedNode(name)
		} else if in.Nodes[name], err = r.Facts.FindNode(ctx, name); err != nil {
			return nil, fmt.Errorf("read Node %s: %w", name, err)
		}
	}
	return in, nil
}
