package reader

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/health"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
)

const (
	// bugReportLinesPerLog is how many lines of each log a report includes.
	bugReportLinesPerLog = 10000
	// networkContainer is the container beside the agent that sees the node's CNI files.
	networkContainer    = "node-network"
	controllerContainer = "controller"
)

// CollectBugReport calls add with each file of a bug report, one at a time. It returns the files that could not be
// fetched, with the reasons.
func (r *Reader) CollectBugReport(ctx context.Context, add func(name string, content []byte) error) (missing []string, err error) {
	// Each of the two lists has a file, which names its error.
	pools, _ := r.pools(ctx)
	daemons, _ := r.chartPods(ctx, "", chartSelector)
	w := &bugReportWriter{Reader: r, safe: newRedactor(pools, daemons), add: add}
	var calls sync.WaitGroup
	calls.Go(func() { w.writeAllObjects(ctx) })
	calls.Go(func() {
		settings, err := r.settings(ctx)
		w.writeJSON("settings.json", w.safe.settings(settings.files), err)
	})
	calls.Go(func() {
		version, err := r.kube.REST().Get().AbsPath("/version").DoRaw(ctx)
		w.writeFile("kubernetes.json", version, r.explainAPIError("the version of the API server", err))
	})
	calls.Go(func() { w.writeFilesOfDaemons(ctx) })
	calls.Go(func() { w.writeStatus(ctx) })
	calls.Wait()
	slices.Sort(w.missing)
	return w.missing, errors.Join(w.writeErrors...)
}

// bugReportWriter collects the files of a bug report from concurrent reads.
type bugReportWriter struct {
	*Reader
	safe    *redactor
	mu      sync.Mutex
	add     func(name string, content []byte) error
	missing []string
	// writeErrors are the errors from adding files to the bug report.
	writeErrors []error
}

func (w *bugReportWriter) writeFile(name string, content []byte, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.missing = append(w.missing, name+": "+err.Error())
		return
	}
	if err := w.add(name, content); err != nil {
		w.writeErrors = append(w.writeErrors, err)
	}
}

func (w *bugReportWriter) writeJSON(name string, v any, err error) {
	var text []byte
	if err == nil {
		text, err = json.MarshalIndent(v, "", "  ")
	}
	w.writeFile(name, text, err)
}

// writeAllObjects writes a file for each kind of object.
func (w *bugReportWriter) writeAllObjects(ctx context.Context) {
	configs := func(ctx context.Context) ([]*v2beta1.SpiderMultusConfig, error) {
		return listOnce[*v2beta1.SpiderMultusConfig](ctx, w.snapshot, selected{kind: "configs"}, w.kinds.MultusConfigs("").List)
	}
	var calls sync.WaitGroup
	calls.Go(func() { w.writeObjects("spiderippools", listOf(w.pools(ctx))) })
	calls.Go(func() { w.writeObjects("spiderreservedips", listOf(w.reservations(ctx))) })
	calls.Go(func() { w.writeObjects("spidersubnets", listOf(w.subnets(ctx))) })
	calls.Go(func() { w.writeObjects("spiderendpoints", listOf(w.endpoints(ctx, "", ""))) })
	calls.Go(func() { w.writeObjects("spidermultusconfigs", listOf(configs(ctx))) })
	calls.Go(func() { w.writeObjects("network-attachment-definitions", listOf(w.networks(ctx, ""))) })
	calls.Go(func() { w.writeObjects("spidercoordinators", listOf(w.coordinators(ctx))) })
	calls.Go(func() { w.writeObjects("ipblocks", listOf(w.blocks(ctx, ""))) })
	calls.Go(func() { w.writeObjects("pods", listOf(w.pods(ctx, "", "", ""))) })
	calls.Go(func() { w.writeObjects("statefulsets", listOf(w.statefulSets(ctx, ""))) })
	calls.Go(func() { w.writeObjects("nodes", listOf(w.nodes(ctx, ""))) })
	calls.Go(func() { w.writeObjects("events", listOf(w.events(ctx, "", "type=Warning"))) })
	calls.Wait()
}

// objectList has the objects of a kind, or the error of their list.
type objectList struct {
	items []metav1.Object
	err   error
}

func listOf[T metav1.Object](objects []T, err error) objectList {
	list := objectList{err: err}
	for _, o := range objects {
		list.items = append(list.items, o)
	}
	return list
}

// writeObjects writes the objects of a kind. A cluster may lack some kinds, and then has none of their objects.
func (w *bugReportWriter) writeObjects(name string, list objectList) {
	err := w.explainAPIError(name, list.err)
	if name == "spidersubnets" || name == "network-attachment-definitions" {
		err = ignoreMissingKind(err)
	}
	items := []any{}
	for _, o := range list.items {
		if safe := w.safe.object(o); safe != nil {
			items = append(items, safe)
		}
	}
	w.writeJSON("objects/"+name+".json", items, err)
}

