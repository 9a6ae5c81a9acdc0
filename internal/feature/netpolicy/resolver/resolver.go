// Package resolver is the controller's part in enforcing NetworkPolicies. It turns the nodes' reports and the policies'
// selectors into AddressSets, so that no agent has to watch the pods of other nodes.
//
// It works only for namespaces in which a node reports an isolated pod, and watches no pod until there is one. A pod's
// addresses come from its status, which the kubelet writes, and from the report of the node that has their lease.
package resolver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// settle is how long changes are collected. Every agent receives each write.
	settle = 100 * time.Millisecond
	// concurrentWrites is how many sets are written at once.
	concurrentWrites = 8
	// everything is the only key of the queue.
	everything = "all"
)

type resolver struct {
	reconcile.Term
	queue    reconcile.Queue[string]
	reports  watch.Informer[*report]
	stored   watch.Informer[*v1alpha1.AddressSet]
	policies watch.Informer[*policy.Policy]
	// policies, pods and namespaces are filled from the first call of need.
	pods       watch.Informer[*pod]
	namespaces watch.Informer[*corev1.Namespace]
	need       func()

	// view is the one from which resolved was computed. Only the queue's single worker uses them.
	view     view
	resolved map[string]resolvedSet
}

type resolvedSet struct {
	matcher policy.Matcher
	spec    v1alpha1.AddressSetSpec
}

// Duty keeps the AddressSets current.
func Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	kube, kinds, isNeeded := t.Cluster.Kube(), t.Cluster.Kinds(), make(chan struct{})
	r := &resolver{
		Term: t, queue: reconcile.NewQueue[string](ctx, "addresssets"), need: sync.OnceFunc(func() { close(isNeeded) }),
		reports:  watch.NewDecodingInformer(kinds.NodeReports(), &v1alpha1.NodeReport{}, decodeReport, watch.Options[*report]{}),
		stored:   watch.New(kinds.AddressSets(), &v1alpha1.AddressSet{}, watch.Options[*v1alpha1.AddressSet]{}),
		policies: policy.NewCache(kube),
		pods: watch.NewDecodingInformer(kube.Pods(metav1.NamespaceAll), &corev1.Pod{}, decodePod,
			watch.Options[*pod]{Narrow: func(o *metav1.ListOptions) { o.FieldSelector = policy.LivePods }}),
		namespaces: watch.New(kube.Namespaces(), &corev1.Namespace{}, watch.Options[*corev1.Namespace]{
			Slim: func(n *corev1.Namespace) { *n = corev1.Namespace{ObjectMeta: bounded.NamespaceMeta(&n.ObjectMeta)} },
		}),
	}
	whenNeeded := func(feed reconcile.Loop) reconcile.Loop {
		return func(ctx context.Context) {
			select {
			case <-isNeeded:
				feed(ctx)
			case <-ctx.Done():
			}
		}
	}
	return reconcile.Duty{
		Feeds: []reconcile.Loop{
			r.reports.RunWithContext, r.stored.RunWithContext,
			whenNeeded(r.policies.RunWithContext), whenNeeded(r.pods.RunWithContext), whenNeeded(r.namespaces.RunWithContext),
		},
		Needs: []watch.Cache{r.reports, r.stored, t.Blocks},
		Begin: r.addEventHandlers,
		Work:  r.queue.Workers(1, t.Log, r.reconcile),
	}
}

func (r *resolver) addEventHandlers() error {
	return errors.Join(
		follow(r, r.reports, nil), follow(r, r.stored, nil), follow(r, r.policies, nil), follow(r, r.pods, (*pod).isSameAs),
		follow(r, r.namespaces, func(was, is *corev1.Namespace) bool { return maps.Equal(was.Labels, is.Labels) }),
		follow(r, r.Blocks, func(was, is *ipblock.Object) bool { return reflect.DeepEqual(was.Block.Leases, is.Block.Leases) }),
	)
}

// follow queues the work after each change in a cache, except after those that isSame accepts.
func follow[T watch.Object](r *resolver, objects watch.Informer[T], isSame func(was, is T) bool) error {
	return objects.On(func(was, is T) {
		if was == *new(T) || isSame == nil || !isSame(was, is) {
			r.queue.AddAfter(everything, settle)
		}
	}, func(T) { r.queue.AddAfter(everything, settle) })
}

