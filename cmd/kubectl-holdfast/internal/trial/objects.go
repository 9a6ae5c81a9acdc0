package trial

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/probe"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

const (
	containerName = "probe"
	// A pod with roleProbe is in the network. The one with roleBackend is in the default network. Each role has a Service.
	roleProbe, roleBackend = "probe", "backend"
	instanceLabel          = "app.kubernetes.io/instance"
	roleLabel              = "app.kubernetes.io/component"
	// pollInterval is how often the pods are read.
	pollInterval = 500 * time.Millisecond
	// ownerLifetime is how long the objects outlive a command that is killed.
	ownerLifetime = time.Minute
	// nobody is the user and group of the pods.
	nobody = 65534
)

func (t *trial) jobs(request *rest.Request) *rest.Request {
	return request.AbsPath("/apis/batch/v1").Namespace(t.Namespace).Resource("jobs")
}

// whileOwned creates a Job without pods, calls run, and removes all objects. They all belong to that Job, whose deadline
// the command keeps extending. If the command is killed, Kubernetes deletes the Job, and with it all else.
func (t *trial) whileOwned(ctx context.Context, run func(context.Context) error) error {
	began := time.Now()
	// An interrupted request might create the Job after its deletion.
	creating, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.StartTimeout)
	defer cancel()
	if err := t.createOwner(creating); err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	var extending sync.WaitGroup
	extending.Go(func() {
		for clock.Sleep(running, ownerLifetime/4, nil) {
			patch := fmt.Sprintf(`{"spec":{"activeDeadlineSeconds":%.0f}}`, (time.Since(began) + ownerLifetime).Seconds())
			t.jobs(t.kube.REST().Patch(types.MergePatchType)).Name(t.id).Body([]byte(patch)).Do(running) // The next one makes up for a failure.
		}
	})
	err := run(running)
	stop()
	extending.Wait()
	if left := t.removeAll(context.WithoutCancel(ctx)); left != nil {
		return fmt.Errorf("%v; Kubernetes deletes the objects with the label %s=%s in namespace %s", left, instanceLabel, t.id, t.Namespace)
	}
	return err
}

func (t *trial) createOwner(ctx context.Context) error {
	// Policies for images also judge the template of a Job without pods, so it has the image of a node.
	template := t.newPod(t.Groups[0][0], "owner")
	job := &batchv1.Job{
		APIVersion: "batch/v1", Kind: "Job", Name: t.id, Labels: template.Labels,
		Spec: batchv1.JobSpec{
			Parallelism: new(int32(0)), Completions: new(int32(1)), Template: corev1.PodTemplateSpec{Spec: template.Spec},
			ActiveDeadlineSeconds: new(int64(ownerLifetime.Seconds())), TTLSecondsAfterFinished: new(int32(0)),
		},
	}
	result := t.jobs(t.kube.REST().Post()).SetHeader("Content-Type", "application/json").SetHeader("Accept", "application/json").Body([]byte(encode(job))).Do(ctx)
	if err := result.Error(); err != nil {
		return fmt.Errorf("create the Job that owns the trial's pods: %w", err)
	}
	text, _ := result.Raw()
	err := json.Unmarshal(text, job)
	t.owner = metav1.OwnerReference{APIVersion: "batch/v1", Kind: "Job", Name: t.id, UID: job.UID}
	return err
}

// removeAll removes the objects, and waits until the pods have released their addresses.
func (t *trial) removeAll(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*t.StartTimeout)
	defer cancel()
	var errServices error
	for _, role := range []string{roleBackend, roleProbe} {
		errServices = errors.Join(errServices, ignoreNotFound(t.kube.Services(t.Namespace).Delete(ctx, t.id+"-"+role, metav1.DeleteOptions{})))
	}
	errJob := t.jobs(t.kube.REST().Delete()).Name(t.id).Param("propagationPolicy", string(metav1.DeletePropagationBackground)).Do(ctx).Error()
	return errors.Join(errServices, ignoreNotFound(errJob), t.deletePods(ctx, roleProbe+","+roleBackend))
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// deletePods deletes the pods with some roles, and waits until they are gone.
func (t *trial) deletePods(ctx context.Context, roles string) error {
	pods, selector := t.kube.Pods(t.Namespace), fmt.Sprintf("%s=%s,%s in (%s)", instanceLabel, t.id, roleLabel, roles)
	for end := time.Now().Add(t.StartTimeout); ; {
		left, err := pods.List(ctx, metav1.ListOptions{LabelSelector: selector})
		if err != nil || len(left.Items) == 0 {
			return err
		}
		for _, pod := range left.Items {
			if pod.DeletionTimestamp == nil {
				err = errors.Join(err, ignoreNotFound(pods.Delete(ctx, pod.Name, metav1.DeleteOptions{})))
			}
		}
		if first := &left.Items[0]; err == nil && time.Now().After(end) {
			err = fmt.Errorf("pod %s on node %s has not ended within %s", first.Name, first.Spec.NodeName, t.StartTimeout)
		}
		if err != nil || !clock.Sleep(ctx, pollInterval, nil) {
			return cmp.Or(err, ctx.Err())
		}
	}
}

