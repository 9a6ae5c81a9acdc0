package subnets

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// newSubnet returns the SpiderSubnet lan with its defaults.
func newSubnet(network string, ips ...string) *v2beta1.SpiderSubnet {
	s := &v2beta1.SpiderSubnet{
		Name: "lan", UID: "lan", Labels: map[string]string{admission.LabelSubnetCIDR: strings.NewReplacer(".", "-", "/", "-").Replace(network)},
		Spec: v2beta1.SubnetSpec{Subnet: network, IPs: ips},
	}
	s.Spec.IPVersion = new(s.Spec.AsPool().Family())
	return s
}

// newPool returns a pool with the label of the SpiderSubnet lan.
func newPool(name, network string, ips ...string) v2beta1.SpiderIPPool {
	return v2beta1.SpiderIPPool{
		Name: name, Labels: map[string]string{application.LabelSubnet: "lan"},
		Spec: v2beta1.IPPoolSpec{Subnet: network, IPs: ips},
	}
}

func newAutomaticPool(apiVersion, kind, name, subnet string, ips ...string) v2beta1.SpiderIPPool {
	w := &subnetdemand.Workload{APIVersion: apiVersion, Kind: kind, Namespace: "shop", Name: name}
	p := subnetdemand.NewPool(w, application.Use{Subnet: subnet, Interface: "eth0", IPVersion: 4})
	p.Name, p.Spec.Subnet, p.Spec.IPs = name, "10.6.0.0/24", ips
	return *p
}

func TestStatusHasSpiderpoolsFormat(t *testing.T) {
	s := newSubnet("10.6.0.0/24", "10.6.0.1-10.6.0.20", "10.6.0.255")
	d := divide(s, []*v2beta1.SpiderSubnet{s}, []v2beta1.SpiderIPPool{
		newAutomaticPool("apps/v1", "Deployment", "web", "lan", "10.6.0.1-10.6.0.3"),
		newAutomaticPool("v1", "ReplicationController", "core", "lan"),
		newAutomaticPool("apps/v1", "Deployment", "stranger", "gone", "10.6.0.4"),
		newAutomaticPool("apps/v1", "Deployment", "outsider", "gone", "10.6.0.99"),
		newPool("written", "10.6.0.0/24", "10.6.0.3", "10.6.0.6", "10.6.0.5", "10.6.0.255"),
	})
	if err := d.setStatus(s, nil); err != nil {
		t.Fatal(err)
	}
	const want = `{"core":{"ips":[],"application":"v1_ReplicationController_shop_core"},` +
		`"stranger":{"ips":["10.6.0.4"],"application":"apps_v1_Deployment_shop_stranger"},` +
		`"web":{"ips":["10.6.0.1-10.6.0.3"],"application":"apps_v1_Deployment_shop_web"},` +
		`"written":{"ips":["10.6.0.3","10.6.0.5-10.6.0.6","10.6.0.255"]}}`
	if got := s.Status; *got.ControlledIPPools != want || *got.TotalIPCount != 20 || *got.AllocatedIPCount != 6 {
		t.Errorf("%d of %d addresses are in\n%s\nwant 6 of 20 in\n%s", *got.AllocatedIPCount, *got.TotalIPCount, *got.ControlledIPPools, want)
	}
	counts := d.countByState([]*v2beta1.SpiderReservedIP{{Spec: v2beta1.ReservedIPSpec{IPs: []string{"10.6.0.6-10.6.0.8"}}}})
	if want := (metrics.SubnetCounts{Allocated: 6, Reserved: 2, Free: 12, AutomaticPools: 3, ManualPools: 1}); counts != want {
		t.Errorf("the metrics are %+v, want %+v", counts, want)
	}
}

func TestStatusOfAHugeSubnetHasOnlyTheCounts(t *testing.T) {
	s := newSubnet("fd00::/48", "fd00::1-fd00:0:0:ffff::")
	var pools []v2beta1.SpiderIPPool
	next := netip.MustParseAddr("fd00::1111:2222:3333:1000")
	for i := range 16 {
		p := newPool(fmt.Sprint("scattered-", i), s.Spec.Subnet)
		for range 2000 {
			p.Spec.IPs, next = append(p.Spec.IPs, next.String()), next.Next().Next()
		}
		pools = append(pools, p)
	}
	if err := divide(s, nil, pools).setStatus(s, nil); err != nil {
		t.Fatal(err)
	}
	if got := s.Status; got.ControlledIPPools != nil || *got.AllocatedIPCount != 32000 || *got.TotalIPCount != math.MaxInt64 {
		t.Errorf("%d of %d addresses are in pools, and the pools are listed: %t", *got.AllocatedIPCount, *got.TotalIPCount, got.ControlledIPPools != nil)
	}
}

