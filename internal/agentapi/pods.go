package agentapi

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
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// podCacheWaitTimeout is how long a CNI request waits for its pod to appear in the informer's cache.
	podCacheWaitTimeout  = 500 * time.Millisecond
	podCachePollInterval = 10 * time.Millisecond
)

// Pods caches the pods of this node. Its informer selects them by spec.nodeName.
type Pods struct {
	node     string
	client   *kube.Clients
	Informer watch.Informer[*corev1.Pod]
}

// NewPods returns the cache of the pods of a node.
func NewPods(client *kube.Clients, node string) *Pods {
	ofNode := func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector("spec.nodeName", node).String()
	}
	return &Pods{node: node, client: client, Informer: watch.New(client.Pods(metav1.NamespaceAll),
		&corev1.Pod{}, watch.Options[*corev1.Pod]{Narrow: ofNode, Slim: SlimPod})}
}

// SlimPod prepares a pod for the cache, and drops the fields that the agent does not read. It keeps container statuses only
// for a pod in a terminal phase, for [cluster.AllContainersFinished], and only the condition that shows a lost sandbox.
func SlimPod(pod *corev1.Pod) {
	since, needsSandbox := cluster.NeedsNewSandbox(pod)
	if !cluster.HasTerminalPhase(pod) {
		pod.Status.ContainerStatuses, pod.Status.InitContainerStatuses, pod.Status.EphemeralContainerStatuses = nil, nil, nil
	}
	pod.Status.Conditions = nil
	if needsSandbox && pod.Status.PodIP != "" {
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReadyToStartContainers, Status: corev1.ConditionFalse, LastTransitionTime: since}}
	}
	bounded.SlimPod(pod)
	identity.AnticipateAdoption(pod)
}

// Cached returns the named pod from the informer's cache.
func (p *Pods) Cached(namespace, name string) (*corev1.Pod, bool) {
	return p.Informer.Get(namespace + "/" + name)
}

// CachedWithUID returns the pod of a CNI request from the informer's cache. A pod with the same name but
// another UID does not count.
func (p *Pods) CachedWithUID(want cni.Pod) (*corev1.Pod, bool) {
	pod, ok := p.Cached(want.Namespace, want.Name)
	if !ok {
		return pod, false
	}
	return pod, want.UID == "" || identity.RuntimePodUID(pod) == want.UID
}

// WaitFor returns the pod of a CNI request, waiting up to [podCacheWaitTimeout] for it to appear in
// the cache. The informer and the kubelet learn of a pod at the same time, so the pod is nearly always there.
func (p *Pods) WaitFor(ctx context.Context, want cni.Pod) (pod *corev1.Pod, ok bool) {
	err := wait.PollUntilContextTimeout(ctx, podCachePollInterval, podCacheWaitTimeout, true, func(context.Context) (bool, error) {
		pod, ok = p.CachedWithUID(want)
		return ok, nil
	})
	return pod, err == nil
}

// ForAdd returns the pod of an ADD from the cache or, failing that, from the API server. It returns an
// error for a pod that must no longer get addresses.
func (p *Pods) ForAdd(ctx context.Context, want cni.Pod) (*corev1.Pod, error) {
	if pod, ok := p.WaitFor(ctx, want); ok {
		return pod, refuseEndedPod(want, pod)
	}
	pod, err := p.Fetch(ctx, want)
	if err != nil {
		return nil, err
	}
	return pod, refuseEndedPod(want, pod)
}

// Fetch reads the pod of a CNI request from the API server. The error is a [*cni.Error] if the pod is gone.
func (p *Pods) Fetch(ctx context.Context, want cni.Pod) (*corev1.Pod, error) {
	pod, err := p.client.Pods(want.Namespace).Get(ctx, want.Name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		return nil, podGoneError(want, "the API server has no such pod")
	case err != nil:
		return nil, fmt.Errorf("read pod %s/%s: %w", want.Namespace, want.Name, err)
	case want.UID != "" && identity.RuntimePodUID(pod) != want.UID:
		return nil, podGoneError(want, fmt.Sprintf("the pod of that name now has UID %s", pod.UID))
	}
	identity.AnticipateAdoption(pod)
	return pod, nil
}

// podGoneError returns the error for an ADD whose pod must not get addresses.
func podGoneError(want cni.Pod, reason string) error {
	return &cni.Error{
		Code:    uint(cnitypes.ErrTryAgainLater),
		Message: fmt.Sprintf("%s: pod %s/%s with UID %q does not exist or has ended", cni.AddFailed, want.Namespace, want.Name, want.UID),
		Details: reason,
	}
}

// refuseEndedPod returns an error if the pod is being deleted, or has ended and its restart
// policy allows no other sandbox. An ADD for such a pod is late: no DEL would follow to
// release the address.
func refuseEndedPod(want cni.Pod, pod *corev1.Pod) error {
	switch {
	case pod.DeletionTimestamp != nil:
		return podGoneError(want, "it is being deleted")
	case cluster.HasEndedPermanently(pod):
		return podGoneError(want, fmt.Sprintf("it has ended (%s, restart policy %s)", pod.Status.Phase, pod.Spec.RestartPolicy))
	}
	return nil
}

// IsStarting reports whether the cached pod is live and has no IP in its status yet. If a sandbox of such a
// pod ends, the sandbox has failed, and the kubelet creates another.
func (p *Pods) IsStarting(want cni.Pod) bool {
	pod, ok := p.Cached(want.Namespace, want.Name)
	return ok && identity.RuntimePodUID(pod) == want.UID && cluster.WouldRecreateSandbox(pod) && len(pod.Status.PodIPs) == 0
}

// IsLive reports whether the pod is cached and is neither ending nor ended, so that the kubelet would replace
// a sandbox that stops.
func (p *Pods) IsLive(want cni.Pod) bool {
	pod, ok := p.CachedWithUID(want)
	return ok && cluster.WouldRecreateSandbox(pod)
}

// HasLivePod reports whether the pod of a journal entry is in the cache and has not finished.
func (p *Pods) HasLivePod(e *lessee.Entry) bool {
	pod, ok := p.Cached(e.Namespace, e.PodName())
	return ok && identity.RuntimePodUID(pod) == e.Owner.PodUID && !cluster.AllContainersFinished(pod)
}

// FetchPodOfEntry gets the pod of a journal entry with a quorum read. It returns nil if the pod does not exist.
func (p *Pods) FetchPodOfEntry(ctx context.Context, e lessee.Entry) (*corev1.Pod, error) {
	pod, err := p.client.Pods(e.Namespace).Get(ctx, e.PodName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read pod %s/%s, which may have leaked an address: %w", e.Namespace, e.PodName(), err)
	}
	return pod, nil
}

// IsLocalWithUID reports whether pod, which may be nil, has the given UID and is bound to this node.
func (p *Pods) IsLocalWithUID(pod *corev1.Pod, uid string) bool {
	return pod != nil && identity.RuntimePodUID(pod) == uid && pod.Spec.NodeName == p.node
}
