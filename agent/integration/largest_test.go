package integration

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/boundedtest"
)

const (
	// largeObjects is how many objects of each kind are added while the programs run. Each has nearly the 1.5 MiB that
	// etcd stores, so one kind that is cached whole exceeds mostGrowth.
	largeObjects = 5
	mostGrowth   = 3 << 20
	// manyObjects is the number of small objects of a kind whose cost could be a product of their numbers.
	manyObjects = 100
	// mostHeap is a quarter of the chart's limit for one program. mostAllocated stands for the time, because it does not
	// depend on the load of the host. Both cover the controller, the agent and the test together.
	mostHeap      = 256 << 20
	mostAllocated = 8 << 30
)

// object is an API object or a part of one.
type object = map[string]any

// The test is not parallel, because it measures the whole process.
func TestLargestObjectsOfATenantStopNoDutyAndStayInNoCache(t *testing.T) {
	if testing.Short() {
		t.Skip("short mode leaves whole agents out")
	}
	// No other test may inherit this server: etcd can stall when it compacts these objects, minutes later.
	server := apitest.Start(t)
	servers.Prepare(t, server)
	r := emptyScene(t, server)
	r.writeCostlyObjects()
	r.writeLargeObjects(0)

	judgeCost := measureCost(t)
	webhook, one := r.startAllDuties(), r.node("one")
	r.createPool("shared", v2beta1.IPPoolSpec{Subnet: "10.100.0.0/24", IPs: v2beta1.Ranges{"10.100.0.1-10.100.0.99"}, NodeName: strings.Split(numbered(249, "node-#")+",one", ",")})
	own := r.gets(one, r.pod(one, r.victim, "web", nil), "eth0", r.pool("own", r.addr(2, 1), 1, r.victim))
	r.waits(r.pod(one, r.victim, "waiting", annotations{selection.PoolAnnotation: `{"ipv4":["own"]}`}))
	r.addCostlyPods(one)
	r.awaitDuties(one, 0)

	before := boundedtest.LiveHeap()
	for range 20 { // The lowest value leaves out the work that is under way.
		before = min(before, boundedtest.LiveHeap())
	}
	began := time.Now()
	for i := range largeObjects {
		r.writeLargeObjects(i + 1)
	}
	r.awaitDuties(one, largeObjects)
	r.awaitPool("own", "has a waiting pod", func(p *v2beta1.SpiderIPPool) bool {
		return meta.IsStatusConditionTrue(p.Status.Conditions, v2beta1.ConditionExhausted)
	})
	// A listing that is under way holds large objects too. The slower the host, the rarer is a moment without one.
	r.must(apitest.Await(t.Context(), max(time.Minute, time.Since(began)), "the large objects leave the heap", func(context.Context) error {
		grown := boundedtest.LiveHeap() - before
		if grown > mostGrowth {
			return fmt.Errorf("it has grown by %d KiB", grown>>10)
		}
		t.Logf("%d more large objects of each kind have grown the heap by %d KiB", largeObjects, grown>>10)
		return nil
	}))

	r.askWebhookAboutCostlyObjects(<-webhook)
	r.dies(one)
	r.must(r.kube.CoreV1().Pods(r.victim).DeleteCollection(t.Context(), *metav1.NewDeleteOptions(0), metav1.ListOptions{}))
	r.await("the lease of the dead node ends", func() bool { return r.lessee(own) == "" })
	judgeCost()
}

// measureCost watches the heap until its result is called, which compares the cost with the caps.
func measureCost(t *testing.T) (judge func()) {
	read := func() (live, allocated uint64, cpu time.Duration) {
		samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
		metrics.Read(samples)
		var usage syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // The time is only logged.
		return samples[0].Value.Uint64(), samples[1].Value.Uint64(), time.Duration(usage.Utime.Nano())
	}
	boundedtest.LiveHeap()
	peak, allocatedBefore, cpuBefore := read()
	ctx, stop := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	watching.Go(func() {
		for apitest.Pause(ctx, 10*time.Millisecond) {
			live, _, _ := read()
			peak = max(peak, live)
		}
	})
	return func() {
		stop()
		watching.Wait()
		_, allocated, cpu := read()
		t.Logf("the largest live heap was %d MiB, %d MiB were allocated, and the processor worked for %.1f s", peak>>20, (allocated-allocatedBefore)>>20, (cpu - cpuBefore).Seconds())
		if peak > mostHeap || allocated-allocatedBefore > mostAllocated {
			t.Errorf("the caps are %d MiB of heap and %d MiB of allocations", mostHeap>>20, mostAllocated>>20)
		}
	}
}

