package why

import (
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// JudgeWorkload returns the findings that `kubectl apply` prints for a workload, and those about its waiting pods. It gives
// an error to the workload's interfaces for which an update hangs now.
func (c *PoolChoiceInputs) JudgeWorkload(ctx context.Context, w *Workload, explained []InterfacePoolChoice) (found []forecast.Finding) {
	judged := w.Workload
	if w.Kind == "DaemonSet" {
		judged.Replicas = c.CountCandidateNodes(w.Pods[0])
	}
	for _, pod := range w.Waiting {
		if f, isOutdated := w.JudgeWaitingPod(pod); isOutdated {
			found = append(found, f)
		}
	}
	found = append(found, c.Facts(w.Pods[0]).JudgeWorkload(ctx, &judged)...)
	if len(w.Waiting) > 0 && !w.IsUpdating { // These pods wait for something else.
		found = slices.DeleteFunc(found, func(f forecast.Finding) bool { return f.Reason == forecast.UpdateHangs })
	}
	for _, f := range found {
		for i := range explained {
			a := &explained[i]
			if isOwn := a.Namespace == w.Namespace && a.Pod == w.Name && a.Name == f.Interface; isOwn && f.Reason == forecast.UpdateHangs && w.IsUpdating {
				a.fail("%s", f.Error())
			}
		}
	}
	return found
}

// JudgePod returns the findings for a pod of the cluster. owner is its workload, and may be nil. It gives an error to each
// interface that the pod has named since it started. wasRefused is set if an attempt to start the pod has failed.
func (c *PoolChoiceInputs) JudgePod(ctx context.Context, pod *corev1.Pod, owner *Workload, wasRefused bool, explained []InterfacePoolChoice) (found []forecast.Finding) {
	for i := range explained {
		a := &explained[i]
		isOpen := len(a.Has) == 0 && (!a.Foreign || len(cluster.NetworkStatus(pod)) > 0)
		if f, isMissing := forecast.JudgeRunningInterface(pod, a.Name); isMissing && isOpen {
			a.Foreign, a.Pools = false, nil
			a.fail("%s", f.Error())
		}
	}
	waits := wasRefused || slices.ContainsFunc(explained, func(a InterfacePoolChoice) bool { return a.Error != "" && !a.Foreign })
	if owner != nil && waits {
		owner.Waiting, c.Resources[owner.Pods[0]] = []*corev1.Pod{pod}, c.Resources[pod]
		found = slices.DeleteFunc(c.JudgeWorkload(ctx, owner, nil), func(f forecast.Finding) bool {
			return !slices.Contains([]forecast.Reason{forecast.OutdatedPod, forecast.UpdateHangs, forecast.TooFewAddresses}, f.Reason)
		})
	}
	return append(found, c.Facts(pod).JudgePod(pod)...)
}

// IsRefused reports whether a pod's own annotations keep it from getting a new address.
func (c *PoolChoiceInputs) IsRefused(pod *corev1.Pod) bool {
	return slices.ContainsFunc(c.Facts(pod).JudgePod(pod), func(f forecast.Finding) bool {
		return f.Reason == forecast.NoAddress || f.Reason == forecast.InvalidAnnotation
	})
}

// WithoutRepetitions drops the findings that the explanations have already. Those know each node and the kept addresses, so
// they alone say whether an interface gets an address.
func WithoutRepetitions(found []forecast.Finding, explained []InterfacePoolChoice) (left []forecast.Finding) {
	for _, f := range found {
		isSaid := slices.ContainsFunc(explained, func(a InterfacePoolChoice) bool { return strings.Contains(a.Error+a.NoNewAddress, f.Cause) })
		if !isSaid && f.Reason != forecast.NoAddress && !slices.Contains(left, f) {
			left = append(left, f)
		}
	}
	return left
}
