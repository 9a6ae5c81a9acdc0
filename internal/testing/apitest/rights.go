package apitest

import (
	"bytes"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// The service accounts of the chart, by the role of the agents that have them.
const (
	NodeAccount       = "holdfast"
	ControllerAccount = "holdfast-controller"
)

// Grant gives the service accounts of the chart their rights, with the
// admission policies that limit them. values is a values file of the chart, empty for none. Grant
// installs nothing else of the chart. The test is skipped without helm and kubectl.
func Grant(t testing.TB, config *rest.Config, values string) {
	t.Helper()
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	if err := WriteKubeconfig(config, kubeconfig, "", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	pipe(t, RenderRights(t, values), "kubectl", "--kubeconfig", kubeconfig, "apply", "-f", "-")
	if err := AwaitRights(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	if err := awaitPolicies(t.Context(), Must[*kubernetes.Clientset](t)(kubernetes.NewForConfig(config))); err != nil {
		t.Fatal(err)
	}
}

// RenderRights returns the manifests that [Grant] installs. The test is skipped without helm.
func RenderRights(t testing.TB, values string) []byte {
	t.Helper()
	return pipe(t, []byte(values), "helm", "template", "holdfast", chart(), "--namespace=kube-system", "--kube-version=1.37.0", "--values=-",
		"--show-only=templates/rbac.yaml", "--show-only=templates/controller-rbac.yaml", "--show-only=templates/policy.yaml")
}

// pipe returns what a program in [BinDir] prints for an input. The test is skipped without the program.
func pipe(t testing.TB, input []byte, program string, arguments ...string) []byte {
	t.Helper()
	path := filepath.Join(BinDir(), program)
	if _, err := os.Stat(path); err != nil {
		t.Skipf("no %s: `make kind-up` builds it: %v", program, err)
	}
	var complaints bytes.Buffer
	command := exec.CommandContext(t.Context(), path, arguments...)
	command.Env = append(os.Environ(), "KUBECONFIG=", "HOME="+t.TempDir())
	command.Stdin, command.Stderr = bytes.NewReader(input), &complaints
	output, err := command.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s", command, err, &complaints)
	}
	return output
}

// chart returns the directory of the chart.
func chart() string {
	dir, err := os.Getwd()
	for ; err == nil && dir != "/"; dir = filepath.Dir(dir) {
		if path := filepath.Join(dir, "charts", "holdfast"); isDir(path) {
			return path
		}
	}
	return filepath.Join("charts", "holdfast")
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// As returns how a service account in kube-system talks to the server. The test fails if the
// server forbids one of the account's requests.
func As(t testing.TB, config *rest.Config, account string) *rest.Config {
	config = rest.CopyConfig(config)
	config.Impersonate.UserName = "system:serviceaccount:kube-system:" + account
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return &witness{TB: t, next: next, account: account, server: config.Host}
	})
	return config
}

// OnNode binds the impersonated service account of config to a node, as the token of a pod on that node does.
func OnNode(config *rest.Config, node *corev1.Node) {
	config.Impersonate.Extra = map[string][]string{
		"authentication.kubernetes.io/node-name": {node.Name}, "authentication.kubernetes.io/node-uid": {string(node.UID)},
	}
}

type witness struct {
	testing.TB
	next    http.RoundTripper
	account string
	server  string
}

// RoundTrip sends a request, and fails the test if a server that is ready forbids it.
func (w *witness) RoundTrip(r *http.Request) (*http.Response, error) {
	_, isEarly := restarting.Load(w.server)
	answer, err := w.next.RoundTrip(r)
	if err == nil && answer.StatusCode == http.StatusForbidden && !isEarly {
		w.Errorf("%s may not %s %s", w.account, r.Method, r.URL)
	}
	return answer, err
}
