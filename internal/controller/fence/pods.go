package fence

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// errUnknownAddresses says that a pod is bound to a node that is gone, and that its
// addresses are not known.
var errUnknownAddresses = errors.New("a pod is still bound to the node that is gone and its addresses are not known: " +
	"delete the pod if the node will not come back")

// bound collects the addresses that the pods of a node that is gone may use.
type bound struct {
	cluster lease.Cluster
	isOpen  IsOpen
	// leased are the node's addresses, and since is when it was first seen gone.
	leased []netip.Addr
	since  time.Time
	// successor is the Node that has its name now, nil for none. shutDown is set if it is out of service.
	successor *corev1.Node
	shutDown  bool

	held inUse
	// unknown is errUnknownAddresses if a pod may use any address that is open to its namespace.
	unknown error
}

func (f *Fencer) newBound(lessee lease.Node, since time.Time, blocks []lease.Block) *bound {
	b := &bound{cluster: f.Cluster, since: since, held: inUse{}}
	b.isOpen = func(context.Context, string, netip.Addr) (bool, error) { return true, nil }
	if f.Access != nil {
		b.isOpen = f.Access()
	}
	for _, block := range blocks {
		for offset := range block.LeasedTo(lessee.UID).Offsets() {
			b.leased = append(b.leased, block.Addr(offset))
		}
	}
	return b
}

// holdsAll reports whether no lease can end because of a pod whose addresses are not known.
func (b *bound) holdsAll() bool {
	return b.unknown != nil && !slices.ContainsFunc(b.leased, func(addr netip.Addr) bool { _, held := b.held[addr]; return !held })
}

// add adds the addresses that a pod may use.
//
// A pod that runs may use addresses even if it was bound to the successor: for half a
// hold-down at most, an agent that has not noticed that its Node was replaced serves the
// pods of the new one. The kubelet reports within seconds that a pod has a sandbox (some
// kubelets before Kubernetes 1.37 do so only when the images are there).
//
// A pod that does not run uses none, and may be waiting for the very addresses that become
// free here. So does one that was created after the node had gone, and that no kubelet has
// reported for a hold-down. The same holds for a pod that has lost its sandbox or was rejected: status and
// endpoint still have the addresses of its last sandbox.
func (b *bound) add(ctx context.Context, pod *corev1.Pod) error {
	if !cluster.MayHaveAddresses(pod) || isDeleted(pod) {
		return nil
	}
	if err := b.addCards(ctx, pod); err != nil {
		return err
	}
	if since, lost := cluster.WithoutSandbox(pod); lost && reportedBy(b.successor, since) {
		return nil
	}
	if !cluster.HadSandbox(pod) && (reportedBy(b.successor, boundSince(pod)) || pod.CreationTimestamp.After(b.since)) {
		return nil
	}
	e, err := b.cluster.Endpoint(ctx, pod.Namespace, pod.Name)
	if err != nil && !errors.Is(err, lease.ErrNotFound) {
		return fmt.Errorf("read endpoint %s/%s: %w", pod.Namespace, pod.Name, err)
	}
	interfaces, others := addKnown(pod, &e, b.held)
	if !isComplete(pod, interfaces) && (cluster.HadSandbox(pod) || !b.shutDown) {
		others, b.unknown = b.leased, fmt.Errorf("pod %s/%s: %w", pod.Namespace, pod.Name, errUnknownAddresses)
	}
	for _, addr := range others {
		open, err := b.isOpen(ctx, pod.Namespace, addr)
		if err != nil {
			return err
		}
		if open {
			b.held[addr] = lease.Identity{}
		}
	}
	return nil
}

// isDeleted reports whether only finalizers keep the object of a pod. Its kubelet has ended it, or it was deleted by
// force, as the pods of a node that is gone are. A tenant can set finalizers, so they keep no lease.
func isDeleted(pod *corev1.Pod) bool {
	grace := pod.DeletionGracePeriodSeconds
	return pod.DeletionTimestamp != nil && grace != nil && *grace == 0 && len(pod.Finalizers) > 0
}

// addCards adds the addresses of a pod's cards. DRANET keeps them for the pod's next sandbox, and does not ask again.
func (b *bound) addCards(ctx context.Context, pod *corev1.Pod) error {
	if len(pod.Spec.ResourceClaims) == 0 {
		return nil
	}
	e, err := b.cluster.Endpoint(ctx, pod.Namespace, pod.Name)
	for _, a := range e.Addresses {
		if e.PodUID == string(pod.UID) && dranet.IsCard(a.Interface) {
			b.held[a.Addr] = lease.Identity{}
		}
	}
	return cluster.IgnoreNotFound(err)
}

// settled is how long a Node must have been ready until its kubelet has reported the state
// of each pod.
const settled = time.Minute

// reportedBy reports whether the kubelet of the successor confirms a condition that a pod
// has had since some time: either the condition is no older than the Node, or that kubelet
// has been at work for long. A kubelet checks every pod that is bound to its Node, and ends
// it or reports its state.
func reportedBy(successor *corev1.Node, since metav1.Time) bool {
	if successor == nil {
		return false
	}
	if !since.Before(&successor.CreationTimestamp) {
		return true
	}
	for _, c := range successor.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue { // both by the kubelet's clock
			return c.LastHeartbeatTime.Sub(c.LastTransitionTime.Time) >= settled
		}
	}
	return false
}

// addKnown adds the addresses in the pod's endpoint and in its status to held. It returns those that only the annotation
// of Multus has (multi-network specification 1.3, section 5), which the pod's owner can write, and the number of
// interfaces in the one of the three that has the most.
func addKnown(pod *corev1.Pod, e *lease.Endpoint, held inUse) (interfaces int, hearsay []netip.Addr) {
	if e.PodUID == string(pod.UID) {
		names := map[string]bool{}
		for _, c := range holder.OfEndpoint(e) {
			if !dranet.IsCard(c.By.Interface) {
				names[c.By.Interface] = true
			}
			if _, known := held[c.Addr]; known {
				continue
			}
			if !c.By.Lasts() {
				c.By = lease.Identity{}
			}
			held[c.Addr] = c.By
		}
		interfaces = len(names)
	}
	for _, a := range cluster.Told(pod) {
		if holder.IsReported(pod, a.Addr) || e.PodUID == string(pod.UID) && e.Has(a.Addr) {
			held[a.Addr] = lease.Identity{}
		} else {
			hearsay = append(hearsay, a.Addr)
		}
		interfaces = max(interfaces, 1)
	}
	return max(interfaces, len(cluster.NetworkStatus(pod))), hearsay
}

// isComplete reports whether the pod has no more interfaces than are known.
func isComplete(pod *corev1.Pod, known int) bool {
	interfaces, err := selection.Interfaces(pod)
	return err == nil && known >= len(interfaces)
}

// boundSince returns since when the pod has been bound to its node. The API server reports
// that when it binds the pod; for a pod that was created bound, the kubelet does, by its own
// clock.
func boundSince(pod *corev1.Pod) metav1.Time {
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Status == corev1.ConditionTrue && !c.LastTransitionTime.IsZero() {
			return c.LastTransitionTime
		}
	}
	return pod.CreationTimestamp
}
