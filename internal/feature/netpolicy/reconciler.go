package netpolicy

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// indexByNamespace indexes endpoints by their namespace. The cache of endpoints is shared, so the
// name must differ from the indexes of other reconcilers.
const indexByNamespace = "netpolicy-namespace"

type timing struct {
	// settle is how long the changes in a namespace are collected before it is reconciled.
	settle time.Duration
	// podListUpdate is the least time between two writes of an event that differ only in the pods.
	podListUpdate time.Duration
	// refresh is how often an unchanged event is written again. By default, events expire after an hour.
	refresh time.Duration
}

// reconciler keeps the events of the NetworkPolicies current, namespace by namespace.
type reconciler struct {
	kube      *kube.Clients
	settings  Settings
	timing    timing
	caches    *reconcile.Caches
	policies  watch.Informer[*policy.Policy]
	networkOf func(*reconcile.Network) network
	queue     reconcile.Queue[string]
	informers sync.WaitGroup
	// watched holds the namespaces whose pods are watched. Only the queue's single worker uses it.
	watched map[string]*watchedNamespace
}

// watchedNamespace is a namespace that has a policy, and may have a pod with an underlay interface.
type watchedNamespace struct {
	source   podSource
	pods     watch.Informer[*pod]
	stop     context.CancelFunc
	warnings map[types.UID]writtenWarning
}

// Duty keeps a Warning event on each NetworkPolicy that selects a pod with an uncovered interface, or is too large.
func (s Settings) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	return s.dutyWithTiming(ctx, t, timing{settle: time.Second, podListUpdate: 15 * time.Second, refresh: 20 * time.Minute})
}

func (s Settings) dutyWithTiming(ctx context.Context, t reconcile.Term, delays timing) reconcile.Duty {
	client := t.Cluster.Kube()
	r := &reconciler{
		kube: client, settings: s, timing: delays, caches: t.Caches,
		policies:  policy.NewCache(client),
		networkOf: reconcile.Digest(t.Networks, decodeNetwork),
		queue:     reconcile.NewQueue[string](ctx, "networkpolicies"),
		watched:   map[string]*watchedNamespace{},
	}
	work := func(ctx context.Context) {
		defer r.informers.Wait()
		r.queue.RunWorkers(ctx, 1, t.Log, func(limited context.Context, namespace string) (bool, error) {
			return false, r.reconcile(limited, ctx, namespace)
		})
	}
	return reconcile.Duty{
		Feeds: []reconcile.Loop{r.policies.RunWithContext},
		Needs: []watch.Cache{r.policies, t.Endpoints, t.Blocks},
		Begin: r.addEventHandlers,
		Work:  []reconcile.Loop{work},
	}
}

func (r *reconciler) enqueue(namespace string) { r.queue.AddAfter(namespace, r.timing.settle) }

func (r *reconciler) addEventHandlers() error {
	endpointChanged := func(e *holder.Endpoint) {
		if len(r.policies.By(cache.NamespaceIndex, e.Namespace)) > 0 {
			r.enqueue(e.Namespace)
		}
	}
	definitionChanged := func(*reconcile.Network) {
		for _, namespace := range r.policies.GetIndexer().ListIndexFuncValues(cache.NamespaceIndex) {
			r.enqueue(namespace)
		}
	}
	return errors.Join(
		r.caches.Endpoints.AddTypedIndexers(cache.TypedIndexers[*holder.Endpoint]{
			indexByNamespace: func(e *holder.Endpoint) ([]string, error) { return []string{e.Namespace}, nil },
		}),
		r.caches.Endpoints.On(func(_, is *holder.Endpoint) { endpointChanged(is) }, endpointChanged),
		r.caches.Networks.AddTypedIndexers(cache.TypedIndexers[*reconcile.Network]{indexByUnderlayIPAM: r.underlayIPAMKeys}),
		r.caches.Networks.On(func(was, is *reconcile.Network) {
			if was == nil || r.networkOf(was) != r.networkOf(is) {
				definitionChanged(is)
			}
		}, definitionChanged),
		r.policies.On(
			func(_, is *policy.Policy) { r.enqueue(is.Namespace) },
			func(was *policy.Policy) { r.enqueue(was.Namespace) }),
	)
}

