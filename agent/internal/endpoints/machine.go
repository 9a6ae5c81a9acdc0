package endpoints

import (
	"context"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// OtherPodsOfVirtualMachine lists the pods of a virtual machine, except the given pod and pods that have
// ended. It uses a quorum read.
func OtherPodsOfVirtualMachine(ctx context.Context, c *cluster.Client, pod *corev1.Pod, machine string) ([]corev1.Pod, error) {
	pods, err := cluster.ListPods(ctx, c.Kube().Pods(pod.Namespace), metav1.ListOptions{LabelSelector: identity.VirtualMachinePodSelector(pod)})
	if err != nil {
		return nil, fmt.Errorf("list the pods of virtual machine %s/%s: %w", pod.Namespace, machine, err)
	}
	return slices.DeleteFunc(pods, func(other corev1.Pod) bool {
		of, _ := identity.VirtualMachineNameOf(&other)
		return of != machine || other.UID == pod.UID || cluster.HasTerminalPhase(&other)
	}), nil
}

// errVirtualMachineMigrating means that a virtual machine is migrating, and that its endpoint belongs to the
// newer pod. The error lasts until one of the two pods has ended.
var errVirtualMachineMigrating = errors.New("the endpoint shows a later pod of the virtual machine")

// checkNoNewerVirtualMachinePod returns [errVirtualMachineMigrating] if the virtual machine's SpiderEndpoint
// names a pod that is newer than the given pod and has not ended. The lease alone does not show which pod is
// current: if the machine migrates to different networks, the source and target nodes both have leases for
// it.
func (w *Writer) checkNoNewerVirtualMachinePod(ctx context.Context, pod *corev1.Pod, e *lease.Endpoint) error {
	others, err := OtherPodsOfVirtualMachine(ctx, w.Cluster, pod, e.Pod)
	for _, other := range others {
		onlyOtherIsTarget := identity.IsMigrationTarget(&other) && !identity.IsMigrationTarget(pod)
		later := pod.CreationTimestamp.Before(&other.CreationTimestamp) || onlyOtherIsTarget
		if string(other.UID) == e.PodUID && later {
			return errVirtualMachineMigrating
		}
	}
	return err
}
