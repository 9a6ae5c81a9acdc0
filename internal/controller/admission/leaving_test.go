package admission_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// newPod returns a pod. addresses is its annotation, empty for none.
func newPod(namespace, name, addresses string, changes ...func(*corev1.Pod)) *corev1.Pod {
	pod := &corev1.Pod{
		Namespace: namespace, Name: name, Labels: map[string]string{"a": "b"}, Annotations: map[string]string{},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i"}}},
	}
	if addresses != "" {
		pod.Annotations[selection.AddressesAnnotation] = addresses
	}
	for _, change := range changes {
		change(pod)
	}
	return pod
}

// newSet returns a StatefulSet. addresses is the annotation of its template, empty for none.
func newSet(namespace, name, addresses string, changes ...func(*appsv1.StatefulSet)) *appsv1.StatefulSet {
	pod := newPod("", "", addresses)
	set := &appsv1.StatefulSet{
		Namespace: namespace, Name: name,
		Spec: appsv1.StatefulSetSpec{
			Selector: &metav1.LabelSelector{MatchLabels: pod.Labels}, Template: corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec},
		},
	}
	for _, change := range changes {
		change(set)
	}
	return set
}

func window(start, replicas int32) func(*appsv1.StatefulSet) {
	return func(set *appsv1.StatefulSet) {
		set.Spec.Ordinals, set.Spec.Replicas = &appsv1.StatefulSetOrdinals{Start: start}, &replicas
	}
}

func ownedBy(apiVersion, kind, name string) func(*corev1.Pod) {
	return func(pod *corev1.Pod) {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, Name: name, UID: "owner", Controller: new(true)}}
	}
}

func (s *server) pod(t *testing.T, namespace, name string, changes ...func(*corev1.Pod)) *corev1.Pod {
	t.Helper()
	return apitest.Must[*corev1.Pod](t)(s.kube.CoreV1().Pods(namespace).Create(t.Context(), newPod(namespace, name, "", changes...), metav1.CreateOptions{}))
}

func (s *server) set(t *testing.T, namespace, name string, changes ...func(*appsv1.StatefulSet)) {
	t.Helper()
	apitest.Must[*appsv1.StatefulSet](t)(s.kube.AppsV1().StatefulSets(namespace).Create(t.Context(), newSet(namespace, name, "", changes...), metav1.CreateOptions{}))
}

func (s *server) namespace(t *testing.T, name string) {
	t.Helper()
	apitest.Must[*corev1.Namespace](t)(s.kube.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{Name: name}, metav1.CreateOptions{}))
}

// review asks a webhook about a pod, a StatefulSet or a pool, as an API server does. was is nil for a new one. It
// returns "refused: " or "warned: " with the text, or "accepted".
func review(t *testing.T, h http.Handler, is, was metav1.Object) string {
	t.Helper()
	q := &admissionv1.AdmissionRequest{Namespace: is.GetNamespace(), Name: is.GetName(), Operation: admissionv1.Create}
	switch is.(type) {
	case *corev1.Pod:
		q.Resource.Resource = "pods"
	case *appsv1.StatefulSet:
		q.Resource.Group, q.Resource.Resource = "apps", "statefulsets"
	default:
		q.Resource.Group, q.Resource.Resource = v2beta1.GroupVersion().Group, "spiderippools"
	}
	q.Object = runtime.RawExtension{Raw: apitest.Must[[]byte](t)(json.Marshal(is))}
	if was != nil {
		q.Operation, q.OldObject = admissionv1.Update, runtime.RawExtension{Raw: apitest.Must[[]byte](t)(json.Marshal(was))}
	}
	sent := admissionv1.AdmissionReview{APIVersion: "admission.k8s.io/v1", Kind: "AdmissionReview", Request: q}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, admission.PathValidate, bytes.NewReader(apitest.Must[[]byte](t)(json.Marshal(sent)))))
	var got admissionv1.AdmissionReview
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil {
		t.Fatalf("the answer is %d %s", w.Code, w.Body)
	}
	switch r := got.Response; {
	case !r.Allowed:
		return "refused: " + r.Result.Message
	case len(r.Warnings) > 0:
		return "warned: " + strings.Join(r.Warnings, "; ")
	}
	return "accepted"
}

