package dns

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func manyLabels(n int) map[string]string {
	labels := map[string]string{}
	for i := range n {
		labels[fmt.Sprintf("%063d", i)] = strings.Repeat("x", 63)
	}
	return labels
}

// The source and its slice have about 1 MiB of metadata each, and one of the pods has no SpiderEndpoint.
func TestServicesOfOneSourceShareItsMemoryItsWatchAndItsReads(t *testing.T) {
	const services = 20
	s := newSite(t)
	source := decode[corev1.Service](t, "{metadata: {name: db}, spec: {"+selectsPods+"}}")
	source.Annotations, source.Labels = map[string]string{"a": strings.Repeat("x", 250<<10)}, manyLabels(6000)
	apitest.Must[*corev1.Service](t)(s.Kube().Services(s.namespace).Create(t.Context(), source, metav1.CreateOptions{}))
	slice := sourceSliceOf(t, "db", sourceEndpoint("db-0", "a", true), sourceEndpoint("plain", "p", true))
	maps.Copy(slice.Labels, source.Labels)
	apitest.Must[*discoveryv1.EndpointSlice](t)(s.Kube().EndpointSlices(s.namespace).Create(t.Context(), slice, metav1.CreateOptions{}))
	s.putRecord("db-0", "a", "StatefulSet", 10)
	var shared atomic.Int64
	s.createService("first", net1OfDB, headless)
	s.startController(func(r *http.Request) {
		isWatch := r.URL.Query().Has("watch") && strings.Contains(r.URL.Path, s.namespace)
		if isWatch || strings.HasSuffix(r.URL.Path, "/services/db") || strings.Contains(r.URL.Path, "/pods/") {
			shared.Add(1)
		}
	})
	s.awaitEndpoints("first", db0)
	shared.Store(0)
	before := heapInUse()
	for i := range services {
		s.createService(fmt.Sprint("copy-", i), net1OfDB, headless)
	}
	for i := range services {
		s.awaitEndpoints(fmt.Sprint("copy-", i), db0)
	}
	each := (heapInUse() - before) / services
	t.Logf("each further Service keeps %d bytes", each)
	if each > 64<<10 || shared.Load() > 0 {
		t.Errorf("each further Service keeps %d KiB, and together they cost %d watches and reads of the source and its pods", each>>10, shared.Load())
	}
}

func TestDecodedFormsKeepNoLargeField(t *testing.T) {
	large := metav1.ObjectMeta{Name: "db", Labels: manyLabels(6000), Annotations: map[string]string{sourceAnnotation: "a", "a": strings.Repeat("x", 250<<10)}}
	service := &corev1.Service{ObjectMeta: large, Spec: corev1.ServiceSpec{Selector: large.Labels}}
	source, _ := decodeSource("db", service)
	listed, slice := &metav1.PartialObjectMetadata{ObjectMeta: large}, &discoveryv1.EndpointSlice{ObjectMeta: large, Ports: make([]discoveryv1.EndpointPort, 20000)}
	slimServiceMetadata(listed)
	slimSourceSlice(slice)
	written := decodeWrittenSlice(&discoveryv1.EndpointSlice{Labels: large.Labels})
	for _, form := range []any{source, decodeService(service), listed, slice, written} {
		if encoded, err := json.Marshal(form); err != nil || len(encoded) > 500 {
			t.Errorf("%T has %d bytes: %v", form, len(encoded), err)
		}
	}
}

func TestServiceBeyondALimitLosesItsSlicesAndHasAnEvent(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	s.startController(nil)
	var ports []string
	for i := range bounded.ServicePorts + 1 {
		ports = append(ports, fmt.Sprintf(`{"name": "p%d", "port": %[1]d}`, i+1))
	}
	manyPorts := `{"spec": {"ports": [` + strings.Join(ports, ",") + `]}}`
	labels := apitest.Must[[]byte](t)(json.Marshal(manyLabels(bounded.ServiceLabels + 1)))
	for _, c := range []struct{ name, patched, patch, event string }{
		{"labels", "labels", `{"metadata": {"labels": ` + string(labels) + `}}`, "its labels is 64"},
		{"pools", "pools", `{"metadata": {"annotations": {"holdfast.dev/pool": "` + strings.Repeat("lan,", 60000) + `"}}}`, "holdfast.dev/pool is 8192"},
		{"ports", "ports", manyPorts, "the ports of Service ports is 256"},
		{"source", "db", manyPorts, "the ports of Service db is 256"},
	} {
		s.createService(c.name, ofDB+"holdfast.dev/pool: lan", headless)
		s.awaitEndpoints(c.name, db0)
		s.patchService(c.patched, c.patch)
		s.awaitEvent(c.name, c.event)
		s.awaitEndpoints(c.name, "")
	}
}

