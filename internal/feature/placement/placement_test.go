package placement

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
)

var servers apitest.Servers

func TestMain(m *testing.M) {
	memtest.PrepareProcess()
	os.Exit(servers.Main(m))
}

const (
	inIoT      = "annotations: {k8s.v1.cni.cncf.io/networks: iot}, "
	iotNetwork = `{metadata: {namespace: default, name: iot}, spec: {config: '{"ipam": {"type": "spiderpool", "default_ipv4_ippool": ["iot"]}}'}}`
	iotPool    = "{metadata: {name: iot}, spec: {subnet: 10.6.0.0/16, ips: [10.6.0.1-10.6.0.9], %s}}"
)

func ownedBy(apiVersion, kind string) string {
	return fmt.Sprintf("ownerReferences: [{apiVersion: %s, kind: %s, name: web, uid: web, controller: true}], ", apiVersion, kind)
}

func ofReplicaSet() string { return inIoT + ownedBy("apps/v1", "ReplicaSet") }

func parse[T any](t testing.TB, format string, args ...any) *T {
	t.Helper()
	object := new(T)
	if err := yaml.UnmarshalStrict(fmt.Appendf(nil, format, args...), object); err != nil {
		t.Fatal(err)
	}
	return object
}

// start runs the reconciler with the controller's account until the test ends. It counts the requests about pods.
func start(t *testing.T, config *rest.Config, podRequests *atomic.Int64) Reader {
	config = apitest.As(t, cluster.NewRESTConfig(config, "test"), apitest.ControllerAccount)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return apitest.Transport(func(r *http.Request) (*http.Response, error) {
			if strings.Contains(r.URL.Path, "/pods") {
				podRequests.Add(1)
			}
			return next.RoundTrip(r)
		})
	})
	ctx, client := t.Context(), apitest.Must[*cluster.Client](t)(cluster.New(config, nil))
	settings := forecast.Facts{Settings: forecast.DefaultSettings(), Keeping: identity.NewRules(true, true, nil), Sources: feature.PoolSources()}
	term := reconcile.Term{Cluster: client, Caches: reconcile.NewCaches(ctx, client, 0), Log: slog.New(slog.NewTextHandler(t.Output(), nil))}
	c := Config{Reader: Reader{client, admission.NewFactsReader(client, settings, nil)}, Namespace: "kube-system"}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { term.Caches.Run(ctx) })
	running.Go(func() { c.Reader.Facts.Run(ctx) })
	running.Go(func() { apitest.Check(t, c.Duty(ctx, term).Run(ctx)) })
	return c.Reader
}

// site is a cluster in memory with the nodes a and b.
type site struct {
	*testing.T
	*memtest.Cluster
	reader      Reader
	podRequests atomic.Int64
}

func (s *site) putPool(limit string) {
	s.Put("spiderippools", parse[v2beta1.SpiderIPPool](s, iotPool, limit))
	time.Sleep(time.Second)
}

func (s *site) putNetwork() {
	s.Put("network-attachment-definitions", parse[nadv1.NetworkAttachmentDefinition](s, iotNetwork))
}

func (s *site) install(limit string) { s.putNetwork(); s.putPool(limit) }

// putPod stores a Pending pod. One without a node gets the webhook's affinity.
func (s *site) putPod(name, metadata, spec string) *corev1.Pod {
	pod := parse[corev1.Pod](s, "{metadata: {namespace: default, name: %s, %s}, spec: {%s}, status: {phase: Pending}}", name, metadata, spec)
	pod, _ = apitest.Must[*affinity.Inputs](s)(s.reader.ReadInputs(s.Context(), pod, nil)).Place(pod)
	return s.Put("pods", pod).(*corev1.Pod)
}

func (s *site) has(pod string) bool {
	return memapi.Get[*corev1.Pod](s.Server, "pods", "default/"+pod) != nil
}

// expect waits for the reconciler, and fails unless a pod is as expected, and its events have all texts.
func (s *site) expect(pod string, stays bool, texts ...string) {
	s.Helper()
	time.Sleep(settleDelay + time.Second)
	said := ""
	for _, e := range memapi.All[*corev1.Event](s.Server, "events") {
		if e.InvolvedObject.Name == pod {
			said += e.Message + "\n"
		}
	}
	isMissing := func(text string) bool { return !strings.Contains(said, text) }
	if s.has(pod) != stays || slices.ContainsFunc(texts, isMissing) || (said == "") != (len(texts) == 0) {
		s.Errorf("pod %s stays: %t, with the events %q, want %t and %q", pod, s.has(pod), said, stays, texts)
	}
}