// refusedFor checks that an answer refuses these addresses and no others. Without any, it has to be "accepted".
func refusedFor(t *testing.T, name, got string, addrs ...string) {
	t.Helper()
	ok := strings.Count(got, " is taken by ") == len(addrs) && (got == "accepted") == (len(addrs) == 0)
	for _, addr := range addrs {
		ok = ok && strings.Contains(got, addr+" is taken by ")
	}
	if !ok {
		t.Errorf("%s: %s\nwant a refusal of %v", name, got, addrs)
	}
}

func pin(addr, namespace, pod string) lease.Pin {
	return lease.Pin{Addr: at(addr), Identity: lease.Identity{Namespace: namespace, Pod: pod, Interface: "eth0"}}
}

// asked has a database get another name and namespace. The ordinals 0 and 1 of the old one are still there.
func (s *server) asked(t *testing.T, _ *server) {
	s.namespace(t, "old")
	s.set(t, "old", "pg", window(0, 2))
	s.lease(t, "10.78.0.0", 0b1110, pin("10.78.0.1", "old", "pg-0"), pin("10.78.0.2", "old", "pg-1"))
	s.lease(t, "fd78::", 0b10, pin("fd78::1", "old", "pg-0"))
	const list = `{"eth0": ["10.78.0.1", "10.78.0.2", "10.78.0.3"]}`
	ofSet, ofOperator := ownedBy("apps/v1", "StatefulSet", "db"), ownedBy("example.org/v1", "Cluster", "db")
	for _, test := range []struct {
		name string
		is   metav1.Object
		want []string
	}{
		{"the free ordinal", newSet("default", "db", list, window(2, 1)), nil},
		{"no replica", newSet("default", "db", list, window(0, 0)), nil},
		{"one replica by default", newSet("default", "db", list), []string{"10.78.0.1"}},
		{"a window beyond the list", newSet("default", "db", list, window(1, 1<<31-1)), []string{"10.78.0.2"}},
		{"each IP version counts from 0", newSet("default", "db", `{"eth0": ["10.78.0.3", "fd78::1", "10.78.0.2"]}`), []string{"fd78::1"}},
		{"each interface counts from 0", newSet("default", "db", `{"eth0": ["10.78.0.3", "10.78.0.1"], "net1": ["10.78.0.2"]}`), []string{"10.78.0.2"}},
		{"the network of the node", newSet("default", "db", list, func(set *appsv1.StatefulSet) { set.Spec.Template.Spec.HostNetwork = true }), nil},
		{"a StatefulSet's pod with a free address", newPod("default", "db-2", list, ofSet), nil},
		{"a StatefulSet's pod with a taken one", newPod("default", "db-1", list, ofSet), []string{"10.78.0.2"}},
		{"a StatefulSet's pod beyond the list", newPod("default", "db-1", `{"eth0": ["10.78.0.1"]}`, ofSet), nil},
		{"an operator's pod with the list", newPod("default", "db-2", list, ofOperator), nil},
		{"an operator's pod with one address", newPod("default", "db-2", `{"eth0": ["10.78.0.1"]}`, ofOperator), []string{"10.78.0.1"}},
	} {
		got := review(t, s.handler, test.is, nil)
		if refusedFor(t, test.name, got, test.want...); strings.Contains(got, "renumber") {
			t.Errorf("%s: one team is told to renumber another's database: %s", test.name, got)
		}
	}
	if got := review(t, s.handler, newSet("default", "pg", list), nil); !strings.HasPrefix(got, "warned: ") || !strings.Contains(got, "10.78.0.1 (pod old/pg-0)") {
		t.Errorf("a copy of the namespace: %s\nwant a warning with the holder", got)
	}
}

