package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
)

// The release under test and where it is.
const (
	Release   = "holdfast"
	Namespace = "kube-system"

	agents      = "daemonset/holdfast"
	controllers = "daemonset/holdfast-controller"
	// agentContainer and controllerContainer are the values of the label for the component, too.
	agentContainer      = "agent"
	controllerContainer = "controller"
)

// InstallArguments returns the arguments with which helm installs the product,
// or restores the settings that demo and scenarios expect. extra comes last.
func InstallArguments(extra ...string) []string {
	return append([]string{
		"upgrade", "--install", Release, "charts/holdfast",
		"--namespace", Namespace, "--values", "e2e/values.yaml",
		"--wait", "--timeout", "3m",
	}, extra...)
}

// Install installs the product, or changes the installed release, and waits
// until every agent is ready with the image that its node has now.
func (c *Cluster) Install(ctx context.Context, extra ...string) error {
	if err := c.RenewCRDs(ctx); err != nil {
		return err
	}
	if _, err := c.Helm(ctx, InstallArguments(extra...)...); err != nil {
		return fmt.Errorf("install the chart: %w", err)
	}
	return c.RestartOutdated(ctx)
}

// Installed reports whether the release exists, in any state.
func (c *Cluster) Installed(ctx context.Context) (bool, error) {
	releases, err := c.Helm(ctx, "list", "--namespace", Namespace, "--short", "--all", "--filter", "^"+Release+"$")
	return strings.TrimSpace(releases) != "", err
}

// RenewCRDs brings the CRDs of an earlier release up to date, which helm does
// not do. Without an earlier release it does nothing.
func (c *Cluster) RenewCRDs(ctx context.Context) error {
	if installed, err := c.Installed(ctx); err != nil || !installed {
		return err
	}
	_, err := c.Kubectl(ctx, "", "apply", "--server-side", "--force-conflicts", "--filename", "charts/holdfast/crds")
	return err
}

// RestartOutdated waits for agents and controllers. It restarts each DaemonSet of the product of which a
// pod runs an older image than its node has now under the same name, because helm does not see the difference.
func (c *Cluster) RestartOutdated(ctx context.Context) error {
	if err := c.AwaitAgents(ctx); err != nil {
		return err
	}
	pods, err := c.Pods(ctx, Namespace, "app.kubernetes.io/name=holdfast,app.kubernetes.io/component in (agent,controller,multus)")
	if err != nil {
		return err
	}
	var outdated []string
	for _, pod := range pods {
		set := "daemonset/" + strings.TrimSuffix(pod.GenerateName, "-")
		if !Ready(&pod) || slices.Contains(outdated, set) {
			continue
		}
		current, err := c.current(ctx, &pod)
		if err != nil {
			return err
		}
		if !current {
			outdated = append(outdated, set)
		}
	}
	if len(outdated) == 0 {
		return nil
	}
	if _, err := c.Kubectl(ctx, "", append([]string{"--namespace", Namespace, "rollout", "restart"}, outdated...)...); err != nil {
		return err
	}
	for _, set := range outdated {
		if _, err := c.Kubectl(ctx, "", "--namespace", Namespace, "rollout", "status", set, "--timeout", "3m"); err != nil {
			return err
		}
	}
	return c.AwaitAgents(ctx)
}

// current looks at a pod's first container by name, which has Holdfast's image. The runtime names that image by
// its ID or by one of its digests.
func (c *Cluster) current(ctx context.Context, pod *corev1.Pod) (bool, error) {
	for _, s := range pod.Status.ContainerStatuses {
		names, err := c.OnNode(ctx, pod.Spec.NodeName, "crictl inspecti -o json "+s.Image+" | jq -r '.status | .id, .repoDigests[]'")
		return slices.Contains(strings.Fields(names), s.ImageID), err
	}
	return false, fmt.Errorf("pod %s has no container", pod.Name)
}

// RestartAgents rolls the DaemonSets of agents and controllers over and waits for the end.
func (c *Cluster) RestartAgents(ctx context.Context) error {
	if _, err := c.Kubectl(ctx, "", "--namespace", Namespace, "rollout", "restart", agents, controllers); err != nil {
		return err
	}
	return c.AwaitAgents(ctx)
}

// AwaitAgents waits until both DaemonSets have been rolled out, and every
// node has a ready agent: the status of the DaemonSet lags behind the end of an
// agent.
func (c *Cluster) AwaitAgents(ctx context.Context) error {
	for _, set := range []string{agents, controllers} {
		if _, err := c.Kubectl(ctx, "", "--namespace", Namespace, "rollout", "status", set, "--timeout", "3m"); err != nil {
			return err
		}
	}
	return Await(ctx, 2*time.Minute, func(ctx context.Context) error {
		return c.onEveryNode(ctx, `curl -sS --max-time 5 --unix-socket `+cni.DefaultSocket+` http://holdfast/v1/status | jq -e .ready`)
	})
}

// Agents returns the pods of the nodes' agents, in no order.
func (c *Cluster) Agents(ctx context.Context) ([]corev1.Pod, error) {
	return c.component(ctx, agentContainer)
}

// Controllers returns the pods that take part in the election.
func (c *Cluster) Controllers(ctx context.Context) ([]corev1.Pod, error) {
	return c.component(ctx, controllerContainer)
}

