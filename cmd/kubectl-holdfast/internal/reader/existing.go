package reader

import (
	"context"
	"maps"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// namespaceAddresses holds the pods of a namespace and their addresses.
type namespaceAddresses struct {
	pods []*corev1.Pod
	// byPodName also has the addresses that are kept for the names of absent pods.
	byPodName map[string][]why.CurrentAddress
	// namesByOwner lists names of pods by the kind and name of their workload, such as "Deployment/web".
	namesByOwner map[string][]string
}

// loadExistingAddresses records in each workload the addresses that its pods have already. It reads each
// namespace once.
func (l *addressRecordsLoader) loadExistingAddresses(ctx context.Context, workloads []*why.Workload) error {
	namespaces := map[string]*namespaceAddresses{}
	for _, w := range workloads {
		n := namespaces[w.Namespace]
		if n == nil {
			var err error
			if n, err = l.loadNamespaceAddresses(ctx, w.Namespace); err != nil {
				return err
			}
			namespaces[w.Namespace] = n
		}
		w.Existing = map[string][]why.CurrentAddress{}
		for _, name := range n.podNamesOf(w) {
			w.Existing[name] = n.byPodName[name]
		}
		n.noteProgress(w)
	}
	return nil
}

// noteProgress records the waiting pods of a workload, and whether an update is under way. One is if a waiting pod has
// another template than one that runs.
func (n *namespaceAddresses) noteProgress(w *why.Workload) {
	hashOf := func(pod *corev1.Pod) string {
		return pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey] + pod.Labels[appsv1.ControllerRevisionHashLabelKey]
	}
	running := map[string]bool{}
	for _, pod := range n.pods {
		switch _, isOwn := w.Existing[pod.Name]; {
		case !isOwn || pod.DeletionTimestamp != nil || cluster.HasTerminalPhase(pod):
		case cluster.AwaitsAddress(pod):
			w.Waiting = append(w.Waiting, pod)
		default:
			running[hashOf(pod)] = true
		}
	}
	w.IsUpdating = len(running) > 0 && (w.IsUpdating || slices.ContainsFunc(w.Waiting, func(pod *corev1.Pod) bool { return len(running) > 1 || !running[hashOf(pod)] }))
}

// podNamesOf returns the names of the pods that a workload has, and keeps when it is applied.
func (n *namespaceAddresses) podNamesOf(w *why.Workload) (names []string) {
	if w.Kind == "Pod" {
		return []string{w.Name}
	}
	if w.HasNamedPods() || w.Selector == nil {
		for _, name := range n.namesByOwner[w.Kind+"/"+w.Name] {
			if !w.HasNamedPods() || w.WantsPodName(name) {
				names = append(names, name)
			}
		}
		return names
	}
	selector, err := metav1.LabelSelectorAsSelector(w.Selector)
	for _, pod := range n.pods {
		if err == nil && selector.Matches(labels.Set(pod.Labels)) {
			names = append(names, pod.Name)
		}
	}
	return names
}

// loadNamespaceAddresses reads the pods and SpiderEndpoints of a namespace. The addresses of a pod without a
// SpiderEndpoint come from its status.
func (l *addressRecordsLoader) loadNamespaceAddresses(ctx context.Context, namespace string) (*namespaceAddresses, error) {
	n := &namespaceAddresses{byPodName: map[string][]why.CurrentAddress{}, namesByOwner: map[string][]string{}}
	endpoints, err := l.listEndpointsOnce(ctx, namespace)
	if err != nil {
		return nil, err
	}
	n.pods, err = l.pods(ctx, namespace, "", "")
	if err := l.turnForbiddenIntoWarning("the pods in namespace "+namespace+", so running pods may count twice", err); err != nil {
		return nil, err
	}
	isRunning := map[string]bool{}
	for _, pod := range n.pods {
		isRunning[string(pod.UID)] = !cluster.AllContainersFinished(pod)
	}
	addName := func(kind, owner, name string) {
		n.namesByOwner[kind+"/"+owner] = append(n.namesByOwner[kind+"/"+owner], name)
	}
	for _, name := range slices.Sorted(maps.Keys(endpoints)) {
		e, err := cluster.FromSpiderEndpoint(endpoints[name])
		if err != nil {
			continue // An endpoint that is invalid or being deleted has no effect on pods.
		}
		for _, a := range e.Addresses {
			inUse := e.Sticky || isRunning[e.PodUID]
			if detail, err := cluster.DecodeAddressConfig(a.Detail); err == nil && inUse {
				n.byPodName[e.Pod] = append(n.byPodName[e.Pod], why.CurrentAddressOf(&e, a, detail.Pool))
			}
		}
		if identity.IsMachineEndpoint(&e) {
			addName("VirtualMachine", e.Pod, e.Pod)
		} else if set, _, ok := identity.SplitStatefulSetPodName(e.Pod); ok && e.Sticky {
			addName("StatefulSet", set, e.Pod)
		}
	}
	for _, pod := range n.pods {
		kind, owner := identity.TopOwner(pod)
		addName(kind, owner, pod.Name)
		if len(n.byPodName[pod.Name]) > 0 {
			continue
		}
		for _, e := range addressesInPodStatus(pod) {
			if pools := l.found.PoolsContaining(e.Addr); len(pools) > 0 {
				n.byPodName[pod.Name] = append(n.byPodName[pod.Name], why.CurrentAddress{Interface: e.Holder.Interface, Pool: pools[0], Addr: e.Addr})
			}
		}
	}
	return n, nil
}