// newlyAsked updates a StatefulSet with a list of three addresses. Another StatefulSet has the first and the last one.
func (s *server) newlyAsked(t *testing.T, _ *server) {
	s.set(t, "default", "rival", window(0, 2))
	s.lease(t, "10.79.0.0", 0b1110, pin("10.79.0.1", "default", "rival-0"), pin("10.79.0.3", "default", "rival-1"))
	const list = `{"eth0": ["10.79.0.1", "10.79.0.2", "10.79.0.3"]}`
	db := func(list string, start, replicas int32) *appsv1.StatefulSet {
		return newSet("default", "db", list, window(start, replicas))
	}
	deleted := db(list, 0, 3)
	deleted.DeletionTimestamp = new(metav1.Now())
	for _, test := range []struct {
		name    string
		was, is *appsv1.StatefulSet
		want    []string
	}{
		{"the same window", db(list, 0, 3), db(list, 0, 3), nil},
		{"a smaller window", db(list, 0, 3), db(list, 0, 1), nil},
		{"a further free address", db(list, 0, 1), db(list, 0, 2), nil},
		{"a further taken address", db(list, 0, 2), db(list, 0, 3), []string{"10.79.0.3"}},
		{"a lower start", db(list, 1, 1), db(list, 0, 2), []string{"10.79.0.1"}},
		{"a longer list", db(list, 0, 3), db(strings.Replace(list, "]", `, "10.79.0.4"]`, 1), 0, 4), nil},
		{"the list in another notation", db(list, 0, 3), db(strings.ReplaceAll(list, " ", ""), 0, 3), nil},
		{"a taken address in the window", db(list, 0, 2), db(`{"eth0": ["10.79.0.1", "10.79.0.3"]}`, 0, 2), []string{"10.79.0.3"}},
		{"a list that was invalid", db("x", 0, 1), db(list, 0, 1), []string{"10.79.0.1"}},
		{"a list that stays invalid", db("x", 0, 2), db("x", 0, 1), nil},
		{"a StatefulSet that is being deleted", db("", 0, 3), deleted, nil},
	} {
		refusedFor(t, test.name, review(t, s.handler, test.is, test.was), test.want...)
	}
}

// anyKind installs a kind with any fields.
func (s *server) anyKind(t *testing.T, group, version, kind string) {
	t.Helper()
	apitest.InstallKind(t, s.apiConfig, fmt.Appendf(nil, `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
  metadata: {name: %[1]ss.%[2]s}, spec: {group: %[2]s, scope: Namespaced, names: {plural: %[1]ss, kind: %[4]s}, versions: [
  {name: %[3]s, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`,
		strings.ToLower(kind), group, version, kind))
}

// scene arranges the holder db-0 of an address, in a namespace of its own.
type scene struct {
	*server
	t        *testing.T
	ns, addr string
}