func TestPlacement(t *testing.T) {
	suite := memtest.NewSuite(t, memtest.ChartRights(t))
	for name, test := range map[string]func(*site){
		"PodFromBeforeItsPoolAndNetworkIsReplaced":       (*site).helmsOrder,
		"PodIsReplacedOnceItsPoolIsCorrected":            (*site).correctedPool,
		"PodIsReplacedForANodeThatComesLater":            (*site).laterNode,
		"PodThatAwaitsAnAutoscalerStays":                 (*site).autoscaler,
		"PodStaysWhereItsLocalVolumeIs":                  (*site).localVolume,
		"PodThatMustStayIsToldWhatToDo":                  (*site).podsThatStay,
		"JobStaysWithinItsBackoffLimit":                  (*site).jobs,
		"OwnerWhosePodsStayMisplacedLosesOnlyAFewRounds": (*site).endlessOwner,
		"RestoredPodKeepsItsAffinityUntilItsNetworkIsIn": (*site).restoredPod,
		"PodsThatStartCostNoRequest":                     (*site).cost,
	} {
		suite.Run(t, name, func(t *testing.T, c *memtest.Cluster) {
			s := &site{T: t, Cluster: c}
			for _, node := range []string{"a", "b"} {
				c.Put("nodes", parse[corev1.Node](t, "{metadata: {name: %s, labels: {rack: %[1]s}}}", node))
			}
			s.reader = start(t, c.Config(), &s.podRequests)
			time.Sleep(time.Second)
			test(s)
		})
	}
}

func (s *site) helmsOrder() {
	s.putPod("right", ofReplicaSet(), "nodeName: a")
	s.putPod("wrong", ofReplicaSet(), "nodeName: b")
	s.putPool("nodeName: [a]")
	time.Sleep(time.Hour)
	s.expect("wrong", true)
	s.putNetwork()
	s.expect("wrong", false, "is on node b", "net1 gets its address from pool iot")
	s.expect("right", true)
}

func (s *site) correctedPool() {
	for n, limit := range []string{"nodeName: [a]", "", "nodeAffinity: {matchLabels: {rack: autoscaled}}"} {
		s.install("nodeName: [worker]")
		name := s.putPod(fmt.Sprint("web", n), ofReplicaSet(), "").Name
		s.expect(name, true, "names worker, and the cluster has no such node")
		s.Remove("spiderippools", "iot")
		time.Sleep(time.Hour)
		s.expect(name, true, "create or correct the networks and pools")
		s.putPool(limit)
		s.expect(name, false, "Holdfast deletes it")
	}
	s.putPod("waits", ofReplicaSet(), "")
	s.expect("waits", true, "add or label a node")
}

func (s *site) laterNode() {
	s.install("nodeName: [c]")
	s.putPod("wrong", ofReplicaSet(), "nodeName: b")
	time.Sleep(time.Hour)
	s.expect("wrong", true, "add or label a node")
	s.Put("nodes", parse[corev1.Node](s, "{metadata: {name: c}}"))
	s.expect("wrong", false, "Holdfast deletes it")
}

// A webhook that runs after Holdfast's adds a requirement to the second pod's term.
func (s *site) autoscaler() {
	s.Put("nodes", parse[corev1.Node](s, "{metadata: {name: a, labels: {rack: a, kubernetes.io/arch: amd64}}}"))
	s.install("nodeAffinity: {matchLabels: {rack: autoscaled}}")
	s.putPod("plain", ofReplicaSet(), "")
	pod := s.putPod("extended", ofReplicaSet(), "").DeepCopy()
	term := &pod.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms[0]
	term.MatchExpressions = append(term.MatchExpressions, *parse[corev1.NodeSelectorRequirement](s, "{key: kubernetes.io/arch, operator: In, values: [amd64]}"))
	s.Put("pods", pod)
	time.Sleep(10 * time.Minute)
	s.expect("plain", true, "add or label a node")
	s.expect("extended", true, "add or label a node")
}