// writeStatus writes the result of `kubectl holdfast status`, which quotes the status of pods.
func (w *bugReportWriter) writeStatus(ctx context.Context) {
	c, err := w.ReadHealth(ctx)
	if err != nil {
		w.writeFile("status.json", nil, err)
		return
	}
	for _, pods := range c.Pods {
		for i, pod := range pods {
			pods[i] = &corev1.Pod{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec, Status: w.safe.daemonStatus(pod)}
		}
	}
	w.writeJSON("status.json", new(health.Judge(c)), nil)
}

// writeFilesOfDaemons writes the logs of agents, controllers and Multus, each agent's journal and metrics, and the
// network of its node. Pods that do not answer in time are recorded as missing.
func (w *bugReportWriter) writeFilesOfDaemons(ctx context.Context) {
	agents, errAgents := w.AgentPodsByNode(ctx, "")
	controllers, errControllers := w.chartPods(ctx, "", controllerSelector)
	multus, errMultus := w.multusPods(ctx)
	var calls sync.WaitGroup
	defer calls.Wait()
	for folder, found := range map[string]struct {
		pods []*corev1.Pod
		err  error
	}{
		"agents": {slices.Collect(maps.Values(agents)), errAgents}, "multus": {multus, errMultus},
		"controllers": {controllers, w.explainAPIError("the pods of the controller", errControllers)},
	} {
		if found.err != nil {
			w.writeFile(folder, nil, found.err)
		}
		calls.Go(func() {
			w.forEachAgent(ctx, found.pods, func(ctx context.Context, pod *corev1.Pod) { w.writePodLogs(ctx, pod, folder+"/"+pod.Spec.NodeName+"/") })
		})
	}
	for file, fetch := range map[string]func(context.Context, *corev1.Pod) ([]byte, error){
		"journal.json": func(ctx context.Context, agent *corev1.Pod) ([]byte, error) {
			return w.RunCLIInAgentPod(ctx, agent, "journal", "--output", "json")
		},
		"metrics.txt": func(ctx context.Context, agent *corev1.Pod) ([]byte, error) {
			return w.RunCLIInAgentPod(ctx, agent, "metrics")
		},
		"network.json": w.fetchNodeNetwork,
	} {
		calls.Go(func() {
			w.forEachAgent(ctx, slices.Collect(maps.Values(agents)), func(ctx context.Context, agent *corev1.Pod) {
				text, err := fetch(ctx, agent)
				w.writeFile("agents/"+agent.Spec.NodeName+"/"+file, text, err)
			})
		})
	}
}

// fetchNodeNetwork returns a node's links, routes and CNI files. The agent's own container does not see those files.
func (r *Reader) fetchNodeNetwork(ctx context.Context, agent *corev1.Pod) ([]byte, error) {
	container := AgentContainer
	if slices.ContainsFunc(agent.Spec.Containers, func(c corev1.Container) bool { return c.Name == networkContainer }) {
		container = networkContainer
	}
	text, err := r.runBesideAgent(ctx, agent, container, "describe-node")
	if err != nil {
		return nil, err
	}
	var node nodeinfo.Node
	if err := json.Unmarshal(text, &node); err != nil {
		return nil, fmt.Errorf("the agent of node %s sends no description: %w", agent.Spec.NodeName, err)
	}
	node.RemoveSecrets()
	return json.MarshalIndent(node, "", "  ")
}

// writePodLogs writes the log and image of each container of a pod, and the arguments of Holdfast's own.
func (w *bugReportWriter) writePodLogs(ctx context.Context, pod *corev1.Pod, folder string) {
	type program struct {
		Image string   `json:"image"`
		Args  []string `json:"args"`
	}
	programs := map[string]program{}
	for _, c := range pod.Spec.Containers {
		isOwn := w.safe.ownImages[c.Image]
		if programs[c.Name] = (program{Image: c.Image}); isOwn {
			programs[c.Name] = program{c.Image, c.Args}
		}
		text, err := w.kube.REST().Get().AbsPath("/api/v1/namespaces", pod.Namespace, "pods", pod.Name, "log").
			Param("container", c.Name).Param("tailLines", strconv.Itoa(bugReportLinesPerLog)).Param("timestamps", "true").DoRaw(ctx)
		if err != nil {
			err = fmt.Errorf("the kubelet of node %s does not send the log: %s", pod.Spec.NodeName, collapseWhitespace(err.Error()))
		}
		w.writeFile(folder+c.Name+".log", []byte(w.safe.log(string(text), isOwn)), err)
	}
	w.writeJSON(folder+"pod.json", map[string]any{"name": pod.Namespace + "/" + pod.Name, "containers": programs, "status": w.safe.daemonStatus(pod)}, nil)
}