func (t *trial) meta(name, role string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: t.Namespace, Name: name, OwnerReferences: []metav1.OwnerReference{t.owner},
		Labels: map[string]string{"app.kubernetes.io/name": "holdfast-try", instanceLabel: t.id, roleLabel: role},
	}
}

// newPod returns a pod that runs a subcommand of `holdfast` on a node. Only one with roleProbe is in the network.
// It fits the Pod Security level restricted, and asks service meshes to leave it alone.
func (t *trial) newPod(node Node, role string, args ...string) *corev1.Pod {
	limits := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1"), corev1.ResourceMemory: resource.MustParse("128Mi")}
	pod := &corev1.Pod{ObjectMeta: t.meta(fmt.Sprint(t.id, "-", t.podCount), role), Spec: corev1.PodSpec{
		NodeName: node.Name, Tolerations: []corev1.Toleration{{Operator: corev1.TolerationOpExists}},
		RestartPolicy: corev1.RestartPolicyNever, TerminationGracePeriodSeconds: new(int64(1)),
		AutomountServiceAccountToken: new(false), EnableServiceLinks: new(false), ImagePullSecrets: t.pullSecretsOn(node),
		SecurityContext: &corev1.PodSecurityContext{
			RunAsNonRoot: new(true), RunAsUser: new(int64(nobody)), RunAsGroup: new(int64(nobody)),
			SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
			Sysctls:        []corev1.Sysctl{{Name: "net.ipv4.ping_group_range", Value: fmt.Sprint(nobody, " ", nobody)}},
		},
		Containers: []corev1.Container{{
			Name: containerName, Image: node.image, ImagePullPolicy: corev1.PullIfNotPresent, Command: []string{reader.ImageCLI}, Args: args,
			TerminationMessagePolicy: corev1.TerminationMessageFallbackToLogsOnError,
			Resources: corev1.ResourceRequirements{
				Limits: limits, Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("16Mi")},
			},
			SecurityContext: &corev1.SecurityContext{
				AllowPrivilegeEscalation: new(false), ReadOnlyRootFilesystem: new(true), Capabilities: &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
			},
		}},
	}}
	t.podCount++
	maps.Copy(pod.Labels, map[string]string{"sidecar.istio.io/inject": "false", "istio.io/dataplane-mode": "none"})
	pod.Annotations = map[string]string{"linkerd.io/inject": "disabled"}
	if role == roleProbe {
		if maps.Copy(pod.Annotations, t.annotations); t.device != "" {
			limits[t.device] = resource.MustParse("1")
		}
	}
	return pod
}

// pullSecretsOn returns the Secrets for the image of a node's agent. A kubelet gives an image that it has pulled with a
// Secret only to pods that have one too. A pod without any gets those of its service account.
func (t *trial) pullSecretsOn(node Node) (secrets []corev1.LocalObjectReference) {
	for _, name := range t.PullSecrets {
		secrets = append(secrets, corev1.LocalObjectReference{Name: name})
	}
	if node.agent != nil && node.agent.Namespace == t.Namespace {
		secrets = append(secrets, node.agent.Spec.ImagePullSecrets...)
	}
	return secrets
}

// newServerPod returns a pod that answers the others. It is ready once its own node has reached it.
func (t *trial) newServerPod(node Node, role string) *corev1.Pod {
	pod := t.newPod(node, role, "probe-server", "--token", t.id)
	pod.Spec.Containers[0].ReadinessProbe = &corev1.Probe{
		TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(probe.Port)}, PeriodSeconds: 1,
	}
	return pod
}

func (t *trial) createPod(ctx context.Context, pod *corev1.Pod) (*corev1.Pod, error) {
	created, err := t.kube.Pods(t.Namespace).Create(ctx, pod, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("create a pod for node %s: %w", pod.Spec.NodeName, err)
	}
	return created, nil
}

func (t *trial) podNamed(name string) *corev1.Pod {
	return &corev1.Pod{Namespace: t.Namespace, Name: name}
}

// createService creates the Service of the pods with a role, and returns its addresses.
func (t *trial) createService(ctx context.Context, role string, ports ...corev1.ServicePort) (addresses []netip.Addr, err error) {
	service, err := t.kube.Services(t.Namespace).Create(ctx, &corev1.Service{ObjectMeta: t.meta(t.id+"-"+role, role), Spec: corev1.ServiceSpec{
		Selector: map[string]string{instanceLabel: t.id, roleLabel: role}, Ports: ports,
		PublishNotReadyAddresses: true, IPFamilyPolicy: new(corev1.IPFamilyPolicyPreferDualStack),
	}}, metav1.CreateOptions{})
	if err != nil {
		return nil, fmt.Errorf("create a Service: %w", err)
	}
	for _, text := range service.Spec.ClusterIPs {
		if addr, err := netip.ParseAddr(text); err == nil {
			addresses = append(addresses, addr)
		}
	}
	return addresses, nil
}