func TestOnlyTheOldestServicesOfANamespaceArePublished(t *testing.T) {
	s := newSite(t)
	s.createDatabase()
	s.createService("db-lan", net1OfDB, headless)
	r, _ := s.startController(nil)
	s.awaitEndpoints("db-lan", db0)
	older := func(i int) metav1.Object {
		return &metav1.ObjectMeta{Namespace: s.namespace, Name: fmt.Sprint("older-", i)}
	}
	for i := range bounded.Services {
		r.noticeService(older(i), true)
	}
	s.awaitEvent("db-lan", "annotated Services of a namespace is 256")
	s.awaitEndpoints("db-lan", "")
	r.noticeService(older(0), false)
	s.awaitEndpoints("db-lan", db0)
}

// Kubernetes writes a slice for each pod, if a named port has another number in each.
func TestServiceThatNeedsTooManySlicesGetsNone(t *testing.T) {
	var members []member
	record := recordOf(t, "db-0", "a", "StatefulSet", 10)
	for i := range bounded.ServiceSlices + 1 {
		members = append(members, listMembers([]*discoveryv1.EndpointSlice{sourceSliceOf(t, fmt.Sprint("db", i), sourceEndpoint("db-0", "a", true))})...)
		giveRecord(&members[i], record)
	}
	if built, obstacles := publishNet1(t, "").buildSlices(members[1:]); len(built) != bounded.ServiceSlices || len(obstacles) > 0 {
		t.Errorf("at the limit there are %d slices, and %v", len(built), obstacles)
	}
	if built, obstacles := publishNet1(t, "").buildSlices(members); len(built) > 0 || len(obstacles) != 1 {
		t.Errorf("beyond the limit there are %d slices, and %v", len(built), obstacles)
	}
}

// FuzzServiceAnnotations checks that any annotations give either an obstacle or a usable request, and short events.
func FuzzServiceAnnotations(f *testing.F) {
	f.Add("db", "net1", "", "holdfast.io/pool")
	f.Add(" db ", "", "a, b,,", "")
	f.Add("a,b in (c)", "net1", "", "endpoints-of")
	f.Add("db", "", strings.Repeat("a,", bounded.ServiceAnnotationBytes), "")
	f.Fuzz(func(t *testing.T, source, ifname, pools, key string) {
		stored := &corev1.Service{Name: "db-lan", Annotations: map[string]string{
			key[:min(len(key), 317)]: "", sourceAnnotation: source, interfaceAnnotation: ifname, poolAnnotation: pools,
		}}
		s := decodeService(stored)
		_, asSource := decodeSource(stored.Name, stored)
		for _, p := range slices.Concat(s.obstacles, s.warnings, asSource) {
			if len(p.message) > 1024 {
				t.Errorf("an event has %d bytes", len(p.message))
			}
		}
		if len(s.obstacles) > 0 {
			return
		}
		terms, err := labels.ParseToRequirements(selectSlices(s.request.source, selectorManagerName))
		byInterface, byPool := s.request.ifname != "", len(s.request.pools) > 0
		if err != nil || len(terms) != 2 || byInterface == byPool || len(s.request.pools) > bounded.ServiceAnnotationBytes/2 {
			t.Errorf("the request %.100q selects %v: %v", s.request, terms, err)
		}
	})
}

// FuzzSlices checks that no Service, source and slice give an address that the pod's record lacks.
func FuzzSlices(f *testing.F) {
	f.Add(`{"ipFamilies": ["IPv4"], "trafficDistribution": "PreferSameNode", "ports": [{"port": 1, "targetPort": "http"}]}`,
		`{"ports": [{"name": "a", "targetPort": "http"}]}`,
		`{"ports": [{"name": "a", "port": 2}, {}], "endpoints": [{}, {"addresses": ["10.6.0.66"], "targetRef": {"kind": "Pod"}}]}`)
	record := recordOf(f, "db-0", "a", "StatefulSet", 10)
	f.Fuzz(func(t *testing.T, serviceSpec, sourceSpec, sourceSlice string) {
		p, slice := publication{request{ifname: "net1"}, &corev1.Service{}, &corev1.Service{}}, &discoveryv1.EndpointSlice{}
		if errors.Join(json.Unmarshal([]byte(serviceSpec), &p.service.Spec), json.Unmarshal([]byte(sourceSpec), &p.sourceService.Spec), json.Unmarshal([]byte(sourceSlice), slice)) != nil {
			return
		}
		members := listMembers([]*discoveryv1.EndpointSlice{slice})
		for i := range members {
			giveRecord(&members[i], record)
		}
		p.findUnpublishedPods(members, false)
		built, _ := p.buildSlices(keepOnePodPerRecord(members))
		for _, s := range built {
			if got := strings.Join(s.Endpoints[0].Addresses, ","); len(s.Endpoints) != 1 || !slices.Contains([]string{"10.6.0.10", "fd00::10"}, got) {
				t.Errorf("a slice has %v", s.Endpoints)
			}
		}
	})
}
