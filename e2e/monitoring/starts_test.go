package monitoring

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// alertsNameNodeAndPool asks a Prometheus for the alerts' expressions, without their delays. A pod waits for the
// pool small, and Multus is down.
func (n *node) alertsNameNodeAndPool(t *testing.T, server string) {
	retry := n.refuse(t, "misspelt", poolAnnotation, `{"ipv4": ["late"]}`)
	expressions := alertExpressions(t)
	fires := func(alert string, labels ...string) {
		t.Helper()
		await(t, fmt.Sprintf("%s has %q", alert, labels), func() error {
			values, err := ask(t.Context(), server, strings.NewReplacer(" offset 4m", "", "[4m]", "[2s]").Replace(expressions[alert]))
			if err != nil {
				t.Fatalf("%s: %v", alert, err)
			}
			isLacking := func(label string) bool { return !slices.Contains(strings.Fields(strings.Join(values, " ")), label) }
			if len(values) != min(len(labels), 1) || slices.ContainsFunc(labels, isLacking) {
				return fmt.Errorf("it has %q", values)
			}
			return nil
		})
	}
	fires("HoldfastPodsWaitForAddresses", "worker", "small", "default")
	fires("HoldfastPodsRefused", "worker", "default")
	fires("HoldfastMultusDown", "worker")
	fires("HoldfastWebhookCertificateInvalid", "0")
	fires("HoldfastAgentDown")
	fires("HoldfastAddsFail")

	late := v2beta1.IPPoolSpec{Subnet: "10.8.0.0/16", IPs: v2beta1.Ranges{"10.8.0.1"}}
	if _, err := apitest.CreatePool(t.Context(), n.Kinds(), "late", late); err != nil {
		t.Fatal(err)
	}
	await(t, "the pod starts", retry)
	fires("HoldfastPodsRefused")
}

// alertExpressions returns the expression of each alert by its name.
func alertExpressions(t *testing.T) map[string]string {
	t.Helper()
	var file struct {
		Groups []struct {
			Rules []struct{ Alert, Expr string }
		}
	}
	if err := yaml.Unmarshal(apitest.Must[[]byte](t)(os.ReadFile("../../charts/holdfast/monitoring/alerts.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	expressions := map[string]string{}
	for _, rule := range file.Groups[0].Rules {
		expressions[rule.Alert] = rule.Expr
	}
	return expressions
}

// daemonPods gives the node an agent, a controller and a Multus that are ready.
func (n *node) daemonPods(t *testing.T) {
	t.Helper()
	for _, component := range []string{"agent", "controller", "multus"} {
		apitest.Must[*corev1.Pod](t)(n.Kube().Pods("kube-system").Create(t.Context(), &corev1.Pod{
			Name: component, Labels: map[string]string{"app.kubernetes.io/name": "holdfast", "app.kubernetes.io/component": component},
			Spec: corev1.PodSpec{NodeName: "worker", HostNetwork: true, Containers: []corev1.Container{{Name: "main", Image: "none"}}},
		}, metav1.CreateOptions{}))
		n.setReady(t, component, corev1.ConditionTrue)
	}
}

func (n *node) setReady(t *testing.T, component string, ready corev1.ConditionStatus) {
	t.Helper()
	pods := n.Kube().Pods("kube-system")
	pod := apitest.Must[*corev1.Pod](t)(pods.Get(t.Context(), component, metav1.GetOptions{}))
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: ready}}
	apitest.Must[*corev1.Pod](t)(pods.UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}))
}

// refuse creates a pod whose annotation makes its ADD fail, and returns the kubelet's next try.
func (n *node) refuse(t *testing.T, name, key, value string) (retry func() error) {
	t.Helper()
	if retry = n.pod(t, name, key, value); retry() == nil {
		t.Fatalf("pod %s got an address", name)
	}
	return retry
}

// pod creates a pod with an annotation, and returns the kubelet's try to start it.
func (n *node) pod(t *testing.T, name, key, value string) (start func() error) {
	t.Helper()
	pod := apitest.Must[*corev1.Pod](t)(n.Kube().Pods("default").Create(t.Context(), &corev1.Pod{
		Name: name, Annotations: map[string]string{key: value},
		Spec: corev1.PodSpec{NodeName: "worker", Containers: []corev1.Container{{Name: "main", Image: "none"}}},
	}, metav1.CreateOptions{}))
	tries := 0
	return func() error {
		tries++
		at := cni.Attachment{ContainerID: fmt.Sprint(name, tries), Interface: "eth0", Pod: cni.Pod{Namespace: "default", Name: name, UID: string(pod.UID)}}
		_, err := n.client.Add(t.Context(), cni.AddRequest{Attachment: at, Network: "net"})
		return err
	}
}

// kubelet returns the address of a kubelet's metrics.
func kubelet(t *testing.T, sandboxesFail *atomic.Bool) string {
	var failures atomic.Int64
	kubelet := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "kubelet_running_pods 3")
		if sandboxesFail.Load() {
			fmt.Fprintf(w, "kubelet_run_podsandbox_errors_total{node=\"worker\"} %d\n", failures.Add(1))
		}
	}))
	t.Cleanup(kubelet.Close)
	return kubelet.Listener.Addr().String()
}