// reconcile updates the events of a namespace's policies, and starts or stops the watch of its pods. A watch
// ends with the context leadership at the latest.
func (r *reconciler) reconcile(ctx, leadership context.Context, namespace string) error {
	policies := policy.NewNamespace(r.policies.By(cache.NamespaceIndex, namespace))
	if len(policies) == 0 {
		r.stopWatch(namespace)
		return nil
	}
	networks := &classifier{Settings: r.settings, kube: r.kube, fetched: map[string]network{}}
	if r.caches.Networks.HasSynced() {
		networks.cached = func(key string) network {
			if n, ok := r.caches.Networks.Get(key); ok {
				return r.networkOf(n)
			}
			return network{}
		}
	}
	defaultNetwork, err := networks.classify(ctx, r.settings.defaultNetwork())
	if err != nil {
		return err
	}
	isDefaultUnderlay := defaultNetwork.kind == kindUnderlay
	needsWatch := slices.ContainsFunc(policies, r.settings.isTooLarge) || r.mayHaveUnderlayPods(namespace, isDefaultUnderlay)
	w := r.watched[namespace]
	if w == nil && !needsWatch {
		return nil
	}
	if w == nil || w.source.keepsAll != isDefaultUnderlay {
		return r.startWatch(leadership, namespace, isDefaultUnderlay)
	}
	if !w.pods.HasSynced() {
		r.enqueue(namespace)
		return nil
	}
	pods, err := r.listExposedPods(ctx, w, networks)
	if err != nil {
		return err
	}
	if err := r.updateEvents(ctx, w, policies, pods); err != nil {
		return err
	}
	if len(pods) == 0 && !needsWatch {
		r.stopWatch(namespace)
	}
	return nil
}

// startWatch starts or restarts the watch of a namespace's pods, and queues the namespace.
func (r *reconciler) startWatch(ctx context.Context, namespace string, keepsAll bool) error {
	w := &watchedNamespace{source: podSource{r.kube.Pods(namespace), keepsAll}}
	if earlier := r.watched[namespace]; earlier != nil {
		earlier.stop()
		w.warnings = earlier.warnings
	}
	w.pods = watch.NewDecodingInformer(w.source, &corev1.Pod{},
		func(stored *corev1.Pod) *pod { return decodePod(stored, r.settings.ClusterNetwork) }, watch.Options[*pod]{})
	ctx, w.stop = context.WithCancel(ctx)
	r.watched[namespace] = w
	r.informers.Go(func() { w.pods.RunWithContext(ctx) })
	r.enqueue(namespace)
	return w.pods.On(func(was, is *pod) {
		if was == nil || !is.hasSameWarnings(was) {
			r.enqueue(namespace)
		}
	}, func(*pod) { r.enqueue(namespace) })
}

func (r *reconciler) stopWatch(namespace string) {
	if w := r.watched[namespace]; w != nil {
		w.stop()
		delete(r.watched, namespace)
	}
}

// listExposedPods returns the pods of a namespace that have underlay interfaces. DRANET's NICs have no
// annotation, and are taken from the pod's endpoint.
func (r *reconciler) listExposedPods(ctx context.Context, w *watchedNamespace, networks *classifier) ([]exposedPod, error) {
	var exposed []exposedPod
	for _, p := range w.pods.All() {
		underlay, err := networks.listUnderlayInterfaces(ctx, p)
		if err != nil {
			return nil, err
		}
		if e, ok := r.caches.Endpoints.Get(p.Namespace + "/" + p.Name); ok && e.Record.PodUID == string(p.UID) {
			for _, a := range e.Record.Addresses {
				if nic := (attachment{a.Interface, dra.Driver}); dra.IsInterface(a.Interface) && !slices.Contains(underlay, nic) {
					underlay = append(underlay, nic)
				}
			}
		}
		if len(underlay) > 0 {
			exposed = append(exposed, exposedPod{p, underlay})
		}
	}
	return exposed, nil
}