// putVolume stores a bound PersistentVolumeClaim whose volume works in some racks, and returns a pod's field for it.
func (s *site) putVolume(name, racks string) string {
	s.Put("persistentvolumes", parse[corev1.PersistentVolume](s,
		"{metadata: {name: pv-%s}, spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: rack, operator: In, values: [%s]}]}]}}}}", name, racks))
	s.Put("persistentvolumeclaims", parse[corev1.PersistentVolumeClaim](s,
		"{metadata: {namespace: default, name: %s}, spec: {volumeName: pv-%[1]s}, status: {phase: Bound}}", name))
	return "volumes: [{name: data, persistentVolumeClaim: {claimName: " + name + "}}]"
}

func (s *site) localVolume() {
	local := s.putVolume("local", "b")
	s.putPod("first", ofReplicaSet(), "nodeName: b, "+local)
	s.putPod("zonal", ofReplicaSet(), "nodeName: b, "+s.putVolume("zonal", "a, b"))
	s.putPod("unclaimed", ofReplicaSet(), "nodeName: b, volumes: [{name: data, persistentVolumeClaim: {claimName: missing}}]")
	s.install("nodeName: [a]")
	s.putPod("successor", ofReplicaSet(), local)
	for _, pod := range []string{"first", "successor"} {
		s.expect(pod, true, "the volume of PersistentVolumeClaim local cannot be used", "to a node of the volume (b)", "kubectl delete pvc local -n default")
	}
	s.expect("zonal", false, "Holdfast deletes it")
	s.expect("unclaimed", false, "Holdfast deletes it")
	s.putPool("nodeAffinity: {matchLabels: {rack: autoscaled}}")
	s.expect("first", true, "kubectl delete pvc local")
	s.putPool("nodeName: [a, b]")
	s.expect("first", true, "kubectl delete pvc local") // It starts where it is.
	s.expect("successor", false, "Holdfast deletes it")
}

func (s *site) podsThatStay() {
	s.install("nodeName: [a]")
	for name, pod := range map[string][]string{
		"bare":     {inIoT, "", "no owner", "kubectl delete pod bare -n default"},
		"selector": {ofReplicaSet(), "nodeSelector: {rack: b}", "the pod's own nodeSelector"},
		"machine":  {inIoT + ownedBy("kubevirt.io/v1", "VirtualMachineInstance"), "", "start or migrate its machine"},
		"restored": {ofReplicaSet() + "labels: {velero.io/restore-name: r}", "initContainers: [{name: restore-wait}]", "repeat the restore"},
		"daemon":   {inIoT + ownedBy("apps/v1", "DaemonSet"), ""},
		"none":     {strings.Replace(ofReplicaSet(), "iot", "iot, holdfast.dev/node-affinity: none", 1), ""},
	} {
		s.putPod(name, pod[0], "nodeName: b, "+pod[1])
		s.expect(name, true, pod[2:]...)
	}
	started := s.putPod("started", ofReplicaSet(), "nodeName: b").DeepCopy()
	started.Status.InitContainerStatuses = []corev1.ContainerStatus{{ContainerID: "id"}}
	s.Put("pods", started)
	s.expect("started", true)
}

func (s *site) jobs() {
	s.install("nodeName: [a]")
	for n, job := range []struct {
		spec, status string
		stays        bool
	}{
		{"parallelism: 1, backoffLimit: 0", "", true},
		{"parallelism: 1, backoffLimit: 1", "", false},
		{"parallelism: 1, backoffLimit: 2", "failed: 1, uncountedTerminatedPods: {failed: [u]}", true},
		{"parallelism: 8, backoffLimit: 6", "", true},
		{"parallelism: 8, backoffLimit: 6", "ready: 4", false},
		{"parallelism: 1, backoffLimit: 6, podFailurePolicy: {rules: []}", "", true},
		{"parallelism: 1, backoffLimit: 2147483647, backoffLimitPerIndex: 0", "", true},
	} {
		s.Put("jobs", parse[batchv1.Job](s, "{metadata: {namespace: default, name: web, uid: web}, spec: {%s}, status: {%s}}", job.spec, job.status))
		name := s.putPod(fmt.Sprint("job", n), inIoT+ownedBy("batch/v1", "Job"), "nodeName: b").Name
		s.expect(name, job.stays, map[bool]string{true: "backoff limit", false: "Holdfast deletes it"}[job.stays])
		s.Remove("pods", "default/"+name)
	}
}