// startAllDuties starts a controller with subnets and DNS, and returns the handler of its webhook.
func (r *scene) startAllDuties() <-chan http.Handler {
	settings, webhook := daemon.DefaultConfig(), make(chan http.Handler, 1)
	settings.HoldDown.Duration, settings.Subnets = time.Second, application.Settings{EnableSubnets: true, EnableAutomaticPools: true, SpareAddresses: 1}
	o := r.controllerOptions()
	o.EndpointSlices, o.ReplacePods, o.WatchWorkloads, o.WebhookAddress = true, true, true, "unused"
	serve := func(ctx context.Context, handler http.Handler) error {
		webhook <- handler
		<-ctx.Done()
		return nil
	}
	r.run("the controller", func(ctx context.Context, log *slog.Logger) error {
		return manager.Run(manager.WithWebhookServer(ctx, serve), r.config, o, settings, log)
	})
	return webhook
}

// numbered returns n items with commas between them. Each has its number in the place of #.
func numbered(n int, item string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(item, "#", strconv.Itoa(i))
	}
	return strings.Join(items, ",")
}

// enlarge fills the labels and annotations of an object.
func enlarge(m metav1.ObjectMeta) metav1.ObjectMeta {
	m.Annotations, m.Labels = maps.Clone(m.Annotations), map[string]string{}
	metav1.SetMetaDataAnnotation(&m, "padding", strings.Repeat("x", 255<<10-bounded.Size(m.Annotations)))
	for i := range 3000 {
		m.Labels[fmt.Sprintf("%0253d/%063d", 0, i)] = strings.Repeat("x", 63)
	}
	return m
}

// write creates an object of the tenant.
func (r *scene) write(apiVersion, kind, resource string, m metav1.ObjectMeta, spec object) {
	r.Helper()
	root := "/apis"
	if apiVersion == "v1" {
		root = "/api"
	}
	body := apitest.Must[[]byte](r)(json.Marshal(object{"apiVersion": apiVersion, "kind": kind, "metadata": m, "spec": spec}))
	r.must(r.kube.Discovery().RESTClient().Post().AbsPath(root, apiVersion, "namespaces", r.tenant, resource).
		SetHeader("Content-Type", "application/json").Body(body).Do(r.Context()).Error())
}

// waits writes the status of a pod that has been without a sandbox for long.
func (r *scene) waits(pod *corev1.Pod) {
	r.patchPod(pod, `{"status":{"startTime":"2020-01-01T00:00:00Z"}}`, "status")
}

func workloadWith(template annotations) object {
	labels := object{"app": "a"}
	return object{"replicas": 0, "selector": object{"matchLabels": labels}, "template": object{
		"metadata": object{"labels": labels, "annotations": template}, "spec": object{"containers": []object{{"name": "c", "image": "nginx"}}},
	}}
}

func aliasesOfALongAnchor() annotations {
	return annotations{identity.RetentionAnnotation: "{a: &a " + strings.Repeat("x", 20<<10) + ", b: [" + strings.Repeat("*a,", 20<<10) + "]}"}
}

// costlyAnnotations returns annotations of pods that are beyond a limit, by the names of these pods.
func costlyAnnotations() map[string]annotations {
	return map[string]annotations{
		"networks":  {nadv1.NetworkAttachmentAnnot: numbered(130_000, "a")},
		"elements":  {selection.PoolListAnnotation: "[" + numbered(85_000, "{}") + "]"},
		"patterns":  {selection.PoolAnnotation: `{"ipv4":[` + numbered(16_000, `"[s#]*"`) + "]}"},
		"routes":    {selection.RoutesAnnotation: "[" + numbered(5000, `{"dst":"fd07:#::/64","gw":"::1"}`) + "]"},
		"addresses": {selection.AddressesAnnotation: "{" + numbered(8000, `"net#":["fd00:#::"]`) + "}"},
	}
}

