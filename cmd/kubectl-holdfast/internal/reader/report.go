package reader

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/nodeinfo"
)

const (
	// bugReportLinesPerLog is how many lines of each log a report includes.
	bugReportLinesPerLog = 10000
	// networkContainer is the container beside the agent that sees the node's CNI files.
	networkContainer = "node-network"
)

// CollectBugReport calls add with each file of a bug report, one at a time. It returns the files that could not be
// fetched, with the reasons.
func (r *Reader) CollectBugReport(ctx context.Context, add func(name string, content []byte) error) (missing []string, err error) {
	w := &bugReportWriter{Reader: r, add: add}
	var calls sync.WaitGroup
	calls.Go(func() { w.writeAllObjects(ctx) })
	calls.Go(func() {
		settings, err := r.settings(ctx)
		w.writeJSON("settings.json", settings.files, err)
	})
	calls.Go(func() {
		version, err := r.kube.REST().Get().AbsPath("/version").DoRaw(ctx)
		w.writeFile("kubernetes.json", version, r.explainAPIError("the version of the API server", err))
	})
	calls.Go(func() { w.writeFilesOfDaemons(ctx) })
	calls.Wait()
	slices.Sort(w.missing)
	return w.missing, errors.Join(w.writeErrors...)
}

// bugReportWriter collects the files of a bug report from concurrent reads.
type bugReportWriter struct {
	*Reader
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
	calls.Go(func() { w.writeObjects("spiderippools", redactAll(w.pools(ctx))) })
	calls.Go(func() { w.writeObjects("spiderreservedips", redactAll(w.reservations(ctx))) })
	calls.Go(func() { w.writeObjects("spidersubnets", redactAll(w.subnets(ctx))) })
	calls.Go(func() { w.writeObjects("spiderendpoints", redactAll(w.endpoints(ctx, "", ""))) })
	calls.Go(func() { w.writeObjects("spidermultusconfigs", redactAll(configs(ctx))) })
	calls.Go(func() { w.writeObjects("network-attachment-definitions", redactAll(w.networks(ctx, ""))) })
	calls.Go(func() { w.writeObjects("spidercoordinators", redactAll(w.coordinators(ctx))) })
	calls.Go(func() { w.writeObjects("ipblocks", redactAll(w.blocks(ctx, ""))) })
	calls.Go(func() { w.writeObjects("pods", redactAll(w.pods(ctx, "", "", ""))) })
	calls.Go(func() { w.writeObjects("statefulsets", redactAll(w.statefulSets(ctx, ""))) })
	calls.Go(func() { w.writeObjects("nodes", redactAll(w.nodes(ctx, ""))) })
	calls.Go(func() { w.writeObjects("events", redactAll(w.events(ctx, "", "type=Warning"))) })
	calls.Wait()
}

// redactedList is the content of a file of objects, or the error of their list.
type redactedList struct {
	items []any
	err   error
}

func redactAll[T runtime.Object](objects []T, err error) redactedList {
	list := redactedList{items: []any{}, err: err}
	for _, o := range objects {
		list.items = append(list.items, redactObject(o))
	}
	return list
}

// writeObjects writes the objects of a kind. A cluster may lack some kinds, and then has none of their objects.
func (w *bugReportWriter) writeObjects(name string, list redactedList) {
	err := w.explainAPIError(name, list.err)
	if name == "spidersubnets" || name == "network-attachment-definitions" {
		err = ignoreMissingKind(err)
	}
	w.writeJSON("objects/"+name+".json", list.items, err)
}

