package monitoring

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	appsclient "k8s.io/client-go/kubernetes/typed/apps/v1"

	"github.com/holdfast-ipam/holdfast/agent"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// TestDashboardShowsAgentAndController has a Prometheus scrape the agent of a node, a controller and a kubelet. It asks
// each query of the dashboard while all is well, after pods have filled a pool, and after further faults.
func TestDashboardShowsAgentAndController(t *testing.T) {
	t.Parallel()
	path := apitest.Program(t, "prometheus")
	n := newNode(t)
	n.run(t)
	n.daemonPods(t)
	var sandboxesFail atomic.Bool
	server := startPrometheus(t, path, n.http[0], n.http[1], kubelet(t, &sandboxesFail))
	awaitDashboard(t, server, "before the first pod")

	for i := range 3 {
		if err := n.pod(t, fmt.Sprint("shop-", i), poolAnnotation, `{"ipv4": ["small"]}`)(); err != nil {
			t.Fatal(err)
		}
	}
	await(t, "Prometheus has the pods and the automatic pool", func() error {
		values, err := ask(t.Context(), server, `holdfast_pool_addresses{pool="small", state="assigned"} == 3 and on () holdfast_pool_automatic`)
		if len(values) == 0 {
			return fmt.Errorf("it has not: %v", err)
		}
		return nil
	})
	awaitDashboard(t, server, "after a first deployment")

	if err := n.pod(t, "shop-3", poolAnnotation, `{"ipv4": ["small"]}`)(); err != nil {
		t.Fatal(err)
	}
	n.refuse(t, "waits", poolAnnotation, `{"ipv4": ["small"]}`)
	full := []string{
		"Fullest pools: small 1", "Use of each pool: small 1", "Addresses left: small 0",
		"Pods without an address: 1", "Who waits, and why: 1", "Who waits, and why: default exhausted small 1",
		"Alerts: HoldfastPoolNearlyFull 1", "Alerts: HoldfastPodsWaitForAddresses 1",
	}
	awaitDashboard(t, server, "with a full pool", full...)

	sandboxesFail.Store(true)
	full = append(full, "Nodes where pods fail otherwise: 1")
	awaitDashboard(t, server, "with a wrong master too", append(full, "Alerts: HoldfastSandboxesFail 1")...)

	n.setReady(t, "multus", corev1.ConditionFalse)
	without := awaitDashboard(t, server, "without Multus", append(full, "Nodes without agent or Multus: 1")...)
	if len(without) > 0 {
		t.Errorf("there is no data for\n%s", strings.Join(without, "\n"))
	}
	// The alerts share these programs, because only the first ones of a process get the metrics of work queues.
	t.Run("AlertsNameNodeAndPool", func(t *testing.T) { n.alertsNameNodeAndPool(t, server) })
}

const poolAnnotation = "ipam.spidernet.io/ippool"

// node is a node with an agent and a controller.
type node struct {
	*cluster.Client
	dir    string
	client cni.Client
	// http is where the agent and the controller serve their metrics.
	http [2]string
}

func newNode(t *testing.T) *node {
	t.Helper()
	dir, err := os.MkdirTemp("", "holdfast") // short: a socket's path has 108 bytes
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	n := &node{dir: dir, client: cni.Client{Socket: filepath.Join(dir, "s"), Patience: 20 * time.Second}, http: [2]string{apitest.FreeAddress(t), apitest.FreeAddress(t)}}
	if n.Client, err = cluster.New(cluster.NewRESTConfig(servers.Config(t), "holdfast-test"), nil); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Kube().Nodes().Create(t.Context(), &corev1.Node{Name: "worker"}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	spec := v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.1.0-10.6.3.255"}, Default: true}
	if _, err := apitest.CreatePool(t.Context(), n.Kinds(), "wide", spec); err != nil {
		t.Fatal(err)
	}
	if _, err := apitest.CreatePool(t.Context(), n.Kinds(), "small", v2beta1.IPPoolSpec{Subnet: "10.7.0.0/16", IPs: v2beta1.Ranges{"10.7.0.1-10.7.0.4"}}); err != nil {
		t.Fatal(err)
	}
	subnet := &v2beta1.SpiderSubnet{Name: "lan", Spec: v2beta1.SubnetSpec{Subnet: spec.Subnet, IPs: v2beta1.Ranges{"10.6.1.0-10.6.9.255"}}}
	if _, err := n.Kinds().Subnets().Create(t.Context(), subnet, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	// The subnet gets an automatic pool.
	labels := map[string]string{"app": "web"}
	web := &appsv1.Deployment{Name: "web", Spec: appsv1.DeploymentSpec{
		Selector: &metav1.LabelSelector{MatchLabels: labels},
		Template: corev1.PodTemplateSpec{
			ObjectMeta: metav1.ObjectMeta{Labels: labels, Annotations: map[string]string{"ipam.spidernet.io/subnet": `{"ipv4": ["lan"]}`}},
			Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "main", Image: "none"}}},
		},
	}}
	apps := apitest.Must[*appsclient.AppsV1Client](t)(appsclient.NewForConfig(servers.Config(t)))
	apitest.Must[*appsv1.Deployment](t)(apps.Deployments("default").Create(t.Context(), web, metav1.CreateOptions{}))
	return n
}

