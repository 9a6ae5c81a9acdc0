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

// OtherPods returns the other pods of a pod's virtual machine that have not ended, by a quorum read.
func OtherPods(ctx context.Context, c *cluster.Client, pod *corev1.Pod, machine string) ([]corev1.Pod, error) {
	pods, err := c.Kube().Pods(pod.Namespace).List(ctx, metav1.ListOptions{LabelSelector: identity.InstanceSelector(pod)})
	if err != nil {
		return nil, fmt.Errorf("list the pods of virtual machine %s/%s: %w", pod.Namespace, machine, err)
	}
	return slices.DeleteFunc(pods.Items, func(other corev1.Pod) bool {
		of, _ := identity.MachineOf(&other)
		return of != machine || other.UID == pod.UID || cluster.Ended(&other)
	}), nil
}

// errMigrating is returned until the later pod of a virtual machine has ended, or the earlier one.
var errMigrating = errors.New("the endpoint shows a later pod of the virtual machine")

// awaitLater returns errMigrating if the endpoint of a pod's virtual machine shows a later pod that goes on. If the
// machine migrates to other networks, each of the two nodes has leases of it.
func (w *Writer) awaitLater(ctx context.Context, pod *corev1.Pod, e *lease.Endpoint) error {
	others, err := OtherPods(ctx, w.Cluster, pod, e.Pod)
	for _, other := range others {
		later := pod.CreationTimestamp.Before(&other.CreationTimestamp) || identity.IsMigrationTarget(&other) && !identity.IsMigrationTarget(pod)
		if string(other.UID) == e.PodUID && later {
			return errMigrating
		}
	}
	return err
}
