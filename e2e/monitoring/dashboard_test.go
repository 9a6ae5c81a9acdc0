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
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/agent"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// TestDashboardShowsAgentAndController has a Prometheus scrape the agent of a node and a controller,
// while pods start, end and are refused and Multus is down, and asks it each query of the dashboard.
func TestDashboardShowsAgentAndController(t *testing.T) {
	t.Parallel()
	path := apitest.Program(t, "prometheus")
	n := newNode(t)
	n.run(t, agent.RoleNode, n.http[0])
	n.run(t, agent.RoleCluster, n.http[1])
	n.daemonPods(t)
	server := startPrometheus(t, path, n.http[0], n.http[1], failingKubelet(t))
	// The alerts share these programs, because only the first ones of a process get the metrics of work queues.
	t.Run("AlertsNameNodeAndPool", func(t *testing.T) { n.alertsNameNodeAndPool(t, server) })
	n.refuse(t, "static", "holdfast.dev/addresses", `{"eth0": ["10.9.9.9"]}`)
	queries, started := queries(t), 0
	var shown []string
	await(t, "each query has data", func() error {
		n.churn(t, fmt.Sprintf("pod-%d", started)) // a rate of nothing is no number
		started++
		var without []string
		shown = nil
		for _, query := range queries {
			values, err := ask(t.Context(), server, query)
			if err != nil {
				t.Fatalf("%s: %v", query, err)
			}
			if len(values) == 0 {
				without = append(without, query)
			}
			shown = append(shown, query+"\n    "+strings.Join(values, ", "))
		}
		if len(without) > 0 {
			return fmt.Errorf("there is none for\n%s", strings.Join(without, "\n"))
		}
		return nil
	})
	t.Log(strings.Join(shown, "\n"))
}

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
	if _, err := n.Kube().Nodes().Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "worker"}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	spec := v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.1.0-10.6.3.255"}, Default: true}
	if _, err := apitest.CreatePool(t.Context(), n.Kinds(), "wide", spec); err != nil {
		t.Fatal(err)
	}
	if _, err := apitest.CreatePool(t.Context(), n.Kinds(), "empty", v2beta1.IPPoolSpec{Subnet: "10.7.0.0/16"}); err != nil {
		t.Fatal(err)
	}
	subnet := &v2beta1.SpiderSubnet{ObjectMeta: metav1.ObjectMeta{Name: "lan"}, Spec: v2beta1.SubnetSpec{Subnet: spec.Subnet, IPs: spec.IPs}}
	if _, err := n.Kinds().Subnets().Create(t.Context(), subnet, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	return n
}

// run runs an agent until the test ends.
func (n *node) run(t *testing.T, role agent.Role, address string) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	config := agent.DefaultConfig()
	config.Subnets.EnableSubnets = true
	ended := make(chan error, 1)
	go func() {
		ended <- agent.Run(ctx, servers.Config(t), agent.Options{
			Role: role, NodeName: "worker", Namespace: "kube-system", PodName: string(role), Version: "test",
			WebhookAddress: map[agent.Role]string{agent.RoleCluster: "127.0.0.1:0"}[role],
			Socket:         n.client.Socket, Journal: filepath.Join(n.dir, "journal.db"), HTTPAddress: address,
		}, config, slog.New(slog.DiscardHandler))
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the agent of role %s ended: %v", role, err)
		}
	})
}

// churn starts and ends a pod.
func (n *node) churn(t *testing.T, name string) {
	t.Helper()
	pod, err := n.Kube().Pods("default").Create(t.Context(), &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       corev1.PodSpec{NodeName: "worker", Containers: []corev1.Container{{Name: "main", Image: "none"}}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	at := cni.Attachment{ContainerID: name, Interface: "eth0", Pod: cni.Pod{Namespace: "default", Name: name, UID: string(pod.UID)}}
	if _, err := n.client.Add(t.Context(), cni.AddRequest{Attachment: at, Network: "net"}); err != nil {
		t.Fatal(err)
	}
	if err := n.client.Del(t.Context(), cni.DelRequest{Attachment: at}); err != nil {
		t.Fatal(err)
	}
}

// startPrometheus starts a server that scrapes the targets, and returns its URL.
func startPrometheus(t *testing.T, path string, targets ...string) string {
	t.Helper()
	dir, listen := t.TempDir(), apitest.FreeAddress(t)
	config := fmt.Sprintf("global: {scrape_interval: 500ms, scrape_timeout: 500ms}\nscrape_configs: [{job_name: holdfast, static_configs: [{targets: [%s]}]}]\n", strings.Join(targets, ", "))
	if err := os.WriteFile(filepath.Join(dir, "prometheus.yml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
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

// queries returns the queries of the dashboard, for all pools.
func queries(t *testing.T) (queries []string) {
	t.Helper()
	text, err := os.ReadFile("../../charts/holdfast/monitoring/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	variables := strings.NewReplacer("$pool", ".*", "$__rate_interval", "5s")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	if len(queries) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	return queries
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