// startPrometheus starts a server that scrapes the targets, and returns its URL. Its alerts fire without their `for`.
func startPrometheus(t *testing.T, path string, targets ...string) string {
	t.Helper()
	dir, listen := t.TempDir(), apitest.FreeAddress(t)
	config := fmt.Sprintf("global: {scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 1s}\nrule_files: [rules.yml]\nscrape_configs: [{job_name: holdfast, static_configs: [{targets: [%s]}]}]\n", strings.Join(targets, ", "))
	rules := "groups:\n- name: holdfast\n  rules:\n"
	for alert, expression := range alertExpressions(t) {
		if alert != "HoldfastWebhookCertificateInvalid" { // No chart has written a certificate.
			rules += fmt.Sprintf("  - {alert: %s, expr: %q}\n", alert, expression)
		}
	}
	for name, text := range map[string]string{"prometheus.yml": config, "rules.yml": rules} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p, err := apitest.Run(dir, path, "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address="+listen)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	await(t, "Prometheus is ready", func() error {
		answer, err := http.Get("http://" + listen + "/-/ready")
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			return fmt.Errorf("it answers %s: %s", answer.Status, p.Tail())
		}
		return nil
	})
	return "http://" + listen
}

// ask returns the values with which Prometheus answers a query, and their labels. It returns none if one
// of them is no number.
func ask(ctx context.Context, server, query string) (values []string, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, server+"/api/v1/query?query="+url.QueryEscape(query), nil)
	if err != nil {
		return nil, err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	var found struct {
		Error string
		Data  struct {
			Result []struct {
				Metric map[string]string
				Value  [2]any
			}
		}
	}
	if err := json.NewDecoder(answer.Body).Decode(&found); err != nil {
		return nil, err
	}
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", answer.Status, found.Error)
	}
	for _, r := range found.Data.Result {
		if r.Value[1] == "NaN" {
			return nil, nil
		}
		labels := slices.Sorted(maps.Values(r.Metric))
		values = append(values, strings.TrimSpace(fmt.Sprintf("%s %v", strings.Join(labels, " "), r.Value[1])))
	}
	return values, nil
}

func await(t *testing.T, what string, look func() error) {
	t.Helper()
	if err := apitest.Await(t.Context(), time.Minute, what, func(context.Context) error { return look() }); err != nil {
		t.Fatal(err)
	}
}

// run runs the node's agent and a controller until the test ends.
func (n *node) run(t *testing.T) {
	t.Helper()
	config, log := daemon.DefaultConfig(), slog.New(slog.DiscardHandler)
	config.Subnets.EnableSubnets, config.Subnets.EnableAutomaticPools = true, true
	options := func(pod, address string) daemon.Options {
		return daemon.Options{NodeName: "worker", Namespace: "kube-system", PodName: pod, Version: "test", HTTPAddress: address, History: filepath.Join(n.dir, pod+".history")}
	}
	ofAgent := agent.Options{Options: options("node", n.http[0]), Socket: n.client.Socket, Journal: filepath.Join(n.dir, "journal.db")}
	ofController := manager.Options{Options: options("cluster", n.http[1]), WebhookAddress: "127.0.0.1:0"}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 2)
	go func() { ended <- agent.Run(ctx, servers.Config(t), ofAgent, config, log) }()
	go func() { ended <- manager.Run(ctx, servers.Config(t), ofController, config, log) }()
	t.Cleanup(func() {
		cancel()
		for range cap(ended) {
			if err := <-ended; err != nil {
				t.Errorf("a program has ended: %v", err)
			}
		}
	})
}