func (r *resolver) reconcile(ctx context.Context, _ string) (again bool, _ error) {
	var c claims
	if reports := r.reports.All(); len(reports) > 0 {
		var blocks []*lease.Block
		for _, b := range r.Blocks.All() {
			if b.Err == nil {
				blocks = append(blocks, &b.Block)
			}
		}
		c = newClaims(reports, blocks)
	}
	wanted := map[string]v1alpha1.AddressSetSpec{}
	for name, groups := range c.sets() {
		wanted[name] = r.encode(name, nil, groups)
	}
	if len(wanted) == 0 {
		r.view, r.resolved = nil, nil
		return false, r.write(ctx, wanted)
	}
	r.need()
	if !watch.WaitForCacheSync(ctx, r.policies, r.pods, r.namespaces) {
		return true, nil
	}
	r.resolveSelectors(c)
	for name, s := range r.resolved {
		wanted[name] = s.spec
	}
	return false, r.write(ctx, wanted)
}

// resolveSelectors updates the sets that the policies of isolated pods need. It computes only those again that a
// changed pod was in or is in.
func (r *resolver) resolveSelectors(c claims) {
	now, resolved := newView(r.namespaces.All(), r.pods.All(), c), map[string]resolvedSet{}
	left, came := r.view.without(now), now.without(r.view)
	for namespace := range c.isolated {
		for _, p := range policy.NewNamespace(r.policies.By(cache.NamespaceIndex, namespace)) {
			for name, selector := range p.Sets {
				if _, isDone := resolved[name]; isDone {
					continue
				}
				s, isKnown := r.resolved[name]
				if !isKnown {
					s.matcher = policy.NewMatcher(selector)
				}
				if !isKnown || left.resolve(s.matcher, selector.Port) != nil || came.resolve(s.matcher, selector.Port) != nil {
					s.spec = r.encode(name, &selector, now.resolve(s.matcher, selector.Port))
				}
				resolved[name] = s
			}
		}
	}
	r.view, r.resolved = now, resolved
}

func (r *resolver) encode(name string, selector *v1alpha1.PodSelector, groups []rules.Group) v1alpha1.AddressSetSpec {
	stored, isWhole := policy.EncodeGroups(groups)
	if !isWhole {
		r.Log.Warn("the AddressSet " + name + " is too large, and lacks its last addresses")
	}
	return v1alpha1.AddressSetSpec{Selector: selector, Groups: stored}
}

// write makes the API server have exactly the wanted sets. A write from an outdated cache fails, and the cache's next
// change queues the work again.
func (r *resolver) write(ctx context.Context, wanted map[string]v1alpha1.AddressSetSpec) error {
	client := r.Cluster.Kinds().AddressSets()
	var writes errgroup.Group
	writes.SetLimit(concurrentWrites)
	start := func(name string, write func() error) {
		writes.Go(func() error {
			if err := write(); err != nil {
				return fmt.Errorf("write AddressSet %s: %w", name, reconcile.WrapIfWriteConflict(err))
			}
			return nil
		})
	}
	for name, spec := range wanted {
		switch old, exists := r.stored.Get(name); {
		case !exists:
			start(name, func() error {
				_, err := client.Create(ctx, &v1alpha1.AddressSet{Name: name, Spec: spec}, metav1.CreateOptions{})
				return err
			})
		case !equality.Semantic.DeepEqual(old.Spec, spec):
			start(name, func() error {
				_, err := client.Update(ctx, &v1alpha1.AddressSet{ObjectMeta: old.ObjectMeta, Spec: spec}, metav1.UpdateOptions{})
				return err
			})
		}
	}
	for _, old := range r.stored.All() {
		if _, isWanted := wanted[old.Name]; !isWanted {
			start(old.Name, func() error {
				return client.Delete(ctx, old.Name, metav1.DeleteOptions{Preconditions: &metav1.Preconditions{ResourceVersion: &old.ResourceVersion}})
			})
		}
	}
	return writes.Wait()
}
