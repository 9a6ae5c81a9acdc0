package main

import (
	"fmt"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const withoutJobs = "coordinator.enabled=false,spiderpoolAgent.webhookPort=0"

// says compares what Helm prints in a dry run. A text with the prefix ! must not be there.
func (c *helmCluster) says(t *testing.T, values string, wanted ...string) {
	t.Helper()
	said := c.dryRun(t, withoutJobs+values)
	for _, want := range wanted {
		if text, isUnwanted := strings.CutPrefix(want, "!"); strings.Contains(said, text) == isUnwanted {
			t.Errorf("with %s, Helm fails %q, and ends with:\n%s", withoutJobs+values, want, said[max(0, len(said)-600):])
		}
	}
}

// apply installs or upgrades the release with no other values than these.
func (c *helmCluster) apply(t *testing.T, values string) {
	t.Helper()
	c.run(t, c.helm, "upgrade", "--install", "holdfast", "./holdfast", "--no-hooks", "--disable-openapi-validation", "--set="+withoutJobs+values)
}

func TestRolloutOfTenNodesGoesOnBesideOneThatIsDown(t *testing.T) {
	c := newHelmCluster(t)
	for i := range 9 {
		c.addNode(t, fmt.Sprint("up-", i), corev1.NodeStatus{})
	}
	for _, state := range nodeStates() {
		c.addNode(t, "tenth", corev1.NodeStatus{Conditions: []corev1.NodeCondition{state.ready}})
		if state.isDown {
			c.says(t, "", "maxUnavailable: 2\n", "maxSurge: 2\n")
		} else {
			c.says(t, "", "maxUnavailable: 10%\n", "maxSurge: 10%\n")
		}
		if isAvoided := strings.Contains(c.run(t, c.helm, "template", "holdfast", "./holdfast", "--dry-run=server", "--kube-version=1.37.0",
			"--show-only=templates/await-agents.yaml"), "- tenth\n"); isAvoided != state.isDown {
			t.Errorf("jobs avoid a node with %q: %t", state.ready.Message, isAvoided)
		}
		c.run(t, c.kubectl, "delete", "node", "tenth")
	}
}

func TestAgentsReplaceMultusOnAllNodesAtOnce(t *testing.T) {
	c := newHelmCluster(t)
	const alone, onDelete = ",cni.install=true,multus.multusCNI.install=false", ",spiderpoolAgent.updateStrategy.type=OnDelete"
	c.apply(t, ",cni.install=true")
	c.says(t, alone, "maxUnavailable: 100%\n")
	c.says(t, alone+onDelete, "Set spiderpoolAgent.updateStrategy.type=RollingUpdate")
	c.apply(t, alone)
	c.says(t, alone, "maxUnavailable: 10%\n")
	c.says(t, alone+onDelete, "type: OnDelete")
}

func TestRightsThatAreNotSpareStayUntilTheLastPodThatUsesThemHasGone(t *testing.T) {
	c := newHelmCluster(t)
	const least, caches, reviews = ",spiderpoolAgent.spareRights=false", "daemon has caches", "system:auth-delegator"
	c.apply(t, least+",multus.multusCNI.type=thick,global.metricsAuthorization=true")
	for _, set := range []string{"holdfast", "holdfast-multus"} {
		template := apitest.Must[*appsv1.DaemonSet](t)(c.kube.AppsV1().DaemonSets("kube-system").Get(t.Context(), set, metav1.GetOptions{})).Spec.Template
		template.Name = set
		apitest.Must[*corev1.Pod](t)(c.kube.CoreV1().Pods("kube-system").Create(t.Context(), &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}, metav1.CreateOptions{}))
	}
	const off = least + ",multus.multusCNI.type=thin"
	c.apply(t, off)
	c.says(t, off, caches, reviews)
	c.run(t, c.kubectl, "delete", "pod", "holdfast-multus")
	c.says(t, off, "!"+caches, reviews)
	c.run(t, c.kubectl, "delete", "pod", "holdfast")
	c.says(t, off, "!"+caches, "!"+reviews, "Multus (thin)")
}

func TestDefaultNetworkOutlastsARollbackAndMisleadsNoLaterInstallation(t *testing.T) {
	c := newHelmCluster(t)
	const lan = ",multus.multusCNI.defaultCniCRName=lan,multus.multusCNI.defaultCniSpec.cniType=macvlan,multus.multusCNI.defaultCniSpec.macvlan.master={ens192}"
	c.apply(t, "")
	c.apply(t, lan)
	c.run(t, c.helm, "rollback", "holdfast", "--no-hooks")
	c.run(t, c.kubectl, "get", "spidermultusconfig", "lan")
	c.run(t, c.helm, "uninstall", "holdfast", "--no-hooks")
	c.says(t, lan, "its default network is kube-system/lan")
	if strings.HasPrefix(c.run(t, c.helm, "version", "--short"), "v3.") {
		c.says(t, strings.Replace(lan, "ens192", "ens224", 1), "run kubectl -n kube-system delete spidermultusconfig lan")
	}
}

// No distribution runs here. The Nodes have the labels and annotations that K3s and MicroK8s give theirs.
func TestInstallationNamesThePlatformWhoseDirectoriesTheRuntimeReads(t *testing.T) {
	c := newHelmCluster(t)
	const arguments, flannel, k3s = "k3s.io/node-args", "flannel.alpha.coreos.com/backend-type", "v1.36.2+k3s1"
	for _, node := range []struct {
		version             string
		labels, annotations map[string]string
		needs               string
		refuses, accepts    []string
	}{
		{k3s, nil, map[string]string{arguments: `["server"]`, flannel: "vxlan"}, "k3s", []string{""}, []string{",global.cniConfHostPath=/own", ",platform=k3s-no-flannel"}},
		{k3s, nil, map[string]string{arguments: `["agent"]`, flannel: "vxlan"}, "k3s", []string{""}, nil},
		{k3s, nil, map[string]string{arguments: `["server","--flannel-backend","none"]`, flannel: "vxlan"}, "k3s-no-flannel", []string{",platform=k3s"}, []string{""}},
		{k3s, nil, map[string]string{arguments: `["agent"]`}, "k3s-no-flannel", []string{",platform=k3s"}, nil},
		{"v1.36.2", map[string]string{"microk8s.io/cluster": "true"}, nil, "microk8s", []string{""}, nil},
		{"v1.36.2+rke2r1", nil, map[string]string{flannel: "vxlan"}, "rke2", []string{",platform=k3s"}, []string{""}},
	} {
		apitest.Must[*corev1.Node](t)(c.kube.CoreV1().Nodes().Create(t.Context(), &corev1.Node{
			Name: "a", Labels: node.labels, Annotations: node.annotations,
			Status: corev1.NodeStatus{NodeInfo: corev1.NodeSystemInfo{KubeletVersion: node.version}},
		}, metav1.CreateOptions{}))
		for _, values := range node.refuses {
			c.says(t, values, "set platform="+node.needs+"\n", "!Multus (thin)")
		}
		for _, values := range append(node.accepts, ",platform="+node.needs) {
			c.says(t, values, "Multus (thin)")
		}
		c.run(t, c.kubectl, "delete", "node", "a")
	}
}
