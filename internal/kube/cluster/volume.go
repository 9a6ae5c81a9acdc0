package cluster

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// maxClaimReads limits the PersistentVolumeClaims that are read for one pod.
const maxClaimReads = 16

// TiedVolume is a volume that outlives its pod, and works only on some nodes.
type TiedVolume struct {
	// Claim is the name of its PersistentVolumeClaim.
	Claim string
	Nodes *corev1.NodeSelector
}

// ReadTiedVolumes returns the tied volumes of a pod. It leaves out those that are not provisioned yet, and those that
// the caller may not read.
func ReadTiedVolumes(ctx context.Context, client *kube.Clients, pod *corev1.Pod) (tied []TiedVolume, _ error) {
	reads := 0
	for _, v := range pod.Spec.Volumes {
		if v.PersistentVolumeClaim == nil || len(validation.IsDNS1123Subdomain(v.PersistentVolumeClaim.ClaimName)) > 0 {
			continue
		}
		if reads++; reads > maxClaimReads {
			break
		}
		name := v.PersistentVolumeClaim.ClaimName
		nodes, err := readNodesOfVolume(ctx, client, pod.Namespace, name)
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) {
			return nil, fmt.Errorf("read the volume of PersistentVolumeClaim %s/%s: %w", pod.Namespace, name, err)
		}
		if nodes != nil {
			tied = append(tied, TiedVolume{name, nodes})
		}
	}
	return tied, nil
}

// readNodesOfVolume returns the nodes on which the volume of a PersistentVolumeClaim works, or nil for all.
func readNodesOfVolume(ctx context.Context, client *kube.Clients, namespace, name string) (*corev1.NodeSelector, error) {
	claim, err := client.VolumeClaims(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil || claim.Status.Phase != corev1.ClaimBound { // A tenant can name any volume in the spec.
		return nil, err
	}
	volume, err := client.Volumes().Get(ctx, claim.Spec.VolumeName, metav1.GetOptions{})
	if err != nil || volume.Spec.NodeAffinity == nil {
		return nil, err
	}
	return volume.Spec.NodeAffinity.Required, nil
}
