//go:build e2e

package neighbours

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/e2e/checker"
	"github.com/holdfast-ipam/holdfast/e2e/cluster"
	"github.com/holdfast-ipam/holdfast/internal/feature/audit"
)

const (
	root     = "../.."
	patience = 5 * time.Minute

	controlPlane = "holdfast-control-plane"
	worker       = "holdfast-worker"
	otherWorker  = "holdfast-worker2"
)

// A site is a cluster during one step of a test.
type site struct {
	*testing.T
	ctx     context.Context
	cluster *cluster.Cluster
}

// A step is a subtest that builds on the steps before it.
type step struct {
	name string
	run  func(*site)
}

// runSteps creates a cluster with a version of Kubernetes, by default the version of the demo. It runs the
// steps until one fails.
func runSteps(t *testing.T, kubernetes string, steps ...step) {
	s := &site{T: t, ctx: context.Background()}
	s.createCluster(kubernetes)
	for _, step := range steps {
		passed := t.Run(step.name, func(t *testing.T) {
			s := &site{T: t, ctx: s.ctx, cluster: s.cluster}
			defer s.diagnoseFailure()
			step.run(s)
		})
		if !passed {
			return
		}
	}
}

func (s *site) createCluster(kubernetes string) {
	if os.Getenv("KEEP_CLUSTER") == "" {
		s.run("kind/down")
		s.Cleanup(func() { s.run("kind/down") })
	}
	s.run("env", "OFFLINE=1", "KIND_KUBERNETES="+kubernetes, "make", "kind-up", "image", "load")
	var err error
	s.cluster, err = cluster.Open()
	s.must(err)
	version, err := s.cluster.Kube.Discovery().ServerVersion()
	s.must(err)
	if !strings.HasPrefix(version.GitVersion, "v"+kubernetes) {
		s.Fatalf("the cluster has Kubernetes %s, want %s", version, kubernetes)
	}
	s.Log("Kubernetes", version)
	s.makeFiltersStrict()
}