func (c scene) done(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// record writes the endpoint of a pod that has the address.
func (c scene) record(e lease.Endpoint) {
	c.t.Helper()
	e.Namespace, e.Node, e.Addresses = c.ns, c.node.Name, []lease.EndpointAddress{{Interface: "eth0", Addr: at(c.addr)}}
	apitest.Must[lease.Endpoint](c.t)(c.store.PutEndpoint(c.t.Context(), e))
}

// single gives the address to a pod that does not keep it.
func (c scene) single(uid types.UID) {
	c.lease(c.t, c.addr, 0b10)
	c.record(lease.Endpoint{Pod: "db-0", PodUID: string(uid)})
}

// kept pins the address to db-0.
func (c scene) kept() {
	c.lease(c.t, c.addr, 0b10, pin(c.addr, c.ns, "db-0"))
	c.record(lease.Endpoint{Pod: "db-0", Sticky: true})
}

// keptBy pins the address to the pod db-0 of a StatefulSet.
func (c scene) keptBy(changes ...func(*appsv1.StatefulSet)) {
	c.kept()
	c.set(c.t, c.ns, "db", changes...)
}

func (c scene) deleteSet(how metav1.DeletionPropagation) {
	c.done(c.kube.AppsV1().StatefulSets(c.ns).Delete(c.t.Context(), "db", metav1.DeleteOptions{PropagationPolicy: &how}))
}

// machine pins the address to a virtual machine, and creates objects of the kinds for it.
func (c scene) machine(kinds ...string) {
	p := pin(c.addr, c.ns, "db-0")
	p.Identity.Kind = identity.KindMachine
	c.lease(c.t, c.addr, 0b10, p)
	for _, kind := range kinds {
		c.create(c.t, c.kube, fmt.Sprintf("/apis/kubevirt.io/v1/namespaces/%s/%ss", c.ns, strings.ToLower(kind)),
			`{apiVersion: kubevirt.io/v1, kind: `+kind+`, metadata: {name: db-0}}`, false)
	}
}

// leaving asks for an address, and takes it out of its pool, while its holder is in each state.
func (s *server) leaving(t *testing.T, _ *server) {
	ofSet := ownedBy("apps/v1", "StatefulSet", "db")
	retains := func(policy string) func(*appsv1.StatefulSet) {
		return func(set *appsv1.StatefulSet) {
			set.Annotations = map[string]string{identity.RetentionAnnotation: policy}
		}
	}
	lists := func(addr string) func(*appsv1.StatefulSet) {
		return func(set *appsv1.StatefulSet) {
			set.Spec.Template.Annotations[selection.AddressesAnnotation] = `{"eth0": ["` + addr + `"]}`
		}
	}
	const stays, leaves = "refused: ", "warned: "
	for i, test := range []struct {
		name, want string
		arrange    func(scene)
	}{
		{"a pod that runs", stays, func(c scene) { c.single(c.pod(c.t, c.ns, "db-0").UID) }},
		{"a pod that is gone", leaves, func(c scene) { c.single("gone") }},
		{"an earlier pod of the name", leaves, func(c scene) { c.pod(c.t, c.ns, "db-0"); c.single("gone") }},
		{"a pod that terminates", leaves, func(c scene) {
			c.single(c.pod(c.t, c.ns, "db-0", func(p *corev1.Pod) { p.Spec.NodeName = c.node.Name }).UID)
			c.done(c.kube.CoreV1().Pods(c.ns).Delete(c.t.Context(), "db-0", metav1.DeleteOptions{}))
		}},
		{"a pod that has finished", leaves, func(c scene) {
			pod := c.pod(c.t, c.ns, "db-0")
			c.single(pod.UID)
			pod.Status.Phase = corev1.PodSucceeded
			apitest.Must[*corev1.Pod](c.t)(c.kube.CoreV1().Pods(c.ns).UpdateStatus(c.t.Context(), pod, metav1.UpdateOptions{}))
		}},
		{"a pod that runs, behind a later stale endpoint", stays, func(c scene) {
			c.single(c.pod(c.t, c.ns, "db-0").UID)
			c.record(lease.Endpoint{Pod: "stale", PodUID: "gone"})
		}},
		{"an ordinal between two pods", stays, func(c scene) { c.keptBy() }},
		{"an ordinal that was scaled away", leaves, func(c scene) { c.keptBy(window(0, 0)) }},
		{"an ordinal whose pod is about to be deleted", leaves, func(c scene) { c.keptBy(window(1, 1)); c.pod(c.t, c.ns, "db-0", ofSet) }},
		{"an ordinal that is retained", stays, func(c scene) { c.keptBy(window(0, 0), retains("{whenScaled: Retain}")) }},
		{"an ordinal that lists the address", stays, func(c scene) { c.keptBy(func(set *appsv1.StatefulSet) { lists(c.addr)(set) }) }},
		{"an ordinal that is renumbered", leaves, func(c scene) { c.keptBy(lists("10.81.0.1")); c.pod(c.t, c.ns, "db-0", ofSet) }},
		{"an ordinal that is renumbered without a rollout", stays, func(c scene) {
			c.keptBy(lists("10.81.0.1"), func(set *appsv1.StatefulSet) { set.Spec.UpdateStrategy.Type = appsv1.OnDeleteStatefulSetStrategyType })
			c.pod(c.t, c.ns, "db-0", ofSet)
		}},
		{"a StatefulSet that is gone", leaves, func(c scene) { c.kept() }},
		{"a StatefulSet that is being deleted", leaves, func(c scene) {
			c.keptBy(retains("{whenScaled: Retain}"))
			c.pod(c.t, c.ns, "db-0", ofSet)
			c.deleteSet(metav1.DeletePropagationForeground)
		}},
		{"a StatefulSet that is being deleted and retains", stays, func(c scene) {
			c.keptBy(retains("{whenDeleted: Retain}"))
			c.deleteSet(metav1.DeletePropagationForeground)
		}},
		{"a StatefulSet that is gone and has retained", stays, func(c scene) {
			c.kept()
			note := []byte(`{"metadata": {"annotations": {"` + identity.RetainedAfterAnnotation + `": "uid"}}}`)
			apitest.Must[*v2beta1.SpiderEndpoint](c.t)(c.kinds.Endpoints(c.ns).Patch(c.t.Context(), "db-0", types.MergePatchType, note, metav1.PatchOptions{}))
		}},
		{"a pod that is being orphaned", stays, func(c scene) {
			c.keptBy()
			c.pod(c.t, c.ns, "db-0", ofSet)
			c.deleteSet(metav1.DeletePropagationOrphan)
		}},
		{"an orphan", stays, func(c scene) { c.kept(); c.pod(c.t, c.ns, "db-0") }},
		{"an operator between two pods", stays, func(c scene) {
			c.lease(c.t, c.addr, 0b10, pin(c.addr, c.ns, "db-0"))
			c.record(lease.Endpoint{Pod: "db-0", Sticky: true, EndsWith: lease.Reference{APIVersion: "example.org/v1", Kind: "Cluster", Name: "db", UID: "u"}})
		}},
		{"a pin that is marked", leaves, func(c scene) {
			marked := pin(c.addr, c.ns, "db-0")
			marked.Releasing = true
			c.lease(c.t, c.addr, 0b10, marked)
			c.set(c.t, c.ns, "db")
		}},
		{"a namespace that is being deleted", leaves, func(c scene) {
			c.keptBy()
			c.done(c.kube.CoreV1().Namespaces().Delete(c.t.Context(), c.ns, metav1.DeleteOptions{}))
		}},
		{"a machine that is stopped", stays, func(c scene) { c.machine("VirtualMachine") }},
		{"an instance without a machine", stays, func(c scene) { c.machine("VirtualMachineInstance") }},
		{"a machine that is gone", leaves, func(c scene) { c.machine() }},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := scene{s, t, fmt.Sprintf("holder-%d", i), fmt.Sprintf("10.80.%d.1", i)}
			s.namespace(t, c.ns)
			test.arrange(c)
			was := &v2beta1.SpiderIPPool{Name: c.ns, Spec: v2beta1.IPPoolSpec{Subnet: "10.80.0.0/16", IPs: []string{"10.80.99.1", c.addr}}}
			is := was.DeepCopy()
			is.Spec.IPs = is.Spec.IPs[:1]
			for _, got := range []string{
				review(t, s.handler, newSet("default", "other", `{"eth0": ["`+c.addr+`"]}`), nil),
				review(t, s.handler, is, was),
			} {
				if !strings.HasPrefix(got, test.want) || !strings.Contains(got, "pod "+c.ns+"/db-0") {
					t.Errorf("%s\nwant %swith the holder", got, test.want)
				}
			}
		})
	}
}

