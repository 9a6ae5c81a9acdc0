//go:build e2e

package e2e

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A ConfigMap plays the object of an operator that makes its pods itself.
func TestOperatorsPodKeepsItsAddressUntilItsOwnerEnds(t *testing.T) {
	s := begin(t, "operator", "Kubernetes' garbage collector deletes an endpoint with its owner")
	pool := s.pool("p", "10.6.22.1-10.6.22.9")
	owner, err := s.cluster.Kube.CoreV1().ConfigMaps(s.namespace).Create(s.ctx, &corev1.ConfigMap{Name: "pg"}, metav1.CreateOptions{})
	s.must(err)
	pod := template("pg", pool, annotated("holdfast.dev/keep-address", "true"), func(t *corev1.PodTemplateSpec) {
		controller := true
		t.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "ConfigMap", Name: owner.Name, UID: owner.UID, Controller: &controller}}
	})
	s.bare("pg-1", pod)
	before := s.ready("pg", 1)
	s.cordon(before[0].Spec.NodeName) // the next pods are on another node
	for range 2 {
		s.must(s.kubectl("", "delete", "pod", "pg-1"))
		s.bare("pg-1", pod)
		after := s.ready("pg", 1, before...)
		s.keeps(before, after)
		before = after
	}
	s.must(s.kubectl("", "delete", "configmap", "pg"))
	s.counts(2*time.Minute, pool, 0)
}