// recorder is a reconciler whose caches the test fills, with an API server that only records its requests.
type recorder struct {
	*reconciler
	mu       sync.Mutex
	requests []string
}

// startRecorder runs the workers of a reconciler until the test ends.
func startRecorder(t *testing.T, s *v2beta1.SpiderSubnet) *recorder {
	r := &recorder{}
	client := &http.Client{Transport: apitest.Transport(func(q *http.Request) (*http.Response, error) {
		var body bytes.Buffer
		if q.Body != nil {
			if _, err := body.ReadFrom(q.Body); err != nil {
				return nil, err
			}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.requests = append(r.requests, q.Method+" "+body.String())
		return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader("{}"))}, nil
	})}
	api := apitest.Must[*cluster.Client](t)(cluster.New(&rest.Config{QPS: -1}, client))
	r.reconciler = newReconciler(t.Context(), api.Kinds(), admission.Rules{}, metrics.NewCluster(false), reconcile.NewCaches(t.Context(), api, 0))
	if err := r.Subnets.GetStore().Add(s); err != nil {
		t.Fatal(err)
	}
	for _, workers := range r.duty(slog.New(slog.NewTextHandler(t.Output(), nil))).Work {
		go workers(t.Context())
	}
	return r
}

// storePool delivers a version of a pool, and returns the requests since the last call, once the workers are idle.
func (r *recorder) storePool(t *testing.T, p v2beta1.SpiderIPPool) []string {
	was, _ := r.Pools.Get(p.Name)
	if err := r.Pools.GetStore().Update(&p); err != nil {
		t.Fatal(err)
	}
	r.poolChanged(was, &p)
	return r.takeRequests()
}

func (r *recorder) takeRequests() []string {
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	taken := r.requests
	r.requests = nil
	return taken
}

func TestFirstChangeIsWrittenAtOnceAndABurstCostsFewWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRecorder(t, newSubnet("10.6.0.0/24", "10.6.0.1-10.6.0.200"))
		for burst := range 2 {
			var writes []string
			for i := burst * 100; i < burst*100+100; i++ {
				writes = append(writes, r.storePool(t, newPool(fmt.Sprint("pool-", i), "10.6.0.0/24", fmt.Sprint("10.6.0.", i+1)))...)
				if len(writes) == 0 {
					t.Fatal("the first change has to wait")
				}
				<-time.After(10 * time.Millisecond)
			}
			<-time.After(time.Minute)
			writes = append(writes, r.takeRequests()...)
			last := writes[len(writes)-1]
			if len(writes) > 7 || !strings.Contains(last, fmt.Sprintf(`"allocatedIPCount":%d`, burst*100+100)) {
				t.Errorf("100 pools in a second cost %d writes, and the last is %s", len(writes), last)
			}
		}
	})
}

func TestPodsAndPoolsOfOtherNetworksCostNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRecorder(t, newSubnet("10.6.0.0/24", "10.6.0.1-10.6.0.200"))
		member := newPool("member", "10.6.0.0/24", "10.6.0.1")
		r.storePool(t, member)
		for i := range 200 {
			member.ResourceVersion, member.Status.AllocatedIPCount = fmt.Sprint(i), new(int64(i))
			other := newPool(fmt.Sprint("other-", i), fmt.Sprintf("10.7.%d.0/24", i))
			other.Labels = nil
			if requests := append(r.storePool(t, member), r.storePool(t, other)...); len(requests) > 0 {
				t.Fatalf("the requests are %q", requests)
			}
		}
	})
}

func TestFinalizerStaysWhileAPoolWouldBeDeletedWithItsSubnet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSubnet("10.6.0.0/24", "10.6.0.1")
		s.Finalizers, s.DeletionTimestamp = []string{v2beta1.Finalizer}, new(metav1.Now())
		r := startRecorder(t, s)
		removesFinalizer := func(request string) bool { return strings.Contains(request, "/metadata/finalizers") }
		p := newPool("owned", "10.6.0.0/24", "10.6.0.1")
		p.ResourceVersion, p.Labels, p.OwnerReferences = "1", nil, []metav1.OwnerReference{{UID: s.UID}}
		if slices.ContainsFunc(r.storePool(t, p), removesFinalizer) {
			t.Error("the finalizer is removed while the subnet owns a pool")
		}
		p.ResourceVersion, p.OwnerReferences = "2", nil
		if !slices.ContainsFunc(r.storePool(t, p), removesFinalizer) {
			t.Error("the finalizer stays although the subnet owns no pool")
		}
	})
}