func (s *site) endlessOwner() {
	s.install("nodeName: [a]")
	const replicas = 8
	created := 0
	for range 4 * 60 {
		for n := range replicas {
			if name := fmt.Sprint("db-", n); !s.has(name) {
				s.putPod(name, ofReplicaSet(), "nodeName: b")
				created++
			}
		}
		time.Sleep(time.Minute)
	}
	if want := (maxRounds + 1) * replicas; created != want {
		s.Errorf("the owner has created %d pods, want %d", created, want)
	}
	s.expect("db-0", true, "5 times in vain", "kubectl delete pod db-0")
}

func (s *site) restoredPod() {
	s.install("nodeName: [a]")
	copied := s.putPod("web", ofReplicaSet(), "")
	required := func() string {
		time.Sleep(time.Second)
		pod, _ := apitest.Must[*affinity.Inputs](s)(s.reader.ReadInputs(s.Context(), copied, nil)).Place(copied)
		return affinity.NodeAffinityOf(pod).RequiredDuringSchedulingIgnoredDuringExecution.String()
	}
	for _, missing := range [][2]string{{"spiderippools", "iot"}, {"network-attachment-definitions", "default/iot"}} {
		s.install("nodeName: [a]")
		if s.Remove(missing[0], missing[1]); !strings.Contains(required(), "[a]") {
			s.Errorf("without %s, the copy requires %s", missing, required())
		}
	}
	if s.Remove("nodes", "a"); required() != "nil" {
		s.Errorf("in another cluster, the copy requires %s", required())
	}
	if s.install("nodeName: [b]"); !strings.Contains(required(), "[b]") || strings.Contains(required(), "[a]") {
		s.Errorf("with its network, the copy requires %s", required())
	}
}

func (s *site) cost() {
	s.install("")
	s.podRequests.Store(0)
	s.putPod("slow", ofReplicaSet(), "nodeName: b")
	if time.Sleep(time.Hour); s.podRequests.Load() > 0 {
		s.Errorf("%d requests were sent while no pool limits its nodes", s.podRequests.Load())
	}
	s.Remove("pods", "default/slow")
	s.putPool("nodeName: [a]")
	s.podRequests.Store(0)
	for n := range 20 {
		s.putPod(fmt.Sprint("foreign", n), ownedBy("apps/v1", "ReplicaSet"), "nodeName: b")
		pod := s.putPod(fmt.Sprint("web", n), ofReplicaSet(), "nodeName: a").DeepCopy()
		time.Sleep(2 * time.Second)
		pod.Status.Phase = corev1.PodRunning
		s.Put("pods", pod)
	}
	if time.Sleep(time.Minute); s.podRequests.Load() > 0 {
		s.Errorf("%d requests were sent for pods that start, or use no pool", s.podRequests.Load())
	}
}

// realSite is a real API server with the chart's rights and policies.
type realSite struct {
	*testing.T
	admin *cluster.Client
}

