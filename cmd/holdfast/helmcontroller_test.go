package main

import (
	"os"
	"path/filepath"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// hasControllers checks whether the controller's DaemonSet selects a worker, and whether there is a Deployment.
func (c *helmCluster) hasControllers(t *testing.T, after string, onEveryWorker, deployment bool) {
	t.Helper()
	set := apitest.Must[*appsv1.DaemonSet](t)(c.kube.AppsV1().DaemonSets("kube-system").Get(t.Context(), "holdfast-controller", metav1.GetOptions{}))
	worker := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{corev1.LabelOSStable: "linux"}}}
	if got := apitest.Must[bool](t)(nodeaffinity.GetRequiredNodeAffinity(&corev1.Pod{Spec: set.Spec.Template.Spec}).Match(worker)); got != onEveryWorker {
		t.Errorf("after %s, the DaemonSet selects workers: %t, want %t", after, got, onEveryWorker)
	}
	if got := c.run(t, c.kubectl, "get", "deployments", "--output=name") != ""; got != deployment {
		t.Errorf("after %s, there is a Deployment: %t, want %t", after, got, deployment)
	}
}

func TestAppliedManifestTakesTheControllerOffTheWorkersWithoutPruning(t *testing.T) {
	c := newHelmCluster(t)
	c.unpackRelease(t, "ea0466c6") // This is the last release whose manifest has a controller on every node.
	for _, side := range []string{"--server-side=true", "--server-side=false"} {
		apply := func(chart string) {
			t.Helper()
			manifest := c.run(t, c.helm, "template", "holdfast", chart, "--kube-version=1.37.0", "--show-only=templates/controller.yaml")
			if err := os.WriteFile(filepath.Join(c.dir, "manifest"), []byte(manifest), 0o600); err != nil {
				t.Fatal(err)
			}
			c.run(t, c.kubectl, "apply", side, "--validate=false", "--filename=manifest")
		}
		apply("./charts/holdfast")
		apply("./holdfast")
		c.hasControllers(t, "an upgrade with "+side, false, true)
		apply("./charts/holdfast")
		c.run(t, c.kubectl, "delete", "deployment", "holdfast-controller")
		c.hasControllers(t, "a rollback with "+side, true, false)
		c.run(t, c.kubectl, "delete", "daemonset", "holdfast-controller")
	}

	install := []string{"upgrade", "--install", "holdfast", "./holdfast", "--no-hooks", "--disable-openapi-validation", "--set=coordinator.enabled=false"}
	c.run(t, c.helm, install...)
	c.hasControllers(t, "Helm has found no control plane", true, false)
	c.run(t, c.kubectl, "label", "node", "worker", "node-role.kubernetes.io/control-plane=")
	c.run(t, c.helm, install...)
	c.hasControllers(t, "Helm has found a control plane", false, false)
}