// obstacle says why a pod is not done.
type obstacle struct {
	text string
	// isFinal is set if it is useless to wait.
	isFinal bool
	// isUnrelated is set if the obstacle says nothing about the network, such as a busy node or a missing image.
	isUnrelated bool
}

// awaitPods waits until each pod is done, or will never be. For the pods that are not done, it returns why.
func (t *trial) awaitPods(ctx context.Context, names []string, patience time.Duration, isDone func(*corev1.Pod) bool) (map[string]obstacle, error) {
	for end := time.Now().Add(patience); ; {
		list, err := t.kube.Pods(t.Namespace).List(ctx, metav1.ListOptions{LabelSelector: instanceLabel + "=" + t.id})
		if err != nil {
			return nil, fmt.Errorf("list the trial's pods: %w", err)
		}
		why, mayChange := map[string]obstacle{}, false
		for _, name := range names {
			why[name] = obstacle{text: "another program has deleted the pod"}
		}
		events := sync.OnceValue(func() map[types.UID][]*corev1.Event { return t.listWarnings(ctx) })
		for i := range list.Items {
			switch pod := &list.Items[i]; {
			case why[pod.Name].text == "":
			case isDone(pod):
				delete(why, pod.Name)
			default:
				why[pod.Name] = t.explainWait(pod, patience, events)
				mayChange = mayChange || !why[pod.Name].isFinal
			}
		}
		if !mayChange || time.Now().After(end) {
			return why, nil
		}
		if !clock.Sleep(ctx, pollInterval, nil) {
			return nil, ctx.Err()
		}
	}
}

// listWarnings returns the warnings about the namespace's pods. Without them, a refused pod is noticed only later.
func (t *trial) listWarnings(ctx context.Context) map[types.UID][]*corev1.Event {
	byPod := map[types.UID][]*corev1.Event{}
	_ = kube.ForEachListed(ctx, t.kube.Events(t.Namespace).List, metav1.ListOptions{FieldSelector: "type=Warning,involvedObject.kind=Pod"}, func(e *corev1.Event) {
		if strings.HasPrefix(e.InvolvedObject.Name, t.id) {
			byPod[e.InvolvedObject.UID] = append(byPod[e.InvolvedObject.UID], e)
		}
	})
	return byPod
}

func (t *trial) explainWait(pod *corev1.Pod, patience time.Duration, events func() map[types.UID][]*corev1.Event) obstacle {
	if ended := terminationOf(pod); ended != nil {
		return obstacle{text: fmt.Sprintf("its program has ended with code %d: %s", ended.ExitCode, ended.Message), isFinal: true}
	}
	if pod.Status.Phase == corev1.PodFailed {
		return obstacle{text: "the kubelet refuses it: " + cmp.Or(pod.Status.Message, pod.Status.Reason), isFinal: true}
	}
	for _, c := range pod.Status.ContainerStatuses {
		switch w := c.State.Waiting; {
		case w == nil:
		case w.Reason == "ErrImagePull" || w.Reason == "ImagePullBackOff":
			return obstacle{isFinal: true, isUnrelated: true, text: fmt.Sprintf("the pod cannot pull the agent's image (%s). If the registry needs a login, "+
				"name a Secret of namespace %s with --image-pull-secret, or run the trial in the agents' namespace with -n", cmp.Or(w.Message, w.Reason), t.Namespace)}
		case w.Message != "":
			return obstacle{text: w.Reason + ": " + w.Message, isFinal: true}
		}
	}
	text := fmt.Sprintf("it is still %s after %s, which --pod-running-timeout extends", pod.Status.Phase, patience)
	if pod.Status.PodIP != "" {
		return obstacle{text: text}
	}
	warnings := events()[pod.UID]
	if last, ok := t.explainer.Latest(warnings); ok && last.IsTransient {
		return obstacle{text: text + ": " + last.String(), isUnrelated: true}
	} else if ok {
		return obstacle{text: last.String(), isFinal: true}
	}
	if len(warnings) > 0 {
		text += ": " + slices.MaxFunc(warnings, func(x, y *corev1.Event) int { return x.LastTimestamp.Compare(y.LastTimestamp.Time) }).Message
	}
	return obstacle{text: text}
}

func terminationOf(pod *corev1.Pod) *corev1.ContainerStateTerminated {
	for _, c := range pod.Status.ContainerStatuses {
		if c.Name == containerName {
			return c.State.Terminated
		}
	}
	return nil
}
