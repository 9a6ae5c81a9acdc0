package node

import (
	"context"
	"fmt"
	"time"

	cnitypes "github.com/containernetworking/cni/pkg/types"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// podWait is how long a request waits for the watch to show its pod, and podPoll
	// the pause between two looks.
	podWait = 500 * time.Millisecond
	podPoll = 10 * time.Millisecond
)

// pods caches the pods of this node, by a watch on spec.nodeName.
type pods struct {
	node     string
	client   *kube.Clients
	informer watch.Informer[*corev1.Pod]
}

func newPods(client *kube.Clients, node string) *pods {
	ofNode := func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", node).String()
	}
	return &pods{node: node, client: client, informer: watch.New(client.Pods(metav1.NamespaceAll),
		&corev1.Pod{}, watch.Options[*corev1.Pod]{Narrow: ofNode, Slim: slimPod})}
}

// slimPod drops the fields that the agent does not read. It keeps container statuses
// only for a pod in its last phase, for [cluster.Finished].
func slimPod(pod *corev1.Pod) {
	spec := corev1.PodSpec{
		NodeName: pod.Spec.NodeName, HostNetwork: pod.Spec.HostNetwork, RestartPolicy: pod.Spec.RestartPolicy,
		TerminationGracePeriodSeconds: pod.Spec.TerminationGracePeriodSeconds, ResourceClaims: pod.Spec.ResourceClaims,
	}
	if cluster.Ended(pod) {
		for _, c := range pod.Spec.Containers {
			spec.Containers = append(spec.Containers, corev1.Container{Name: c.Name})
		}
	} else {
		pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses, pod.Status.EphemeralContainerStatuses = nil, nil, nil
	}
	pod.Spec, pod.Status.Conditions = spec, nil
}

// cached returns the pod of a name as the watch shows it.
func (p *pods) cached(namespace, name string) (*corev1.Pod, bool) {
	return p.informer.Get(namespace + "/" + name)
}

// cachedUID is cached for the pod that a request names: a pod of the same name with
// another UID does not count.
func (p *pods) cachedUID(want cni.Pod) (*corev1.Pod, bool) {
	pod, ok := p.cached(want.Namespace, want.Name)
	return pod, ok && (want.UID == "" || identity.UID(pod) == want.UID)
}

// await returns the pod that a request names, and waits up to podWait for the watch to
// show it. The watch and the kubelet learn of a pod at the same time, so it is nearly
// always there.
func (p *pods) await(ctx context.Context, want cni.Pod) (pod *corev1.Pod, ok bool) {
	err := wait.PollUntilContextTimeout(ctx, podPoll, podWait, true, func(context.Context) (bool, error) {
		pod, ok = p.cachedUID(want)
		return ok, nil
	})
	return pod, err == nil
}

// find is await for an ADD: it reads a pod that the watch does not show from the API
// server, and refuses one that must not get addresses any more.
func (p *pods) find(ctx context.Context, want cni.Pod) (*corev1.Pod, error) {
	if pod, ok := p.await(ctx, want); ok {
		return pod, refuseEnded(want, pod)
	}
	pod, err := p.client.Pods(want.Namespace).Get(ctx, want.Name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return nil, podGone(want, "the API server has no such pod")
	case err != nil:
		return nil, fmt.Errorf("read pod %s/%s: %w", want.Namespace, want.Name, err)
	case want.UID != "" && identity.UID(pod) != want.UID:
		return nil, podGone(want, fmt.Sprintf("the pod of that name now has UID %s", pod.UID))
	}
	return pod, refuseEnded(want, pod)
}

// podGone is the error of an ADD for a pod that must not get addresses.
func podGone(want cni.Pod, reason string) error {
	return &cni.Error{
		Code:    uint(cnitypes.ErrTryAgainLater),
		Message: fmt.Sprintf("%s: pod %s/%s with UID %q does not exist or has ended", cni.AddFailed, want.Namespace, want.Name, want.UID),
		Details: reason,
	}
}