func (c *Cluster) component(ctx context.Context, name string) ([]corev1.Pod, error) {
	selector := "app.kubernetes.io/name=holdfast,app.kubernetes.io/component=" + name
	list, err := c.Kube.CoreV1().Pods(Namespace).List(ctx, metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		return nil, fmt.Errorf("list the pods of the component %s: %w", name, err)
	}
	if len(list.Items) == 0 {
		return nil, fmt.Errorf("no pod in namespace %s with labels %s: is the chart installed?", Namespace, selector)
	}
	return list.Items, nil
}

// KillAgent kills the agent of a node with SIGKILL and returns. The kubelet
// starts it again.
func (c *Cluster) KillAgent(ctx context.Context, node string) error {
	return c.kill(ctx, node, agentContainer)
}

// KillController is [Cluster.KillAgent] for the controller of a node.
func (c *Cluster) KillController(ctx context.Context, node string) error {
	return c.kill(ctx, node, controllerContainer)
}

func (c *Cluster) kill(ctx context.Context, node, container string) error {
	_, err := c.OnNode(ctx, node, idOf(container)+`kill -9 "$(crictl inspect "$id" | jq .info.pid)"`)
	return err
}

// idOf is the part of a script that finds a container of the product.
func idOf(container string) string {
	return `
id=$(crictl ps --quiet --no-trunc --state Running --name '^` + container + `$' --label io.kubernetes.pod.namespace=` + Namespace + `)
[[ -n $id ]] || { echo "no ` + container + ` runs here" >&2; exit 1; }
`
}

// StopAgent stops the agent of a node until StartAgent. It stops the kubelet
// first, which would restart the agent at once, so the node starts no pods at
// all.
func (c *Cluster) StopAgent(ctx context.Context, node string) error {
	_, err := c.OnNode(ctx, node, "systemctl stop kubelet\n"+idOf(agentContainer)+`crictl stop --timeout 0 "$id" >/dev/null`)
	return err
}

// StartAgent undoes StopAgent.
func (c *Cluster) StartAgent(ctx context.Context, node string) error {
	_, err := c.OnNode(ctx, node, "systemctl start kubelet")
	return err
}

// StartKubelets undoes every StopAgent of an earlier run.
func (c *Cluster) StartKubelets(ctx context.Context) error {
	return c.onEveryNode(ctx, "systemctl start kubelet")
}

// RestartKubelets resets the back-off of the kubelets: a new kubelet restarts
// dead containers and connects to the API server at once, an old one after
// longer and longer delays.
func (c *Cluster) RestartKubelets(ctx context.Context) error {
	return c.onEveryNode(ctx, "systemctl restart kubelet")
}

// onEveryNode runs a script on each node. It needs no API server.
func (c *Cluster) onEveryNode(ctx context.Context, script string) error {
	names, err := run(exec.CommandContext(ctx, "docker", "ps", "--filter", "label=io.x-k8s.kind.cluster="+c.name, "--format", "{{.Names}}"), "")
	if err != nil {
		return err
	}
	for node := range strings.FieldsSeq(names) {
		if _, err := c.OnNode(ctx, node, script); err != nil {
			return err
		}
	}
	return nil
}

// StopSandbox stops the sandbox of a pod without the kubelet, as a crash of its
// pause process does. The kubelet makes another one for the same pod.
func (c *Cluster) StopSandbox(ctx context.Context, pod *corev1.Pod) error {
	_, err := c.OnNode(ctx, pod.Spec.NodeName, `
id=$(crictl pods --quiet --no-trunc --state Ready --label io.kubernetes.pod.uid=`+string(pod.UID)+`)
[[ -n $id ]] || { echo "the pod has no sandbox here" >&2; exit 1; }
crictl --timeout 1m stopp "$id" >/dev/null`)
	return err
}

// The API server's manifest in the directory that the kubelet reads, and
// outside of it.
const (
	manifest = "/etc/kubernetes/manifests/kube-apiserver.yaml"
	parked   = "/etc/kubernetes/kube-apiserver.yaml.parked"
)

// controlPlane returns the name of the API server's node in kind.
func (c *Cluster) controlPlane() string { return c.name + "-control-plane" }

// StopAPIServer stops the API server until StartAPIServer, and returns when the
// API server is gone.
func (c *Cluster) StopAPIServer(ctx context.Context) error {
	_, err := c.OnNode(ctx, c.controlPlane(), `
mv `+manifest+` `+parked+`
for _ in $(seq 600); do
  [[ -n $(crictl ps --quiet --state Running --name '^kube-apiserver$') ]] || exit 0
  sleep 0.1
done
echo "the API server is still there after a minute" >&2
exit 1`)
	return err
}

// StallAPIServer stops the API server's process for a time. Connections to it stay open, and get no answer.
func (c *Cluster) StallAPIServer(ctx context.Context, d time.Duration) error {
	_, err := c.OnNode(context.WithoutCancel(ctx), c.controlPlane(), fmt.Sprintf(`
pid=$(crictl inspect "$(crictl ps --quiet --state Running --name '^kube-apiserver$')" | jq .info.pid)
kill -STOP "$pid"; sleep %g; kill -CONT "$pid"`, d.Seconds()))
	return err
}

// StartAPIServer undoes StopAPIServer and waits until the API server answers
// again. The controller manager and the scheduler have died without the API
// server, so StartAPIServer restarts the kubelets.
func (c *Cluster) StartAPIServer(ctx context.Context) error {
	out, err := c.OnNode(ctx, c.controlPlane(), "if [[ -e "+parked+" ]]; then mv "+parked+" "+manifest+"; echo parked; fi")
	if err != nil {
		return err
	}
	if err := c.AwaitAPIServer(ctx); err != nil || out == "" {
		return err
	}
	return c.RestartKubelets(ctx)
}
