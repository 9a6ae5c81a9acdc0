//go:build e2e

package neighbours

import (
	"context"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// A target is the destination of an HTTP request.
type target struct{ name, url string }

// A source runs a script in a pod or on a node.
type source struct {
	name string
	run  func(ctx context.Context, script string) (string, error)
}

func (s *site) podSource(pod string) source {
	return source{pod, func(ctx context.Context, script string) (string, error) {
		return s.cluster.Kubectl(ctx, "", "exec", pod, "--container=nginx", "--", "bash", "-c", script)
	}}
}

func (s *site) nodeSource(node string) source {
	return source{node, func(ctx context.Context, script string) (string, error) { return s.cluster.OnNode(ctx, node, script) }}
}

// request sends one request to each target, and returns the HTTP status of each. 000 means no answer.
func (from source) request(ctx context.Context, targets ...target) ([]string, error) {
	script := "curl --silent --insecure --max-time 5 --write-out '%{http_code} '"
	for _, t := range targets {
		script += " --output /dev/null " + t.url
	}
	printed, err := from.run(ctx, script+" || true")
	statuses := strings.Fields(printed)
	if err == nil && len(statuses) != len(targets) {
		err = fmt.Errorf("curl has printed %q for %d requests", printed, len(targets))
	}
	return statuses, err
}

// reaches returns an error unless the target answers with status 200.
func (from source) reaches(to target) func(context.Context) error {
	return func(ctx context.Context) error {
		statuses, err := from.request(ctx, to)
		if err == nil && statuses[0] != "200" {
			err = fmt.Errorf("%s gets status %s from %s", from.name, statuses[0], to.url)
		}
		return err
	}
}

// apiService needs the cluster's DNS and a route to Services.
func apiService() target { return target{"API by name", "https://kubernetes.default.svc/healthz"} }

// startEveryKind starts a pod of each kind on both workers, and a Service for each pod of the first worker.
func (s *site) startEveryKind() []corev1.Pod {
	s.Helper()
	manifest := lan
	for _, kind := range podKinds() {
		manifest += statefulSet(kind.name, "reach", worker, kind.annotation) + statefulSet(kind.name+"-far", "reach", otherWorker, kind.annotation)
		manifest += fmt.Sprintf("---\n{apiVersion: v1, kind: Service, metadata: {name: %[1]s}, spec: {selector: {app: %[1]s}, ports: [{port: 80}]}}\n", kind.name)
	}
	s.apply(manifest)
	return s.awaitPods("group=reach", 2*len(podKinds()))
}

// reachEverything sends requests from both workers and from their pods to the first worker, to each address of
// its pods, and to their Services.
func (s *site) reachEverything() {
	pods := s.startEveryKind()
	if filter := s.kubectl("exec", "plain-0", "--", "cat", "/proc/sys/net/ipv4/conf/all/rp_filter"); filter != "1" {
		s.Fatalf("pods have rp_filter=%s, so this test would prove little", filter)
	}
	sources := []source{s.nodeSource(worker), s.nodeSource(otherWorker)}
	var targets []target
	for _, link := range []string{"eth0", "ens192"} {
		address := s.onNode(worker, "ip -json -4 address show "+link+" | jq -r '.[0].addr_info[0].local'")
		targets = append(targets, target{"node's " + link, "http://" + address + ":10256/healthz"}) // kube-proxy answers there.
	}
	for _, pod := range pods {
		sources = append(sources, s.podSource(pod.Name))
		if pod.Spec.NodeName != worker {
			continue
		}
		app := pod.Labels["app"]
		for i, address := range s.addresses(pod) {
			targets = append(targets, target{app + []string{" eth0", " net1"}[i], "http://" + address})
		}
		service := target{app + " Service", "http://" + s.kubectl("get", "service", app, "--output=jsonpath={.spec.clusterIP}")}
		for _, node := range sources[:2] {
			s.await(time.Minute, "kube-proxy knows the Service", node.reaches(service))
		}
		targets = append(targets, service)
	}
	s.requestAll(sources, targets)
	for _, pod := range sources[2:] {
		if err := pod.reaches(apiService())(s.ctx); err != nil {
			s.Error(err)
		}
	}
	for _, node := range []string{worker, otherWorker} {
		if filter := s.onNode(node, "sysctl --values net.ipv4.conf.all.rp_filter"); filter != "1" {
			s.Errorf("rp_filter on %s has become %s", node, filter)
		}
	}
	s.checkRecords()
}

// requestAll sends each request once, and logs the table of statuses.
func (s *site) requestAll(sources []source, targets []target) {
	s.Helper()
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, to := range targets {
		fmt.Fprint(table, "\t", to.name)
	}
	for _, from := range sources {
		statuses, err := from.request(s.ctx, targets...)
		s.must(err)
		fmt.Fprint(table, "\n", from.name, "\t", strings.Join(statuses, "\t"))
		for i, status := range statuses {
			if status != "200" {
				s.Errorf("%s does not reach %s (%s)", from.name, targets[i].name, targets[i].url)
			}
		}
	}
	s.must(table.Flush())
	s.Logf("HTTP status, from the row to the column:\n%s", &text)
}
