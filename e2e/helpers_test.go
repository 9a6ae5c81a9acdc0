//go:build e2e

//scenario:covers internal/ipam/selection/instances.go internal/ipam/selection/static.go

package e2e

import (
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A ConfigMap plays the object of an operator that gives the same annotations to all its pods. They name no pool.
func TestOperatorsJobAndPoolerLeaveTheListedAddressesToItsInstances(t *testing.T) {
	s := begin(t, "helpers")
	s.wholePool("p", "10.6.196.1-10.6.196.5")
	operated, err := s.cluster.Kube.CoreV1().ConfigMaps(s.namespace).Create(s.ctx, &corev1.ConfigMap{Name: "pg"}, metav1.CreateOptions{})
	s.must(err)
	owners := []metav1.OwnerReference{{APIVersion: "v1", Kind: "ConfigMap", Name: operated.Name, UID: operated.UID, Controller: new(true)}}
	inherit := func(t *corev1.PodTemplateSpec) {
		delete(t.Annotations, poolAnnotation)
		t.Annotations["holdfast.dev/keep-address"], t.Annotations["holdfast.dev/addresses"] = "true", "10.6.196.1, 10.6.196.2, 10.6.196.3"
	}

	s.deployment("pooler", 1, template("pooler", "", inherit))
	job := template("initdb", "", inherit, func(t *corev1.PodTemplateSpec) { t.Spec.RestartPolicy = corev1.RestartPolicyNever })
	_, err = s.cluster.Kube.BatchV1().Jobs(s.namespace).Create(s.ctx, &batchv1.Job{Name: "pg-1-initdb", OwnerReferences: owners, Spec: batchv1.JobSpec{Template: job}}, metav1.CreateOptions{})
	s.must(err)
	s.within("10.6.196.4", "10.6.196.5", append(s.ready("pooler", 1), s.ready("initdb", 1)...))
	s.bare("pg-1", template("pg", "", inherit, func(t *corev1.PodTemplateSpec) { t.OwnerReferences = owners }))
	s.within("10.6.196.2", "10.6.196.2", s.ready("pg", 1))
	if warnings := s.warningEvents(); strings.Contains(warnings, "annotation") {
		t.Errorf("the pods get advice: %s", warnings)
	}
	s.must(s.kubectl("", "delete", "configmap", "pg", "--cascade=foreground"))
}

// warningEvents returns the texts of the warnings in the scenario's namespace.
func (s *scenario) warningEvents() string {
	s.Helper()
	printed, err := s.cluster.Kubectl(s.ctx, "", "--namespace", s.namespace, "get", "events", "--field-selector=type=Warning", "--output=jsonpath={.items[*].message}")
	s.must(err)
	return printed
}