// writeCostlyObjects writes the objects that are costly by their content or their number.
func (r *scene) writeCostlyObjects() {
	for _, name := range []string{r.tenant, r.victim} {
		r.did(r.kube.CoreV1().Namespaces().Create(r.Context(), &corev1.Namespace{Name: name}, metav1.CreateOptions{}))
	}
	r.did(r.store.Kinds().Subnets().Create(r.Context(), &v2beta1.SpiderSubnet{
		Name: "lan", Spec: v2beta1.SubnetSpec{Subnet: "10.100.1.0/24", IPs: v2beta1.Ranges{"10.100.1.1-10.100.1.99"}},
	}, metav1.CreateOptions{}))
	onNode := func(pod *corev1.Pod) { pod.Spec.NodeName = "one" }
	for name, with := range costlyAnnotations() {
		r.waits(r.pod(nil, r.tenant, name, with, onNode))
	}
	r.runs(r.pod(nil, r.tenant, "status", annotations{nadv1.NetworkStatusAnnot: `[{"ips":[` + numbered(9000, `"fd00::#","fd01::#"`) + "]}]"}, onNode), r.ofAnotherIPAM())
	for i := range manyObjects {
		name := fmt.Sprint("small-", i)
		r.waits(r.pod(nil, r.tenant, name, annotations{nadv1.NetworkAttachmentAnnot: numbered(bounded.Interfaces, name+"-#")}, onNode))
		r.write("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies", metav1.ObjectMeta{Name: name}, object{"podSelector": object{}})
		r.write("v1", "Service", "services", metav1.ObjectMeta{Name: name, Annotations: publishing("large-0")}, object{"clusterIP": "None"})
	}
	r.claim(r.tenant, "odd-time", "lan", r.addr(0, 90))
	r.did(r.store.Kube().IPAMClaims(r.tenant).Patch(r.Context(), "odd-time", types.MergePatchType,
		[]byte(`{"status":{"conditions":[{"type":"A","status":"True","reason":"A","message":"","lastTransitionTime":"2020-01-01t00:00:00z"}]}}`), metav1.PatchOptions{}, "status"))
}

func publishing(source string) annotations {
	return annotations{"holdfast.dev/endpoints-of": source, "holdfast.dev/interface": "net1"}
}

// writeLargeObjects writes one object of the largest size for each kind that Holdfast watches.
func (r *scene) writeLargeObjects(i int) {
	name := fmt.Sprint("large-", i)
	large := func(with annotations) metav1.ObjectMeta {
		return enlarge(metav1.ObjectMeta{Name: name, Annotations: with})
	}
	r.pod(nil, r.tenant, name, nil, func(pod *corev1.Pod) {
		pod.ObjectMeta, pod.Spec.NodeName = large(annotations{nadv1.NetworkAttachmentAnnot: name, selection.PoolAnnotation: `{"ipv4":["shared"],` + numbered(1000, `"#":0`) + "}"}), "one"
	})
	r.write("apps/v1", "StatefulSet", "statefulsets", large(aliasesOfALongAnchor()), workloadWith(annotations{application.SubnetAnnotation: `{"ipv4":["lan"]}`}))
	r.write("networking.k8s.io/v1", "NetworkPolicy", "networkpolicies", metav1.ObjectMeta{Name: name}, object{"podSelector": object{"matchLabels": large(nil).Labels}})
	r.write("v1", "Service", "services", large(publishing("other")), object{"clusterIP": "None", "selector": object{"app": "a"}})
	r.write("k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition", "network-attachment-definitions", metav1.ObjectMeta{Name: name + "-by-hand"},
		object{"config": `{"plugins":[` + strings.Repeat("{},", 480_000) + "{}]}"})
	r.write(v2beta1.GroupVersion().String(), "SpiderMultusConfig", "spidermultusconfigs", large(annotations{v2beta1.AnnotationNetworkGroup: "all"}),
		object{"cniType": "macvlan", "disableIPAM": true, "macvlan": object{"master": []string{"ens1"}}})
	r.write(ipamclaim.GroupVersion().String(), "IPAMClaim", "ipamclaims", metav1.ObjectMeta{Name: name}, object{"network": strings.Repeat("x", 1400<<10), "interface": ""})
	r.did(r.store.Kube().IPAMClaims(r.tenant).Patch(r.Context(), name, types.MergePatchType,
		fmt.Appendf(nil, `{"status":{"ips":["%s/24"]}}`, r.addr(0, byte(80+i))), metav1.PatchOptions{}, "status"))
}

// awaitDuties returns when the agent and each duty have answered the large objects with a number.
func (r *scene) awaitDuties(on *sceneNode, i int) {
	name := fmt.Sprint("large-", i)
	r.awaitPin(r.addr(0, byte(80+i)), name)
	r.gets(on, r.podOfTenant(name), "net1")
	for _, reason := range []string{"AddressRetention", "PoolCreated", "InterfaceNotCovered", "UnknownKey", "EndpointsLimitExceeded"} {
		r.await(name+" has a short event "+reason, func() bool {
			events, err := r.kube.CoreV1().Events(r.tenant).List(r.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + name + ",reason=" + reason})
			return err == nil && len(events.Items) > 0 && len(events.Items[0].Message) <= bounded.MessageBytes
		})
	}
	r.await("the large network is rendered whole", func() bool {
		rendered, err := r.store.Kube().Networks(r.tenant).Get(r.Context(), name, metav1.GetOptions{})
		return err == nil && rendered.Annotations["padding"] != "" && strings.Contains(rendered.Spec.Config, "ens1")
	})
}

