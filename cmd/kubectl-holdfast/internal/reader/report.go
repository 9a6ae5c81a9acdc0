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

	"golang.org/x/sync/errgroup"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

const (
	// bugReportLinesPerLog is how many lines of each log a report includes.
	bugReportLinesPerLog = 10000
	// controllerSelector selects the pods of the controller.
	controllerSelector = "app.kubernetes.io/name=holdfast,app.kubernetes.io/component=controller"
)

// CollectBugReport calls add with each file of a bug report, one at a time. It returns the files that could not be
// fetched, with the reasons.
func (r *Reader) CollectBugReport(ctx context.Context, add func(name string, content []byte) error) (missing []string, err error) {
	w := &bugReportWriter{Reader: r, add: add}
	var calls sync.WaitGroup
	for name, list := range w.objectListersByFileName(ctx) {
		calls.Go(func() {
			objects, err := list()
			w.writeObjects(name, objects, err)
		})
	}
	calls.Go(func() {
		files, _, err := r.readChartConfigMapFiles(ctx)
		w.writeJSON("settings.json", files, err)
	})
	calls.Go(func() {
		version, err := r.kube.REST().Get().AbsPath("/version").DoRaw(ctx)
		w.writeFile("kubernetes.json", version, r.explainAPIError("the version of the API server", err))
	})
	calls.Go(func() { w.writeAgentAndControllerFiles(ctx) })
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

// objectListersByFileName returns a function for each kind of object in a bug report. The function lists all
// objects of that kind, and its key is the name of their file.
func (w *bugReportWriter) objectListersByFileName(ctx context.Context) map[string]func() (runtime.Object, error) {
	all := metav1.ListOptions{}
	return map[string]func() (runtime.Object, error){
		"spiderippools":       func() (runtime.Object, error) { return w.kinds.IPPools().List(ctx, all) },
		"spiderreservedips":   func() (runtime.Object, error) { return w.kinds.ReservedIPs().List(ctx, all) },
		"spiderendpoints":     func() (runtime.Object, error) { return w.kinds.Endpoints("").List(ctx, all) },
		"spidermultusconfigs": func() (runtime.Object, error) { return w.kinds.MultusConfigs("").List(ctx, all) },
		"spidercoordinators":  func() (runtime.Object, error) { return w.kinds.Coordinators().List(ctx, all) },
		"ipblocks":            func() (runtime.Object, error) { return w.kinds.IPBlocks().List(ctx, all) },
		"pods":                func() (runtime.Object, error) { return w.kube.Pods("").List(ctx, all) },
		"statefulsets":        func() (runtime.Object, error) { return w.kube.StatefulSets("").List(ctx, all) },
		"nodes":               func() (runtime.Object, error) { return w.kube.Nodes().List(ctx, all) },
		"spidersubnets": func() (runtime.Object, error) {
			list, err := w.kinds.Subnets().List(ctx, all)
			if apierrors.IsNotFound(err) { // An earlier release lacks the kind.
				return &metav1.List{}, nil
			}
			return list, err
		},
		"events": func() (runtime.Object, error) {
			return w.kube.Events("").List(ctx, metav1.ListOptions{FieldSelector: "type=Warning"})
		},
	}
}

// writeObjects writes a list of objects, without the fields that concern neither addresses nor networks.
func (w *bugReportWriter) writeObjects(name string, list runtime.Object, err error) {
	if err != nil {
		w.writeFile("objects/"+name+".json", nil, w.explainAPIError(name, err))
		return
	}
	items := []any{}
	err = meta.EachListItem(list, func(o runtime.Object) error {
		items = append(items, redactObject(o))
		return nil
	})
	w.writeJSON("objects/"+name+".json", items, err)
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
	case metav1.Object:
		o.SetManagedFields(nil)
		o.SetAnnotations(networkAnnotations(o.GetAnnotations()))
	}
	return o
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

// writeAgentAndControllerFiles writes each agent's journal, metrics, logs, image and arguments, and the
// controller's logs. Pods that do not answer in time are recorded as missing.
func (w *bugReportWriter) writeAgentAndControllerFiles(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, AllAgentsTimeout)
	defer cancel()
	agents, err := w.AgentPodsByNode(ctx, "")
	if err != nil {
		w.writeFile("agents", nil, err)
	}
	var calls errgroup.Group
	calls.SetLimit(maxConcurrentAgentQueries)
	write := func(file func()) {
		calls.Go(func() error { file(); return nil })
	}
	for node, agent := range agents {
		folder := "agents/" + node + "/"
		write(func() {
			text, err := w.RunCLIInAgentPod(ctx, agent, "journal", "--output", "json")
			w.writeFile(folder+"journal.json", text, err)
		})
		write(func() {
			text, err := w.RunCLIInAgentPod(ctx, agent, "metrics")
			w.writeFile(folder+"metrics.txt", text, err)
		})
		write(func() { w.writePodLogs(ctx, agent, folder) })
	}
	controllers, err := w.kube.Pods("").List(ctx, metav1.ListOptions{LabelSelector: controllerSelector})
	if err != nil {
		w.writeFile("controllers", nil, w.explainAPIError("the pods of the controller", err))
	} else {
		for i := range controllers.Items {
			write(func() {
				w.writePodLogs(ctx, &controllers.Items[i], "controllers/"+controllers.Items[i].Spec.NodeName+"/")
			})
		}
	}
	_ = calls.Wait() // The goroutines have recorded their errors in the report.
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
