package onnode

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/feature/pernode"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// warnIfRenumberedUnderPods records events on the Node and on its pods if these pods have addresses of a part
// that the node's number no longer selects. The agent does this because only its journal lists the addresses
// of all pods. Each object gets one event, however many pools are affected.
func (f *Feature) warnIfRenumberedUnderPods(node *corev1.Node) {
	var pods []string
	var firstPart string
	current := node.Labels[v2beta1.LabelNodeNumber]
	for _, e := range f.Lessee.Where(func(e *lessee.Entry) bool { return e.State == lessee.Assigned && !e.Traits().KeepsAddressesAnywhere }) {
		stored, ok := f.Pools.Get(agentapi.PoolOfEntry(&e))
		if !ok {
			continue
		}
		pool, ok := pernode.Parse(stored)
		if !ok {
			continue
		}
		former, isOfOtherPart := pool.FormerNumber(node, e.Addr)
		name := e.Namespace + "/" + e.Pod
		if !isOfOtherPart || slices.Contains(pods, name) || !f.Pods.HasLivePod(&e) {
			continue
		}
		part := fmt.Sprintf("part %d of pool %s", former, pool.Name)
		if pods = append(pods, name); firstPart == "" {
			firstPart = part
		}
		f.Events.Eventf(kube.PodReference(e.Namespace, e.Pod, types.UID(e.Owner.PodUID)), corev1.EventTypeWarning, "NodeRenumbered",
			"the pod has %s of %s, and its node has number %s now: delete the pod to get an address of the new part", e.Addr, part, current)
	}
	if len(pods) > 0 {
		f.Events.Eventf(kube.NodeReference(f.Node.Name, f.Node.UID), corev1.EventTypeWarning, "NodeRenumbered",
			"the node has number %s, and its pods have addresses of %s: %s. Set the former number in the label %s again, or delete these pods",
			current, firstPart, holder.JoinFirstNames(pods, pernode.MaxListed), v2beta1.LabelNodeNumber)
	}
}

// warnAboutEvictedAddress records the event AddressReplaced for an address that is freed before the next pod
// of its name asks for it. That pod's CNI ADD can no longer tell that the address is replaced. If that pod is
// not on this node, the event names the previous pod.
func (f *Feature) warnAboutEvictedAddress(e *lessee.Entry, reason string) {
	owner := e.Owner
	if next, here := f.Pods.Cached(e.Namespace, e.Pod); here {
		if owner.PodUID = identity.RuntimePodUID(next); owner != e.Owner && agentapi.HasAddress(f.Lessee, owner) {
			return // The CNI ADD has recorded the event.
		}
	}
	f.Events.Eventf(kube.PodReference(e.Namespace, e.Pod, types.UID(owner.PodUID)), corev1.EventTypeWarning, "AddressReplaced",
		"%s gets another address instead of %s: %s", owner.Interface, e.Addr, reason)
}
