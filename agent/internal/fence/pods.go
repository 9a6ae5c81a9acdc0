package fence

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/agent/cluster"
	"github.com/holdfast-ipam/holdfast/agent/selection"
	"github.com/holdfast-ipam/holdfast/internal/claims"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/lease"
)

// errUnknownAddresses says that a pod is bound to a node that is gone, and that its
// addresses are not known.
var errUnknownAddresses = errors.New("a pod is still bound to the node that is gone and its addresses are not known: " +
	"delete the pod if the node will not come back")

// addHeld adds the addresses that a pod may use to held. successor is the Node that has the
// name of the one that is gone, nil for none. The error is errUnknownAddresses if the pod may
// use others as well.
//
// A pod that runs may use addresses even if it was bound to the successor: for half a
// hold-down at most, an agent that has not noticed that its Node was replaced serves the
// pods of the new one. The kubelet reports within seconds that a pod has a sandbox (some
// kubelets before Kubernetes 1.37 do so only when the images are there).
//
// A pod that does not run uses none, and may be waiting for the very addresses that become
// free here. The same holds for a pod that has lost its sandbox or was rejected: status and
// endpoint still have the addresses of its last sandbox.
func (f *Fencer) addHeld(ctx context.Context, pod *corev1.Pod, successor *corev1.Node, held inUse) error {
	if !cluster.MayHaveAddresses(pod) {
		return nil
	}
	if err := f.addCards(ctx, pod, held); err != nil {
		return err
	}
	if since, lost := cluster.WithoutSandbox(pod); lost && reportedBy(successor, since) {
		return nil
	}
	if !cluster.HadSandbox(pod) && reportedBy(successor, boundSince(pod)) {
		return nil
	}
	e, err := f.Cluster.Endpoint(ctx, pod.Namespace, pod.Name)
	if err != nil && !errors.Is(err, lease.ErrNotFound) {
		return fmt.Errorf("read endpoint %s/%s: %w", pod.Namespace, pod.Name, err)
	}
	if isComplete(pod, addKnown(pod, &e, held)) {
		return nil
	}
	return fmt.Errorf("pod %s/%s: %w", pod.Namespace, pod.Name, errUnknownAddresses)
}

// addCards adds the addresses of a pod's cards. DRANET keeps them for the pod's next sandbox, and does not ask again.
func (f *Fencer) addCards(ctx context.Context, pod *corev1.Pod, held inUse) error {
	if len(pod.Spec.ResourceClaims) == 0 {
		return nil
	}
	e, err := f.Cluster.Endpoint(ctx, pod.Namespace, pod.Name)
	for _, a := range e.Addresses {
		if e.PodUID == string(pod.UID) && dranet.IsCard(a.Interface) {
			held[a.Addr] = lease.Identity{}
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

// addKnown adds the addresses in the pod's endpoint, in its status and in the annotation
// of Multus (multi-network specification 1.3, section 5) to held. It returns the number of
// interfaces in the one that has the most.
func addKnown(pod *corev1.Pod, e *lease.Endpoint, held inUse) (interfaces int) {
	if e.PodUID == string(pod.UID) {
		names := map[string]bool{}
		for _, c := range claims.OfEndpoint(e) {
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
		held[a.Addr] = lease.Identity{}
		interfaces = max(interfaces, 1)
	}
	return max(interfaces, len(cluster.NetworkStatus(pod)))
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
