package docs_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// listExampleFiles returns the paths of all files in examples/, except the index.
func listExampleFiles(t *testing.T) []string {
	t.Helper()
	paths := apitest.Must[[]string](t)(filepath.Glob("../examples/*"))
	paths = slices.DeleteFunc(paths, func(path string) bool { return filepath.Base(path) == "README.md" })
	if len(paths) == 0 {
		t.Fatal("there are no examples")
	}
	return paths
}

func TestAPageAndTheIndexLinkToEachExampleFile(t *testing.T) {
	var pages string
	for _, page := range manual(t) {
		pages += read(t, page)
	}
	index := read(t, "../examples/README.md")
	for _, path := range listExampleFiles(t) {
		name := filepath.Base(path)
		if !strings.Contains(pages, "examples/"+name+")") {
			t.Errorf("no page links to examples/%s", name)
		}
		if !strings.Contains(index, "]("+name+")") {
			t.Errorf("examples/README.md does not link to %s", name)
		}
	}
}

// The API server has no schema of KubeVirt's VirtualMachine here, and accepts any field in it.
func TestChartAcceptsAllExampleFilesTogetherWithoutAWarning(t *testing.T) {
	r := installChartWithWebhook(t)
	apitest.InstallAnyKind(t, r.config, identity.KubeVirtGroup, "VirtualMachine")
	for _, path := range listExampleFiles(t) {
		// `kubectl create` fails for an object that another file has too.
		if _, err := r.run("", "kubectl", "create", "--validate=strict", "--warnings-as-errors", "-f", path); err != nil {
			t.Error(err)
		}
	}
}

// loopbackRelease is an API server with the chart's objects and a controller. No pod runs in it.
type loopbackRelease struct {
	*testing.T
	config *rest.Config
	// dir has the kubeconfig and the controller's files.
	dir string
}

// installChartWithWebhook applies the chart with its default values. The API server reaches the webhook on the
// loopback interface, and refuses an object if the webhook does not answer.
func installChartWithWebhook(t *testing.T) *loopbackRelease {
	t.Helper()
	r := &loopbackRelease{T: t, config: servers.Config(t), dir: t.TempDir()}
	if err := apitest.WriteKubeconfig(r.config, filepath.Join(r.dir, "kubeconfig"), "default", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	address, text := apitest.FreeAddress(t), apitest.Must[string](t)
	certificate := apitest.Must[admission.Certificate](t)(admission.NewCertificate(time.Now(), admission.Certificate{}, "127.0.0.1"))
	chart := text(r.run("", "helm", "template", "holdfast", "../charts/holdfast", "--namespace=kube-system", "--kube-version=1.37.0",
		"--no-hooks", "--set=coordinator.enabled=false"))
	onLoopback := fmt.Sprintf(`clientConfig: {url: "https://%s$1", caBundle: %s}`, address, base64.StdEncoding.EncodeToString(certificate.Authorities))
	chart = regexp.MustCompile(`clientConfig: \{service: .* path: (/\w+).*`).ReplaceAllString(chart, onLoopback)
	if strings.Count(chart, "clientConfig:") != strings.Count(chart, "clientConfig: {url:") {
		t.Fatal("a webhook of the chart has not got the loopback address")
	}
	chart = regexp.MustCompile(`(?m)^(    failurePolicy:) Ignore$`).ReplaceAllString(chart, "$1 Fail")
	chart = regexp.MustCompile(`(?m)^(    timeoutSeconds:) \d+$`).ReplaceAllString(chart, "$1 30")
	text(r.run(chart, "kubectl", "create", "--validate=false", "-f", "-"))
	r.startController(address, certificate)
	r.awaitAdmission()
	return r
}

// startController runs a controller with the chart's settings until the test ends.
func (r *loopbackRelease) startController(webhookAddress string, certificate admission.Certificate) {
	r.Helper()
	core := apitest.Must[*kubernetes.Clientset](r)(kubernetes.NewForConfig(r.config)).CoreV1()
	secret := &corev1.Secret{Name: admission.SecretName, Data: certificate.Data()}
	apitest.Must[*corev1.Secret](r)(core.Secrets("kube-system").Update(r.Context(), secret, metav1.UpdateOptions{}))
	files := apitest.Must[*corev1.ConfigMap](r)(core.ConfigMaps("kube-system").Get(r.Context(), "spiderpool-conf", metav1.GetOptions{}))
	for name, text := range files.Data {
		if err := os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600); err != nil {
			r.Fatal(err)
		}
	}
	settings := apitest.Must[daemon.Config](r)(daemon.LoadConfig(filepath.Join(r.dir, "conf.yml")))
	options := manager.Options{WebhookAddress: webhookAddress,
		NodeName: "control-plane", Namespace: "kube-system", PodName: "controller", History: filepath.Join(r.dir, "history")}
	var running sync.WaitGroup
	r.Cleanup(running.Wait)
	running.Go(func() {
		err := manager.Run(r.Context(), r.config, options, settings, slog.New(slog.DiscardHandler))
		if err != nil && r.Context().Err() == nil {
			r.Errorf("the controller has ended: %v", err)
		}
	})
}

// awaitAdmission waits until the API server asks the webhook and evaluates the chart's policies.
func (r *loopbackRelease) awaitAdmission() {
	r.Helper()
	const probes = `apiVersion: spiderpool.spidernet.io/v2beta1
kind: SpiderIPPool
metadata: {name: probe}
spec: {subnet: "fd00::/64", ips: ["fd00::1"], gateway: "fd00::1"}
---
apiVersion: v1
kind: Namespace
metadata: {name: probe, annotations: {ipam.spidernet.io/ippool: "{}"}}
`
	apitest.Eventually(r, func() string {
		_, err := r.run(probes, "kubectl", "create", "--dry-run=server", "-f", "-")
		for _, want := range []string{"spec.gateway", "has no effect on a Namespace"} {
			if !strings.Contains(fmt.Sprint(err), want) {
				return fmt.Sprintf("the answer lacks %q: %v", want, err)
			}
		}
		return ""
	})
}

// run runs helm or kubectl as the administrator, and returns the standard output.
func (r *loopbackRelease) run(stdin, program string, args ...string) (string, error) {
	r.Helper()
	cmd := exec.CommandContext(r.Context(), apitest.Program(r, program), args...)
	cmd.Env = []string{"HOME=" + r.dir, "KUBECONFIG=" + filepath.Join(r.dir, "kubeconfig")}
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, &stderr)
	}
	return string(out), nil
}
