package main

import (
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// hasMultus compares the kind of Multus that the release runs.
func (c *helmCluster) hasMultus(t *testing.T, after, want string) {
	t.Helper()
	got := "thin"
	if strings.Contains(c.run(t, c.kubectl, "get", "daemonsets", "--output=jsonpath={..command}"), "multus-daemon") {
		got = "thick"
	}
	if got != want {
		t.Errorf("after %s, Multus is %s, want %s", after, got, want)
	}
}

func TestNewInstallationGetsTheThinMultusAndAnUpgradeKeepsItsKind(t *testing.T) {
	c := newHelmCluster(t)
	helm := func(command, chart string, args ...string) string {
		t.Helper()
		return c.run(t, c.helm, append([]string{command, "holdfast", chart, "--no-hooks", "--disable-openapi-validation",
			"--set=coordinator.enabled=false,spiderpoolAgent.webhookPort=0"}, args...)...)
	}
	if strings.Contains(helm("template", "./holdfast", "--kube-version=1.37.0", "--api-versions=apps/v1/DaemonSet"), "bin/multus-daemon") {
		t.Error("helm template renders the thick plugin, and so would change an installation of Argo CD")
	}
	helm("install", "./holdfast")
	c.hasMultus(t, "an installation", "thin")
	helm("upgrade", "./holdfast", "--set=multus.multusCNI.type=thick")
	c.hasMultus(t, "the choice of the thick plugin", "thick")
	helm("upgrade", "./holdfast", "--set=multus.multusCNI.name=renamed")
	c.hasMultus(t, "an upgrade that forgets the choice and renames the DaemonSet", "thick")
	c.run(t, c.helm, "rollback", "holdfast", "1", "--no-hooks")
	helm("upgrade", "./holdfast")
	c.hasMultus(t, "a rollback and an upgrade", "thin")

	c.run(t, c.helm, "uninstall", "holdfast", "--no-hooks")
	c.unpackLastRelease(t)
	helm("install", "./charts/holdfast", "--set=multus.multusCNI.type=thick")
	helm("upgrade", "./holdfast")
	c.hasMultus(t, "an upgrade from the last release", "thick")
}

// dryRun returns what Helm prints for an installation or upgrade that it only tries on the server.
func (c *helmCluster) dryRun(t *testing.T, values string) string {
	t.Helper()
	return c.run(t, "sh", "-c", `"$0" upgrade --install holdfast ./holdfast --dry-run=server --no-hooks --disable-openapi-validation --set="$1" 2>&1 || true`, c.helm, values)
}

func (c *helmCluster) addDaemonSet(t *testing.T, name, image string) {
	t.Helper()
	labels := map[string]string{"app": name}
	set := &appsv1.DaemonSet{Name: name, Spec: appsv1.DaemonSetSpec{
		Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: image}}}},
	}}
	apitest.Must[*appsv1.DaemonSet](t)(c.kube.AppsV1().DaemonSets("default").Create(t.Context(), set, metav1.CreateOptions{}))
}

func (c *helmCluster) addNode(t *testing.T, name string, status corev1.NodeStatus) {
	t.Helper()
	node := &corev1.Node{Name: name, Labels: map[string]string{"kubernetes.io/os": "linux"}, Status: status}
	apitest.Must[*corev1.Node](t)(c.kube.CoreV1().Nodes().Create(t.Context(), node, metav1.CreateOptions{}))
}

func TestChartGoesByWhatTheClusterHas(t *testing.T) {
	c := newHelmCluster(t)
	remove := func(name string) { c.run(t, c.kubectl, "--namespace=default", "delete", "daemonset", name) }

	c.addDaemonSet(t, "multus-networkpolicy", "ghcr.io/k8snetworkplumbingwg/multus-dynamic-networks-controller:v0.3.7")
	c.addNode(t, "old", corev1.NodeStatus{NodeInfo: corev1.NodeSystemInfo{ContainerRuntimeVersion: "containerd://1.7.34"}})
	c.addNode(t, "crio", corev1.NodeStatus{NodeInfo: corev1.NodeSystemInfo{ContainerRuntimeVersion: "cri-o://1.36.0"}})
	c.says(t, "", "Multus (thin)", "When CRI-O restarts")
	c.says(t, ",cni.install=true,cni.cniVersion=1.1.0", "no pod would start on old, which has containerd 1. Set cni.cniVersion=1.0.0")

	for name, image := range map[string]string{
		"network":        "registry.example:5000/k8snetworkplumbingwg/multus-cni:v4.3.0-thick@sha256:0",
		"rke2":           "rancher/hardened-multus-cni:v4.2.4",
		"kube-multus-ds": "quay.io/openshift-release-dev/ocp-v4.0-art-dev@sha256:0",
	} {
		c.addDaemonSet(t, name, image)
		c.says(t, "", "the cluster has a Multus already, DaemonSet default/"+name+". Set multus.multusCNI.install=false")
		remove(name)
	}
	c.addDaemonSet(t, "spiderpool-agent", "ghcr.io/spidernet-io/spiderpool/spiderpool-agent:v1.2.1")
	c.says(t, ",multus.multusCNI.install=false", "Spiderpool runs as DaemonSet default/spiderpool-agent")
	remove("spiderpool-agent")

	c.addDaemonSet(t, "multus", "multus")
	c.says(t, ",multus.multusCNI.install=false", "Neither Multus nor")
	c.run(t, c.helm, "install", "holdfast", "./holdfast", "--no-hooks", "--disable-openapi-validation", "--set="+withoutJobs+",multus.multusCNI.allowAnother=true")
	c.says(t, "", "The cluster has another Multus, DaemonSet default/multus")
}

func TestUpgradeStopsIfItWouldCloseANetworkToARunningPod(t *testing.T) {
	c := newHelmCluster(t)
	c.run(t, c.helm, "install", "holdfast", "./holdfast", "--no-hooks", "--disable-openapi-validation", "--set="+withoutJobs+",multus.sharedNamespaces={*}")
	run := func(name string, phase corev1.PodPhase, annotations map[string]string) {
		pods := c.kube.CoreV1().Pods("default")
		pod := apitest.Must[*corev1.Pod](t)(pods.Create(t.Context(), &corev1.Pod{
			Name: name, Annotations: annotations, Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "none"}}},
		}, metav1.CreateOptions{}))
		pod.Status.Phase = phase
		apitest.Must[*corev1.Pod](t)(pods.UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}))
	}
	const networks, first = "k8s.v1.cni.cncf.io/networks", "v1.multus-cni.io/default-network"
	run("a", corev1.PodRunning, map[string]string{networks: "own, default/own@lan0, kube-system/lan, bank/vlan", first: "shop/vlan"})
	run("b", corev1.PodRunning, map[string]string{networks: `[{"name": "vlan", "namespace": "mill", "ips": ["10.6.0.1/16"]}]`})
	run("c", corev1.PodPending, map[string]string{networks: "waiting/vlan"})
	c.says(t, "", "pod default/a uses a network of namespace bank", "Set multus.sharedNamespaces={bank,mill,shop} ")
	c.says(t, ",multus.sharedNamespaces={shop,bank}", "Set multus.sharedNamespaces={shop,bank,mill} ")
	c.says(t, ",multus.sharedNamespaces={bank,mill,shop}", "STATUS: pending-upgrade")
}
