package apitest

import (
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
	for _, program := range []string{"helm", "kubectl"} {
		if _, err := os.Stat(filepath.Join(BinDir(), program)); err != nil {
			t.Skipf("no %s: `make kind-up` builds it: %v", program, err)
		}
	}
	dir := t.TempDir()
	if err := WriteKubeconfig(config, filepath.Join(dir, "kubeconfig"), "", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "values.yaml"), []byte(values), 0o600); err != nil {
		t.Fatal(err)
	}
	install := exec.CommandContext(t.Context(), "sh", "-ec", `helm template holdfast "$CHART" --namespace kube-system --kube-version 1.37.0 --values values.yaml \
		--show-only templates/rbac.yaml --show-only templates/controller-rbac.yaml --show-only templates/policy.yaml >rights.yaml
		kubectl apply -f rights.yaml`)
	install.Dir = dir
	install.Env = append(os.Environ(), "KUBECONFIG="+filepath.Join(dir, "kubeconfig"), "HOME="+dir, "PATH="+BinDir()+":"+os.Getenv("PATH"), "CHART="+chart())
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("install the chart's rights: %v: %s", err, out)
	}
	if err := awaitPolicies(t.Context(), Must[*kubernetes.Clientset](t)(kubernetes.NewForConfig(config))); err != nil {
		t.Fatal(err)
	}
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
		return &witness{TB: t, next: next, account: account}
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
}

// RoundTrip sends a request, and fails the test if it is forbidden.
func (w *witness) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := w.next.RoundTrip(r)
	if err == nil && answer.StatusCode == http.StatusForbidden {
		w.Errorf("%s may not %s %s", w.account, r.Method, r.URL)
	}
	return answer, err
}
