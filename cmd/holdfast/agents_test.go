package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// agents are the agent pods of a release, in a namespace of an API server without controllers.
type agents struct {
	*kubernetes.Clientset
	set *appsv1.DaemonSet
}

const release = "await-agents"

func installAgents(t *testing.T, config *rest.Config) *agents {
	t.Helper()
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	a := &agents{Clientset: kube}
	if _, err := kube.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{Name: release}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := kube.CoreV1().ServiceAccounts(release).Create(t.Context(), &corev1.ServiceAccount{Name: "default"}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	meta := metav1.ObjectMeta{Name: "holdfast", Labels: map[string]string{"app.kubernetes.io/name": "holdfast"}}
	a.set, err = kube.AppsV1().DaemonSets(release).Create(t.Context(), &appsv1.DaemonSet{ObjectMeta: meta, Spec: appsv1.DaemonSetSpec{
		Selector: &metav1.LabelSelector{MatchLabels: meta.Labels},
		Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: meta.Labels}, Spec: podSpec("")},
	}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	revision := &appsv1.ControllerRevision{ObjectMeta: a.of("new", "new"), Revision: 2, Data: runtime.RawExtension{Raw: []byte("{}")}}
	if _, err := kube.AppsV1().ControllerRevisions(release).Create(t.Context(), revision, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	a.set.Status = appsv1.DaemonSetStatus{ObservedGeneration: a.set.Generation, DesiredNumberScheduled: 2}
	if _, err := kube.AppsV1().DaemonSets(release).UpdateStatus(t.Context(), a.set, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	return a
}

func podSpec(node string) corev1.PodSpec {
	return corev1.PodSpec{NodeName: node, Containers: []corev1.Container{{Name: "agent", Image: "holdfast"}}}
}

// of is the metadata of an object that the DaemonSet's controller makes for a revision.
func (a *agents) of(name, hash string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Name: name, Labels: map[string]string{"app.kubernetes.io/name": "holdfast", appsv1.ControllerRevisionHashLabelKey: hash},
		OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(a.set, appsv1.SchemeGroupVersion.WithKind("DaemonSet"))},
	}
}

// node makes a node with a ready agent of a revision.
func (a *agents) node(t *testing.T, name string, ready corev1.ConditionStatus, hash string) {
	t.Helper()
	node := &corev1.Node{Name: name}
	node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}
	if _, err := a.CoreV1().Nodes().Create(t.Context(), node, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	pod, err := a.CoreV1().Pods(release).Create(t.Context(), &corev1.Pod{ObjectMeta: a.of(name, hash), Spec: podSpec(name)}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	if _, err := a.CoreV1().Pods(release).UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
}

// kubeconfigOfJob writes a kubeconfig with the rights that the chart gives to the job.
func kubeconfigOfJob(t *testing.T, config *rest.Config) string {
	t.Helper()
	helm, kubectl := apitest.Program(t, "helm"), apitest.Program(t, "kubectl")
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	if err := apitest.WriteKubeconfig(config, kubeconfig, "", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	apply := exec.CommandContext(t.Context(), "sh", "-ec", `"$0" template holdfast ../../charts/holdfast --namespace `+release+` --kube-version 1.37.0 \
		--show-only templates/await-agents.yaml >"$2.yaml"; "$1" --kubeconfig "$2" apply -f "$2.yaml"`, helm, kubectl, kubeconfig)
	if out, err := apply.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	apitest.Check(t, apitest.AwaitRights(t.Context(), config))
	account := rest.ImpersonationConfig{UserName: "system:serviceaccount:" + release + ":holdfast-await-agents"}
	if err := apitest.WriteKubeconfig(config, kubeconfig, "", account); err != nil {
		t.Fatal(err)
	}
	return kubeconfig
}

// interrupted has a program end as soon as it says something.
type interrupted struct {
	strings.Builder
	cancel context.CancelFunc
}

func (i *interrupted) Write(text []byte) (int, error) {
	i.cancel()
	return i.Builder.Write(text)
}

func TestNodeThatIsDownIsNotAwaited(t *testing.T) {
	config := servers.Config(t)
	a := installAgents(t, config)
	kubeconfig := kubeconfigOfJob(t, config)
	await := func(fails bool, say string) {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		out := &interrupted{cancel: cancel}
		a := newApp()
		a.Writer = out
		err := a.RunContext(ctx, []string{"holdfast", "await-agents", "--kubeconfig", kubeconfig, "--namespace", release})
		if (err != nil) != fails || !strings.Contains(out.String(), say) {
			t.Errorf("%v, %q, want %q", err, out.String(), say)
		}
	}
	await(true, "DaemonSet holdfast has pods to create")
	a.node(t, "serving", corev1.ConditionTrue, "new")
	a.node(t, "silent", corev1.ConditionUnknown, "old")
	await(false, "silent does not answer")
	for _, state := range nodeStates() {
		node := apitest.Must[*corev1.Node](t)(a.CoreV1().Nodes().Get(t.Context(), "silent", metav1.GetOptions{}))
		node.Status.Conditions[0] = state.ready
		apitest.Must[*corev1.Node](t)(a.CoreV1().Nodes().UpdateStatus(t.Context(), node, metav1.UpdateOptions{}))
		if state.isDown {
			await(false, "silent does not answer")
		} else {
			await(true, "DaemonSet holdfast has no new pod that is ready on silent")
		}
	}
}

type nodeState struct {
	ready  corev1.NodeCondition
	isDown bool
}

// nodeStates returns conditions as kubelets and the controller of nodes write them.
func nodeStates() []nodeState {
	const noNetwork = "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady message:Network plugin returns error: cni plugin not initialized"
	ready := func(status corev1.ConditionStatus, message string) corev1.NodeCondition {
		return corev1.NodeCondition{Type: corev1.NodeReady, Status: status, Message: message}
	}
	return []nodeState{
		{ready(corev1.ConditionTrue, "kubelet is posting ready status"), false},
		{ready(corev1.ConditionFalse, noNetwork), false},
		{ready(corev1.ConditionUnknown, "Kubelet stopped posting node status."), true},
		{ready(corev1.ConditionFalse, "container runtime is down"), true},
		{ready(corev1.ConditionFalse, "["+noNetwork+", node is shutting down]"), true},
	}
}

func TestChartsJobFailsOnTheExitCodeOfARejectedAccount(t *testing.T) {
	manifest, err := exec.CommandContext(t.Context(), apitest.Program(t, "helm"), "template", "holdfast", "../../charts/holdfast",
		"--kube-version", "1.37.0", "--show-only", "templates/await-agents.yaml").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, manifest)
	}
	if rule := fmt.Sprintf("onExitCodes: {operator: In, values: [%d]}", exitUnauthorized); !strings.Contains(string(manifest), rule) {
		t.Errorf("the job lacks %q:\n%s", rule, manifest)
	}
}