// redactObject returns an object without data that may be secret. For a pod or StatefulSet, it copies only
// the fields that are known to be safe. Containers, commands and environment variables are left out.
func redactObject(o runtime.Object) any {
	switch o := o.(type) {
	case *corev1.Pod:
		return &corev1.Pod{
			ObjectMeta: redactMeta(&o.ObjectMeta),
			Spec:       corev1.PodSpec{NodeName: o.Spec.NodeName, HostNetwork: o.Spec.HostNetwork, NodeSelector: o.Spec.NodeSelector},
			Status: corev1.PodStatus{
				Phase: o.Status.Phase, Conditions: o.Status.Conditions, PodIP: o.Status.PodIP, PodIPs: o.Status.PodIPs,
				HostIP: o.Status.HostIP, StartTime: o.Status.StartTime,
			},
		}
	case *appsv1.StatefulSet:
		return &appsv1.StatefulSet{
			ObjectMeta: redactMeta(&o.ObjectMeta),
			Spec: appsv1.StatefulSetSpec{
				Replicas: o.Spec.Replicas, Ordinals: o.Spec.Ordinals,
				Template: corev1.PodTemplateSpec{ObjectMeta: redactMeta(&o.Spec.Template.ObjectMeta)},
			},
		}
	case *nadv1.NetworkAttachmentDefinition:
		return map[string]any{"metadata": redactMeta(&o.ObjectMeta), "config": nodeinfo.WithoutSecrets([]byte(o.Spec.Config))}
	}
	copied := o.DeepCopyObject().(metav1.Object)
	copied.SetAnnotations(networkAnnotations(copied.GetAnnotations()))
	if c, ok := copied.(*v2beta1.SpiderMultusConfig); ok { // The definitions have these texts, without their secrets.
		c.Spec.CustomCNI, c.Spec.ChainCNIJSONData = "", nil
	}
	return copied
}

func redactMeta(m *metav1.ObjectMeta) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: m.Namespace, Name: m.Name, UID: m.UID, ResourceVersion: m.ResourceVersion, Generation: m.Generation, Labels: m.Labels,
		CreationTimestamp: m.CreationTimestamp, DeletionTimestamp: m.DeletionTimestamp, OwnerReferences: m.OwnerReferences,
		Finalizers: m.Finalizers, Annotations: networkAnnotations(m.Annotations),
	}
}

// networkAnnotations returns only the annotations about addresses and networks. Other annotations may contain
// secrets: for example, `kubectl apply` stores the whole object in an annotation.
func networkAnnotations(annotations map[string]string) map[string]string {
	kept := maps.Clone(annotations)
	maps.DeleteFunc(kept, func(key, _ string) bool {
		domain, _, _ := strings.Cut(key, "/")
		return !slices.ContainsFunc([]string{"spidernet.io", "holdfast.dev", "cni.cncf.io", "multus-cni.io", "kubevirt.io"}, func(known string) bool {
			return domain == known || strings.HasSuffix(domain, "."+known)
		})
	})
	return kept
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
	if slices.ContainsFunc(agent.Spec.Containers, func(c corev1.Container) bool { return c.Name == networkContainer }) {
		return r.runBesideAgent(ctx, agent, networkContainer, "describe-node")
	}
	return r.runBesideAgent(ctx, agent, AgentContainer, "describe-node")
}

// writePodLogs writes the log, image and arguments of each container of a pod.
func (w *bugReportWriter) writePodLogs(ctx context.Context, pod *corev1.Pod, folder string) {
	type program struct {
		Image string   `json:"image"`
		Args  []string `json:"args"`
	}
	programs := map[string]program{}
	for _, c := range pod.Spec.Containers {
		programs[c.Name] = program{c.Image, c.Args}
		text, err := w.kube.REST().Get().AbsPath("/api/v1/namespaces", pod.Namespace, "pods", pod.Name, "log").
			Param("container", c.Name).Param("tailLines", strconv.Itoa(bugReportLinesPerLog)).Param("timestamps", "true").DoRaw(ctx)
		if err != nil {
			err = fmt.Errorf("the kubelet of node %s does not send the log: %s", pod.Spec.NodeName, collapseWhitespace(err.Error()))
		}
		w.writeFile(folder+c.Name+".log", text, err)
	}
	w.writeJSON(folder+"pod.json", map[string]any{"name": pod.Namespace + "/" + pod.Name, "containers": programs, "status": pod.Status}, nil)
}