func (r *scene) podOfTenant(name string) *corev1.Pod {
	return apitest.Must[*corev1.Pod](r)(r.kube.CoreV1().Pods(r.tenant).Get(r.Context(), name, metav1.GetOptions{}))
}

// addCostlyPods sends ADDs that the agent has to refuse with the limit.
func (r *scene) addCostlyPods(on *sceneNode) {
	requests := []cni.AddRequest{{Attachment: sandboxOf(r.podOfTenant("small-0"), "eth0"), Network: strings.Repeat("x", 1<<20), DefaultIPv4Pools: []string{"shared"}}}
	for name := range costlyAnnotations() {
		requests = append(requests, inLAN(r.podOfTenant(name), "eth0", "shared"))
	}
	for _, q := range requests {
		if _, err := on.Add(r.Context(), q); err == nil || !strings.Contains(err.Error(), "Holdfast's limit") {
			r.Errorf("the ADD of pod %s ends with %.300v", q.Pod.Name, err)
		}
	}
}

// askWebhookAboutCostlyObjects wants a short answer that names the limit for each object.
func (r *scene) askWebhookAboutCostlyObjects(webhook http.Handler) {
	raw := func(format string, args ...any) json.RawMessage { return fmt.Appendf(nil, format, args...) }
	inPool := annotations{selection.PoolAnnotation: `{"ipv4":["shared"]}`}
	term := func(n int) object {
		return object{"affinity": raw(`{"nodeAffinity":{"requiredDuringSchedulingIgnoredDuringExecution":{"nodeSelectorTerms":[{"matchExpressions":[%s]}]}}}`,
			numbered(n, `{"key":"a","operator":"Exists"}`))}
	}
	scattered := workloadWith(annotations{selection.AddressesAnnotation: `{"eth0":[` + numbered(9000, `"fd00:#::1"`) + "]}"})
	scattered["replicas"] = 9000
	for i, q := range []struct {
		path, group, resource string
		with                  annotations
		spec                  object
	}{
		{admission.PathAffinity, "", "pods", inPool, term(1000)},
		{admission.PathAffinity, "", "pods", inPool, term(80_000)},
		{admission.PathAffinity, "", "pods", costlyAnnotations()["networks"], nil},
		{admission.PathMutate, "", "pods", nil, object{"containers": raw("[%s{}]", strings.Repeat("{},", 1<<20))}},
		{admission.PathMutate, "", "pods", annotations{v2beta1.AnnotationNetworkGroup: "all"}, object{"containers": []object{{}}}},
		{admission.PathValidate, "", "pods", costlyAnnotations()["addresses"], nil},
		{admission.PathValidate, "apps", "statefulsets", aliasesOfALongAnchor(), nil},
		{admission.PathValidate, "apps", "statefulsets", nil, scattered},
		{admission.PathValidate, "networking.k8s.io", "networkpolicies", nil, object{"podSelector": raw(`{"matchLabels":{%s}}`, numbered(30_000, `"#":""`))}},
		{admission.PathValidate, v2beta1.GroupVersion().Group, "spidermultusconfigs", nil, object{"customCNI": `{"plugins":[` + numbered(21_000, "{}") + "]}"}},
	} {
		body := apitest.Must[[]byte](r)(json.Marshal(object{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": object{
			"operation": "CREATE", "namespace": r.tenant, "name": "new", "resource": object{"group": q.group, "resource": q.resource},
			"object": object{"metadata": metav1.ObjectMeta{Namespace: r.tenant, Name: "new", Annotations: q.with}, "spec": q.spec},
		}}))
		apitest.Eventually(r.T, func() string { // The webhook may lack the pool yet, or miss its deadline on a busy host.
			answer := httptest.NewRecorder()
			webhook.ServeHTTP(answer, httptest.NewRequestWithContext(r.Context(), http.MethodPost, q.path, bytes.NewReader(body)))
			if text := answer.Body.String(); len(text) > 2*bounded.LogBytes || !strings.Contains(text, "Holdfast's limit") {
				return fmt.Sprintf("the answer to request %d has %d bytes: %.300s", i, len(text), text)
			}
			return ""
		})
	}
}