// makeFiltersStrict sets rp_filter=1 on the nodes, as Red Hat's distributions do. On a real node, pods inherit
// that setting. Here they would inherit the host's, unless the kernel copies from the creating namespace.
func (s *site) makeFiltersStrict() {
	const inheritance = "/proc/sys/net/core/devconf_inherit_init_net"
	before, err := os.ReadFile(inheritance)
	s.must(err)
	s.must(os.WriteFile(inheritance, []byte("3"), 0o644))
	s.Cleanup(func() { s.must(os.WriteFile(inheritance, before, 0o644)) })
	for _, node := range []string{controlPlane, worker, otherWorker} {
		s.onNode(node, "sysctl -w net.ipv4.conf.{all,default,eth0,ens192}.rp_filter=1")
	}
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// run runs a command in the repository's root, and returns its output.
func (s *site) run(name string, args ...string) string {
	s.Helper()
	cmd := exec.CommandContext(s.ctx, name, args...)
	cmd.Dir = root
	if s.cluster != nil {
		cmd = s.cluster.Command(s.ctx, name, args...)
	}
	var complaint bytes.Buffer
	cmd.Stderr = &complaint
	printed, err := cmd.Output()
	if err != nil {
		s.Fatalf("%s: %v\n%s%s", strings.Join(cmd.Args, " "), err, printed, &complaint)
	}
	return strings.TrimSpace(string(printed))
}

func (s *site) prepare(args ...string) string {
	s.Helper()
	return s.run("e2e/neighbours/prepare", args...)
}

func (s *site) kubectl(args ...string) string {
	s.Helper()
	return s.run("kubectl", args...)
}

// apply repeats its request, because a webhook or a CRD may have only just started.
func (s *site) apply(manifest string) {
	s.Helper()
	s.await(time.Minute, "the manifest is applied", func(ctx context.Context) error {
		_, err := s.cluster.Kubectl(ctx, manifest, "apply", "--server-side", "--filename=-")
		return err
	})
}

// applyProject applies a manifest from a project's source, with the image that the script prepare has built.
// The pairs in oldNew change texts of the manifest.
func (s *site) applyProject(name, module, path string, oldNew ...string) {
	s.Helper()
	s.prepare("image", name)
	source := s.prepare("source", module)
	s.Log(name, source[strings.LastIndex(source, "@")+1:])
	text, err := os.ReadFile(source + "/" + path)
	s.must(err)
	manifest := regexp.MustCompile(`(?m)\b(image|value): (ghcr|docker)\.io/\S+$`).ReplaceAllString(strings.NewReplacer(oldNew...).Replace(string(text)), "$1: holdfast-"+name)
	s.apply(regexp.MustCompile(`(?m)^( +)(image: holdfast-.*)$(\n +imagePullPolicy: Always)?`).ReplaceAllString(manifest, "$1$2\n${1}imagePullPolicy: Never"))
}

func (s *site) onNode(node, script string) string {
	s.Helper()
	printed, err := s.cluster.OnNode(s.ctx, node, script)
	s.must(err)
	return strings.TrimSpace(printed)
}

func (s *site) await(within time.Duration, statement string, holds func(context.Context) error) {
	s.Helper()
	if err := cluster.Await(s.ctx, within, holds); err != nil {
		s.Fatalf("%s: %v", statement, err)
	}
}

// awaitOutput waits until the output of kubectl matches a regular expression.
func (s *site) awaitOutput(within time.Duration, pattern string, args ...string) {
	s.Helper()
	s.await(within, "kubectl "+strings.Join(args, " "), func(ctx context.Context) error {
		printed, err := s.cluster.Kubectl(ctx, "", args...)
		if err == nil && !regexp.MustCompile(pattern).MatchString(printed) {
			err = fmt.Errorf("it prints %q, want %s", printed, pattern)
		}
		return err
	})
}

func (s *site) awaitRollout(namespace, workload string) {
	s.Helper()
	s.kubectl("--namespace", namespace, "rollout", "status", workload, "--timeout", patience.String())
}

// awaitPods waits for exactly n ready pods in the default namespace, none of which is among old.
func (s *site) awaitPods(selector string, n int, old ...corev1.Pod) []corev1.Pod {
	s.Helper()
	pods, err := s.cluster.AwaitPods(s.ctx, patience, "default", selector, n, old...)
	s.must(err)
	return pods
}

// checkRecords compares every pod's `ip addr` with all of Holdfast's records.
func (s *site) checkRecords() {
	s.Helper()
	gather := func(ctx context.Context) audit.Snapshot { return withoutClusterNetwork(checker.Gather(ctx, s.cluster)) }
	for _, violation := range audit.WaitUntilConsistent(s.ctx, time.Minute, gather) {
		s.Error(violation)
	}
}

// withoutClusterNetwork removes what the checker cannot judge: the addresses from the cluster's own network plugin,
// and the pods that have no others. The status of a pod with net1 on the LAN then has the address of net1.
func withoutClusterNetwork(snapshot audit.Snapshot) audit.Snapshot {
	network := netip.MustParsePrefix("10.244.0.0/16")
	onLAN := map[string][]corev1.PodIP{} // by the pod's UID
	for i := range snapshot.Hosts {
		node := &snapshot.Hosts[i]
		for j := range node.Namespaces {
			sandbox := &node.Namespaces[j]
			sandbox.Addresses = slices.DeleteFunc(sandbox.Addresses, func(a audit.InterfaceAddress) bool { return network.Contains(a.Prefix.Addr()) })
			for _, a := range sandbox.Addresses {
				onLAN[sandbox.PodUID] = append(onLAN[sandbox.PodUID], corev1.PodIP{IP: a.Prefix.Addr().String()})
			}
		}
		node.Namespaces = slices.DeleteFunc(node.Namespaces, func(n audit.NetworkNamespace) bool { return len(n.Addresses) == 0 })
	}
	for name, pod := range snapshot.Pods {
		if slices.ContainsFunc(pod.Status.PodIPs, func(ip corev1.PodIP) bool { return network.Contains(netip.MustParseAddr(ip.IP)) }) {
			if pod.Status.PodIPs = onLAN[string(pod.UID)]; pod.Status.PodIPs == nil {
				delete(snapshot.Pods, name)
			}
		}
	}
	return snapshot
}

func (s *site) diagnoseFailure() {
	if !s.Failed() {
		return
	}
	for _, command := range []string{
		"kubectl get pods --all-namespaces --output wide | grep -v 'kube-system *\\(kube-\\|etcd\\)'",
		"kubectl get events --all-namespaces --field-selector type=Warning --sort-by .lastTimestamp | tail -n 8",
		"docker exec " + worker + " ls -l /etc/cni/net.d",
	} {
		printed, err := s.cluster.Command(s.ctx, "bash", "-c", command).CombinedOutput()
		s.Logf("# %s\n%s%v", command, printed, errors.Join(err))
	}
}