// own asks for the address of a virtual machine that runs.
func (s *server) own(t *testing.T, _ *server) {
	apitest.InstallKind(t, s.apiConfig, []byte(apitest.IPAMClaims))
	c := scene{s, t, "own", "10.82.0.1"}
	s.namespace(t, c.ns)
	c.machine("VirtualMachine")
	for name, ips := range map[string]string{"same": `["10.82.0.1/16"]`, "other": `["10.82.0.2/16"]`, "six": `["fd82::1/64"]`} {
		const path = "/apis/k8s.cni.cncf.io/v1alpha1/namespaces/own/ipamclaims"
		s.create(t, s.kube, path, `{apiVersion: k8s.cni.cncf.io/v1alpha1, kind: IPAMClaim, metadata: {name: `+name+`}, spec: {network: lan, interface: net1}}`, false)
		c.done(s.kube.CoreV1().RESTClient().Patch(types.MergePatchType).AbsPath(path, name, "status").Body([]byte(`{"status": {"ips": ` + ips + `}}`)).Do(t.Context()).Error())
	}
	launcher := func(namespace, machine string) *corev1.Pod {
		return newPod(namespace, "launcher", `{"eth0": ["10.82.0.1"]}`, ownedBy("kubevirt.io/v1", identity.KindMachine, machine),
			func(p *corev1.Pod) { p.Labels["kubevirt.io"] = "virt-launcher" })
	}
	withIPAMClaim := func(ipamClaim string) *corev1.Pod {
		return newPod(c.ns, "web", `{"net1": ["10.82.0.1"]}`, func(p *corev1.Pod) {
			p.Annotations["k8s.v1.cni.cncf.io/networks"] = `[{"name": "lan", "ipam-claim-reference": "` + ipamClaim + `"}]`
		})
	}
	refusedFor(t, "a pod of the machine", review(t, s.handler, launcher(c.ns, "db-0"), nil))
	refusedFor(t, "a pod of another machine", review(t, s.handler, launcher(c.ns, "db-1"), nil), c.addr)
	if got := review(t, s.handler, launcher("default", "db-0"), nil); !strings.HasPrefix(got, "warned: ") {
		t.Errorf("a machine of the name in another namespace: %s\nwant a warning", got)
	}
	refusedFor(t, "a claim with the address", review(t, s.handler, withIPAMClaim("same"), nil))
	refusedFor(t, "a claim that replaces the address", review(t, s.handler, withIPAMClaim("other"), nil))
	refusedFor(t, "a claim of the other IP version", review(t, s.handler, withIPAMClaim("six"), nil), c.addr)
	refusedFor(t, "a claim that does not exist", review(t, s.handler, withIPAMClaim("none"), nil), c.addr)
}
