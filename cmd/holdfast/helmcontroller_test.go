package main

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func TestControllerLeavesTheWorkersOnceHelmFindsAControlPlane(t *testing.T) {
	c := newHelmCluster(t)
	selectsWorkers := func() bool {
		t.Helper()
		c.run(t, c.helm, "upgrade", "--install", "holdfast", "./holdfast", "--no-hooks", "--disable-openapi-validation", "--set=coordinator.enabled=false")
		if deployments := c.run(t, c.kubectl, "get", "deployments", "--output=name"); deployments != "" {
			t.Errorf("beside the DaemonSet, there is %s", deployments)
		}
		set := apitest.Must[*appsv1.DaemonSet](t)(c.kube.AppsV1().DaemonSets("kube-system").Get(t.Context(), "holdfast-controller", metav1.GetOptions{}))
		worker := &corev1.Node{Labels: map[string]string{corev1.LabelOSStable: "linux"}}
		return apitest.Must[bool](t)(nodeaffinity.GetRequiredNodeAffinity(&corev1.Pod{Spec: set.Spec.Template.Spec}).Match(worker))
	}
	if !selectsWorkers() {
		t.Error("without a control plane, no node has a controller")
	}
	c.run(t, c.kubectl, "label", "node", "worker", "node-role.kubernetes.io/control-plane=")
	if selectsWorkers() {
		t.Error("beside a control plane, workers have a controller")
	}
}
