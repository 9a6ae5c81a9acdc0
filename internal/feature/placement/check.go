package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// A waiting pod is checked again after the time that it has waited, within these bounds. That finds the changes that
// are not watched, such as those of its namespace, its SpiderEndpoint or its Job.
const (
	minRecheckDelay = 30 * time.Second
	maxRecheckDelay = 10 * time.Minute
)

// checkPod deletes a pod whose affinity is outdated, or records an event that says why it does not start.
func (r *reconciler) checkPod(ctx context.Context, key string) error {
	pod, err := r.fetchPlacedPod(ctx, key)
	if err != nil {
		return err
	}
	if pod == nil {
		r.events.Set(key)
		return nil
	}
	r.queue.AddAfter(key, min(max(time.Since(pod.CreationTimestamp.Time), minRecheckDelay), maxRecheckDelay))
	e, err := r.explain(ctx, pod)
	if err != nil {
		return fmt.Errorf("judge the node of pod %s: %w", key, err)
	}
	lacksOnlyRoom := e.WrongNode == "" && !e.Outdated && e.HasOpenNode() // The scheduler's event says that.
	if !e.Blocked || lacksOnlyRoom {
		r.events.Set(key)
		return nil
	}
	message := "the pod " + describeProblem(&e)
	if e.Outdated {
		obstacle, err := r.findObstacle(ctx, key, pod, &e)
		if err != nil {
			return err
		}
		if obstacle == "" {
			if err = r.deletePod(ctx, pod, &e); !apierrors.IsForbidden(err) && !apierrors.IsInvalid(err) && !apierrors.IsBadRequest(err) {
				return err
			}
			obstacle = fmt.Sprintf("the API server refuses that (%.300s)", errors.Unwrap(err))
		}
		message += ". Holdfast leaves it, because " + obstacle
	}
	r.events.Set(key, reconcile.Warning(*kube.PodReference(pod.Namespace, pod.Name, pod.UID), "Misplaced", message+". To do: "+strings.Join(e.Advice, "; ")))
	return nil
}

// fetchPlacedPod reads a pod that may be misplaced, and returns nil for any other. The cache spares most requests.
func (r *reconciler) fetchPlacedPod(ctx context.Context, key string) (*corev1.Pod, error) {
	pods := r.pods.Load()
	if pods == nil {
		return nil, nil
	}
	cached, ok := pods.Get(key)
	if !ok || !cached.isPlaced {
		return nil, nil
	}
	pod, err := r.Kube.Pods(cached.Namespace).Get(ctx, cached.Name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("read pod %s: %w", key, err)
	}
	if err != nil || !r.isPlaced(pod) {
		return nil, nil
	}
	return pod, nil
}

// explain judges a pod. The result is empty for a pod that takes too long.
func (r *reconciler) explain(ctx context.Context, pod *corev1.Pod) (e affinity.Explanation, err error) {
	in, err := r.Reader.ReadInputs(ctx, affinity.Unbound(pod), r.Caches.Nodes.Get)
	if err != nil {
		return e, err
	}
	in.OneNodeIsEnough = true
	judge := func(nodes []*corev1.Node, volumes ...cluster.TiedVolume) affinity.Explanation {
		computing, cancel := context.WithTimeout(ctx, bounded.WorkTime)
		defer cancel()
		in.Expired = computing.Done()
		if e := in.Explain(pod, nodes, volumes...); computing.Err() == nil {
			return e
		}
		return affinity.Explanation{}
	}
	if pod.Spec.NodeName != "" { // A pod on a suitable node needs no look at the other nodes.
		if node, ok := r.Caches.Nodes.Get(pod.Spec.NodeName); !ok || !judge([]*corev1.Node{node}).Blocked {
			return e, nil
		}
	}
	volumes, err := cluster.ReadTiedVolumes(ctx, r.Kube, pod)
	if err != nil {
		return e, err
	}
	return judge(r.allNodes(), volumes...), nil
}

// findObstacle returns why an outdated pod is not deleted now. If there is no reason, the deletion counts for its owner.
func (r *reconciler) findObstacle(ctx context.Context, key string, pod *corev1.Pod, e *affinity.Explanation) (string, error) {
	if obstacle := affinity.ObstacleToDeletion(pod); obstacle != "" {
		return obstacle, nil
	}
	if obstacle, err := r.findObstacleOfJob(ctx, pod); obstacle != "" || err != nil {
		return obstacle, err
	}
	owner := ownerKeyOf(pod)
	wait, isOver := r.rounds.admit(demand{owner, e.Needs}, pod.CreationTimestamp.Time, r.newestPodOf(owner), time.Now())
	const check = "check that the API server reaches Holdfast's webhook"
	switch {
	case isOver:
		return fmt.Sprintf("it has replaced its owner's pods %d times in vain (%s)", maxRounds, check), nil
	case wait > 0:
		r.queue.AddAfter(key, wait)
		return "it has just replaced its owner's pods, and tries again later (" + check + ")", nil
	}
	return "", nil
}

// newestPodOf returns when the last of an owner's waiting pods was created.
func (r *reconciler) newestPodOf(owner string) (newest time.Time) {
	if pods := r.pods.Load(); pods != nil {
		for _, p := range pods.By(indexByOwner, owner) {
			if p.CreationTimestamp.After(newest) {
				newest = p.CreationTimestamp.Time
			}
		}
	}
	return newest
}

// deletePod deletes a pod unless it has changed. The owner gets the event too, because it outlives the pod.
func (r *reconciler) deletePod(ctx context.Context, pod *corev1.Pod, e *affinity.Explanation) error {
	unchanged := &metav1.Preconditions{UID: &pod.UID, ResourceVersion: &pod.ResourceVersion}
	err := r.Kube.Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{Preconditions: unchanged})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("delete pod %s/%s: %w", pod.Namespace, pod.Name, reconcile.WrapIfWriteConflict(err))
	}
	r.log.Info("deleted a pod whose node affinity was outdated", "namespace", pod.Namespace, "pod", pod.Name, "node", pod.Spec.NodeName)
	message := fmt.Sprintf("pod %s %s. Holdfast deletes it, so that its successor gets the node affinity that is right now", pod.Name, describeProblem(e))
	owner := bounded.Meta(&pod.ObjectMeta).OwnerReferences[0]
	ofOwner := &corev1.ObjectReference{APIVersion: owner.APIVersion, Kind: owner.Kind, Namespace: pod.Namespace, Name: owner.Name, UID: owner.UID}
	r.Caches.Events.Event(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, "PodReplaced", message)
	r.Caches.Events.Event(ofOwner, corev1.EventTypeWarning, "PodReplaced", message)
	return nil
}

// describeProblem returns a phrase that follows the name of a blocked pod. A tenant can write the reasons.
func describeProblem(e *affinity.Explanation) string {
	return e.Problem() + " (" + bounded.Shorten(strings.Join(slices.Concat(e.Reasons, e.Warnings), "; "), bounded.MessageBytes/4) + ")"
}