// updateEvents updates the event of each policy, and queues the namespace for the next write that is due. Each
// policy is compared with each pod, so the policies that are left after [bounded.WorkTime] come first in a later turn.
func (r *reconciler) updateEvents(ctx context.Context, w *watchedNamespace, policies []*policy.Policy, pods []exposedPod) error {
	warnings := map[types.UID]writtenWarning{}
	var errs []error
	var work time.Duration
	slices.SortFunc(policies, func(x, y *policy.Policy) int {
		return cmp.Or(w.warnings[x.UID].checkedAt.Compare(w.warnings[y.UID].checkedAt), strings.Compare(x.Name, y.Name))
	})
	for _, p := range policies {
		last := w.warnings[p.UID]
		if work > bounded.WorkTime {
			warnings[p.UID] = last
			r.queue.AddAfter(p.Namespace, r.timing.podListUpdate)
			continue
		}
		began := time.Now()
		next := r.settings.newWarning(p, findGaps(p, pods))
		work += time.Since(began)
		written, due, err := r.updateEvent(ctx, p, next, last)
		if err != nil {
			written, errs = last, append(errs, err)
		} else if due > 0 {
			r.queue.AddAfter(p.Namespace, due)
		}
		written.checkedAt = began
		warnings[p.UID] = written
	}
	w.warnings = warnings
	return errors.Join(errs...)
}

// indexByUnderlayIPAM indexes the NetworkAttachmentDefinitions of underlay networks under one of two keys:
// holdfastIPAM if the endpoints show which of their pods need a warning, and otherwise otherIPAM.
const (
	indexByUnderlayIPAM = "ipam"
	holdfastIPAM        = "holdfast"
	otherIPAM           = "other"
)

func (r *reconciler) underlayIPAMKeys(cached *reconcile.Network) ([]string, error) {
	switch n := r.networkOf(cached); {
	case n.kind == kindRouted, n.kind == kindUnknown:
		return nil, nil
	case n.canBeFiltered(), n.usesHoldfastIPAM && !r.settings.Enforced:
		return []string{holdfastIPAM}, nil
	}
	return []string{otherIPAM}, nil
}

// mayHaveUnderlayPods decides from the caches whether the pods of a namespace are worth a watch. Usually the
// namespace's endpoints answer that. If the cluster can have underlay pods without an endpoint, only a watch
// finds them.
func (r *reconciler) mayHaveUnderlayPods(namespace string, isDefaultUnderlay bool) bool {
	if len(r.caches.Networks.By(indexByUnderlayIPAM, otherIPAM)) > 0 {
		return true
	}
	hasUnderlayNetwork := isDefaultUnderlay || len(r.caches.Networks.By(indexByUnderlayIPAM, holdfastIPAM)) > 0
	if hasUnderlayNetwork && r.settings.SomePodsLackEndpoints {
		return true
	}
	mayBeUnderlay := func(a lease.EndpointAddress) bool {
		return a.Interface != cluster.FirstInterface || hasUnderlayNetwork && !r.isRouted(a)
	}
	return slices.ContainsFunc(r.caches.Endpoints.By(indexByNamespace, namespace), func(e *holder.Endpoint) bool {
		if r.settings.Enforced && !strings.HasPrefix(e.Record.OwnerKind, "VirtualMachine") {
			return slices.ContainsFunc(e.Record.Addresses, func(a lease.EndpointAddress) bool { return dra.IsInterface(a.Interface) })
		}
		return slices.ContainsFunc(e.Record.Addresses, mayBeUnderlay)
	})
}

// isRouted reports whether an address belongs to the network in which Holdfast routes between the nodes.
func (r *reconciler) isRouted(a lease.EndpointAddress) bool {
	block, ok := r.caches.Blocks.Get(lease.Name(lease.BlockOf(a.Addr)))
	return ok && block.Routed.Has(lease.Offset(a.Addr))
}