// refuseEnded returns an error if the pod is being deleted, or has ended and its restart
// policy allows no other sandbox. An ADD for such a pod is late: no DEL would follow to
// release the address.
func refuseEnded(want cni.Pod, pod *corev1.Pod) error {
	switch {
	case pod.DeletionTimestamp != nil:
		return podGone(want, "it is being deleted")
	case cluster.NeverRestarts(pod):
		return podGone(want, fmt.Sprintf("it has ended (%s, restart policy %s)", pod.Status.Phase, pod.Spec.RestartPolicy))
	}
	return nil
}

// isStarting reports whether the pod has not been up yet, as far as the watch shows. If
// a sandbox of such a pod ends, it has failed, and the kubelet creates another one.
func (p *pods) isStarting(of cni.Pod) bool {
	pod, ok := p.cached(of.Namespace, of.Name)
	return ok && identity.UID(pod) == of.UID && cluster.GoesOn(pod) && len(pod.Status.PodIPs) == 0
}

// lives reports whether the watch shows that the pod goes on, so that it gets another sandbox
// after the end of one.
func (p *pods) lives(want cni.Pod) bool {
	pod, ok := p.cachedUID(want)
	return ok && cluster.GoesOn(pod)
}

// byUID returns the node's pods by their namespace and the runtime's UID, with a slash, ok only if the cache is filled.
func (p *pods) byUID() (pods map[string]*corev1.Pod, ok bool) {
	if !p.informer.HasSynced() {
		return nil, false
	}
	pods = map[string]*corev1.Pod{}
	for _, pod := range p.informer.All() {
		pods[pod.Namespace+"/"+identity.UID(pod)] = pod
	}
	return pods, true
}

// hasLivePod reports whether the watch shows the pod of an entry, and that it has not finished.
func (a *Agent) hasLivePod(e *lease.Entry) bool {
	pod, ok := a.pods.cached(e.Namespace, e.PodName())
	return ok && identity.UID(pod) == e.Owner.PodUID && !cluster.Finished(pod)
}

// identityOf returns the identity that owns the pod's addresses.
func (a *Agent) identityOf(pod *corev1.Pod) identity.Identity { return a.config.Identities().Of(pod) }

// watchPods prepares for the ADD of each pod that is bound to this node, and forgets pods
// that are deleted. It has the endpoint of a finished pod removed, and that of a pod which
// another owner has adopted written anew.
func (a *Agent) watchPods(ctx context.Context) error {
	return a.pods.informer.On(
		func(was, pod *corev1.Pod) {
			if !cluster.AwaitsAddress(pod) {
				a.demand.unexpect(identity.UID(pod))
				if was == nil || cluster.AwaitsAddress(was) {
					a.giveUp(pod)
				}
			}
			if was == nil && identity.NamesIPAMClaim(pod) {
				clock.Wake(a.ipamClaims.wake) // its ADD may have been faster than the watch
			}
			if pod.Status.PodIP != "" && (was == nil || was.Status.PodIP == "") {
				a.reportAstray(pod)
				if a.config.Identities().MayHaveKept(pod) { // all its ADDs have come, and there may have been none
					a.endpoints.Enqueue(pod.Namespace, pod.Name)
				}
			}
			switch {
			case was == nil && cluster.AwaitsAddress(pod) && !identity.IsMirror(pod):
				a.preparing.Go(func() { a.prepare(ctx, pod) })
			case cluster.Ended(pod) && (was == nil || !cluster.Ended(was)),
				was != nil && a.identityOf(was) != a.identityOf(pod):
				a.endpoints.Enqueue(pod.Namespace, pod.Name)
				a.leaks.trigger()
			}
		},
		func(pod *corev1.Pod) {
			a.demand.unexpect(identity.UID(pod))
			a.giveUp(pod)
			a.ipamClaims.forget(pod)
			if !identity.IsMirror(pod) {
				a.lessee.Forget(identity.UID(pod))
				a.leaks.gone(pod)
			}
			a.leaks.trigger()
			id := a.identityOf(pod)
			a.endpointView.Leave(pod.Namespace, id.Name, string(pod.UID))
			if _, counted := a.config.Identities().Counting(id.EndsWith); counted || id.Kind != "" {
				// The controller watches endpoints, and neither these owners nor virtual machines.
				a.endpoints.Enqueue(pod.Namespace, id.Name)
			}
		})
}