func (s realSite) must(_ any, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// createPod creates a pod, binds it to node b as a scheduler would unless it has a node, and patches its status.
func (s realSite) createPod(metadata, spec, status string) *corev1.Pod {
	pod := parse[corev1.Pod](s, "{metadata: {generateName: web-, %s}, spec: {containers: [{name: c, image: i}], %s}}", metadata, spec)
	pods := s.admin.Kube().Pods(cmp.Or(pod.Namespace, "default"))
	if pod = apitest.Must[*corev1.Pod](s)(pods.Create(s.Context(), pod, metav1.CreateOptions{})); pod.Spec.NodeName == "" {
		s.must(nil, post(s.Context(), s.admin, pod, "binding", `"apiVersion": "v1", "kind": "Binding", "target": {"name": "b"}`))
	}
	patch := apitest.Must[[]byte](s)(yaml.YAMLToJSON([]byte("status: {" + status + "}")))
	return apitest.Must[*corev1.Pod](s)(pods.Patch(s.Context(), pod.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status"))
}

func post(ctx context.Context, client *cluster.Client, pod *corev1.Pod, subresource, fields string) error {
	return client.Kube().REST().Post().Namespace(pod.Namespace).Resource("pods").Name(pod.Name).SubResource(subresource).
		SetHeader("Content-Type", "application/json").Body(fmt.Appendf(nil, `{"metadata": {"name": %q}, %s}`, pod.Name, fields)).Do(ctx).Error()
}

func TestRightToDeleteReachesOnlyPodsThatNeverStarted(t *testing.T) {
	config := cluster.NewRESTConfig(servers.Config(t), "test")
	s, ctx := realSite{t, apitest.Must[*cluster.Client](t)(cluster.New(config, nil))}, t.Context()
	apitest.Grant(t, config, "")
	apitest.InstallNetworks(t, config)
	for _, node := range []string{"a", "b"} {
		s.must(s.admin.Kube().Nodes().Create(ctx, parse[corev1.Node](t, "{metadata: {name: %s}}", node), metav1.CreateOptions{}))
	}
	s.must(s.admin.Kinds().IPPools().Create(ctx, parse[v2beta1.SpiderIPPool](t, iotPool, "nodeName: [a]"), metav1.CreateOptions{}))
	s.must(s.admin.Kube().Networks("default").Create(ctx, parse[nadv1.NetworkAttachmentDefinition](t, iotNetwork), metav1.CreateOptions{}))
	scheduled, named := s.createPod(ofReplicaSet(), "", ""), s.createPod(ofReplicaSet(), "nodeName: b", "")
	start(t, config, &atomic.Int64{})

	account := rest.CopyConfig(config)
	account.Impersonate.UserName = "system:serviceaccount:kube-system:" + apitest.ControllerAccount
	controller := apitest.Must[*cluster.Client](t)(cluster.New(account, nil))
	for _, other := range [][3]string{
		{ofReplicaSet(), "", "phase: Running"}, {ofReplicaSet(), "", "phase: Failed"}, {ofReplicaSet(), "", "podIP: 10.6.0.1"},
		{ofReplicaSet(), "", `conditions: [{type: PodReadyToStartContainers, status: "True"}]`},
		{ofReplicaSet(), "", "containerStatuses: [{name: c, containerID: 'r://id'}]"},
		{ofReplicaSet(), "initContainers: [{name: i, image: i}]", "initContainerStatuses: [{name: i, containerID: 'r://id'}]"},
		{ofReplicaSet(), "hostNetwork: true"}, {ofReplicaSet() + "namespace: kube-system"}, {inIoT}, {ownedBy("apps/v1", "ReplicaSet")},
		{strings.Replace(ofReplicaSet(), "true", "false", 1)}, {strings.Replace(ofReplicaSet(), "iot", "iot, holdfast.dev/node-affinity: none", 1)},
		{inIoT + ownedBy("apps/v1", "DaemonSet")}, {inIoT + ownedBy("v1", "Node")}, {inIoT + ownedBy("kubevirt.io/v1", "VirtualMachineInstance")},
	} {
		pod := s.createPod(other[0], other[1], other[2])
		pods := controller.Kube().Pods(pod.Namespace)
		apitest.Eventually(t, func() string { // The API server loads a policy in the background.
			if err := pods.Delete(ctx, pod.Name, metav1.DeleteOptions{DryRun: []string{metav1.DryRunAll}}); !strings.Contains(fmt.Sprint(err), "the controller deletes only") {
				return fmt.Sprintf("the deletion of %q ends with %v", other, err)
			}
			return ""
		})
		_, patched := pods.Patch(ctx, pod.Name, types.MergePatchType, []byte("{}"), metav1.PatchOptions{}, "status")
		for n, err := range []error{
			pods.Delete(ctx, pod.Name, metav1.DeleteOptions{GracePeriodSeconds: new(int64)}), pods.DeleteCollection(ctx, metav1.DeleteOptions{}, metav1.ListOptions{}),
			post(ctx, controller, pod, "eviction", `"apiVersion": "policy/v1", "kind": "Eviction"`), patched,
		} {
			if !apierrors.IsForbidden(err) {
				t.Errorf("request %d for %q ends with %v", n, other, err)
			}
		}
	}

	// Only a real server shows whether a pod has its node from a scheduler.
	for pod, text := range map[*corev1.Pod]string{scheduled: "Holdfast deletes it", named: "remove or correct spec.nodeName"} {
		apitest.Eventually(t, func() string {
			events := apitest.Must[*corev1.EventList](t)(s.admin.Kube().Events("default").List(ctx, metav1.ListOptions{FieldSelector: "involvedObject.name=" + pod.Name}))
			stored := apitest.Must[*corev1.Pod](t)(s.admin.Kube().Pods("default").Get(ctx, pod.Name, metav1.GetOptions{}))
			if isDeleted := stored.DeletionTimestamp != nil; isDeleted != (pod == scheduled) || !strings.Contains(events.String(), text) {
				return fmt.Sprintf("the pod is deleted: %t, with the events %s, want %q", isDeleted, events, text)
			}
			return ""
		})
	}
}
