// Package refusals gives each pod that gets no network a short event. It follows the kubelets' events, because no
// program of Holdfast runs when another plugin refuses a pod.
//
// One watch serves the cluster. An API server has no cache of events, so a watch or a list for each node or pod
// would read all of them from etcd.
package refusals

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/time/rate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/refusal"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

const (
	// A tenant can write events, so each namespace has a budget of its own. A pod beyond it gets its event after a
	// later attempt.
	eventsPerSecond, eventBurst = 2, 100
	// rememberedKeys and memoryTime limit what is remembered of pods and of namespaces.
	rememberedKeys, memoryTime = 4096, time.Hour
	// watchPause and errorPause are the times between two watches.
	watchPause, errorPause = time.Second, 15 * time.Second
)

type reporter struct {
	explainer *refusal.Explainer
	// recorder is not shared with other duties, whose events a flood would displace.
	recorder record.EventRecorder
	budgets  *cache.LRUExpireCache
	// reportedByAgent has the pods whose missing master an agent has reported.
	reportedByAgent *cache.LRUExpireCache
}

// Duty reports refused pods.
func Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	client := t.Cluster.Kube()
	r := &reporter{
		explainer: refusal.NewExplainer(), recorder: kube.NewEventRecorder(ctx, client, ""),
		budgets: cache.NewLRUExpireCache(rememberedKeys), reportedByAgent: cache.NewLRUExpireCache(rememberedKeys),
	}
	return reconcile.Duty{Work: []reconcile.Loop{func(ctx context.Context) {
		for pause := time.Duration(0); clock.Sleep(ctx, pause, nil); {
			pause = watchPause
			if err := r.followNewEvents(ctx, client.Events(metav1.NamespaceAll)); err != nil && ctx.Err() == nil {
				t.Log.Warn("follow the events of pods", "outcome", "error", "err", err)
				pause = errorPause
			}
		}
	}}}
}

// followNewEvents handles the warnings about pods from now on, until the watch ends. Earlier ones need no list,
// because a kubelet repeats its attempt.
func (r *reporter) followNewEvents(ctx context.Context, events *kube.Events) error {
	now, err := events.List(ctx, metav1.ListOptions{Limit: 1})
	if err != nil {
		return fmt.Errorf("list events: %w", err)
	}
	changes, err := events.Watch(ctx, metav1.ListOptions{ResourceVersion: now.ResourceVersion, FieldSelector: "type=Warning,involvedObject.kind=Pod"})
	if err != nil {
		return fmt.Errorf("watch events: %w", err)
	}
	defer changes.Stop()
	for change := range changes.ResultChan() {
		if e, ok := change.Object.(*corev1.Event); ok && change.Type != watch.Deleted {
			panics.GuardOf(ctx).Run("handle a change", e, func() { r.handle(e) })
		}
	}
	return nil
}

func (r *reporter) handle(e *corev1.Event) {
	about := &e.InvolvedObject
	if about.Namespace != e.Namespace { // A tenant's event must not cause one in another namespace.
		return
	}
	pod := kube.PodReference(e.Namespace, bounded.Name(about.Name), types.UID(bounded.Name(string(about.UID))))
	if refusal.IsFromAgent(e) {
		r.reportedByAgent.Add(*pod, true, memoryTime)
	}
	if e.Reason != refusal.KubeletReason || !r.budgetOf(e.Namespace).Allow() {
		return
	}
	found, isAboutNetwork := r.explainer.Explain(bounded.Shorten(e.Message, bounded.LogBytes))
	_, isReported := r.reportedByAgent.Get(*pod)
	if isKnown := found.LacksMaster && isReported; isAboutNetwork && !isKnown {
		r.recorder.Event(pod, corev1.EventTypeWarning, refusal.Reason, found.String())
	}
}

func (r *reporter) budgetOf(namespace string) *rate.Limiter {
	if budget, ok := r.budgets.Get(namespace); ok {
		return budget.(*rate.Limiter)
	}
	budget := rate.NewLimiter(eventsPerSecond, eventBurst)
	r.budgets.Add(namespace, budget, memoryTime)
	return budget
}
