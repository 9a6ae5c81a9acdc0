package subnetplan

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/lease"
)

func host(n byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 6, 0, n}) }

func (s *site) statefulSet(name string, replicas int64) *subnetdemand.Workload {
	w := s.deploy(name, replicas)
	w.Kind = "StatefulSet"
	return w
}

func (s *site) pin(pod string, n byte) {
	s.block(host(n)).Pins = []lease.Pin{{Addr: host(n), Identity: lease.Identity{Namespace: "shop", Pod: pod, Interface: "eth0"}}}
}

// request adds the endpoint of a StatefulSet's pod from an export.
func (s *site) request(pod string, n byte) *lease.Endpoint {
	e := holder.EndpointFromRecord(lease.Endpoint{
		Namespace: "shop", Pod: pod, Sticky: true, OwnerKind: "StatefulSet", Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: host(n)}},
	})
	s.records.Endpoints = append(s.records.Endpoints, e)
	return &e.Record
}

// restore adds the pod of a Deployment as Velero does.
func (s *site) restore(namespace, app string, n byte) {
	s.records.Restored = append(s.records.Restored, NewRestoredPod(&corev1.Pod{
		Namespace: namespace, Name: fmt.Sprint(app, "-5d9f-", n), Labels: map[string]string{application.RestoreLabel: "r", "pod-template-hash": "5d9f"},
		Annotations: map[string]string{application.SubnetAnnotation: `{"ipv4":["lan"]}`, "k8s.v1.cni.cncf.io/network-status": fmt.Sprintf(`[{"ips":["%s"]}]`, host(n))}}))
}

func TestRequestedAddressesReachTheirPoolsInAnyOrder(t *testing.T) {
	for order := range 5 * 4 * 3 * 2 {
		for _, last := range []string{"5", "20"} {
			s := newSite(t, "10.6.0.1-10.6.0."+last)
			s.Subnet.Spec.MaxIPsPerNamespace = new(int64(5))
			steps := []func(){
				func() { s.statefulSet("db", 2) }, func() { s.deploy("web", 1).Request.Size = fixed(2) },
				func() { s.request("db-0", 4) }, func() { s.request("db-1", 3) }, func() { s.restore("shop", "web", 1) },
			}
			for rest := order; len(steps) > 0; s.settle() {
				i := rest % len(steps)
				steps[i]()
				rest /= len(steps)
				steps = slices.Delete(steps, i, i+1)
			}
			if db, web := &s.poolOf("db").Spec, &s.poolOf("web").Spec; !db.Has(host(3)) || !db.Has(host(4)) || !web.Has(host(1)) || len(s.last.Problems) > 0 {
				t.Errorf("order %d gives db %v and web %v, with the problems %v", order, db.IPs, web.IPs, s.last.Problems)
			}
		}
	}
}

func TestRequestedAddressGoesToNoOtherPoolUntilTheRequestEnds(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.3")
	s.request("db-0", 1)
	s.request("db-1", 3).Refused = []netip.Addr{host(3)}
	s.restore("shop", "api", 2)
	s.deploy("db", 2) // It has the name of the StatefulSet.
	s.want("db=3 db:SubnetTooSmall")
	s.records = Records{}
	s.want("db=1-3")
}

func TestRequestsCountOnlyWithinTheLimitAndAccessOfTheirNamespace(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.Subnet.Spec.MaxIPsPerNamespace, s.Subnet.Spec.NamespaceName = new(int64(2)), []string{"shop", "office"}
	s.request("db-0", 4).Namespace = "closed"
	for n := range byte(3) {
		s.restore("office", "api", 1+n)
	}
	s.deploy("web", 1)
	s.want("web=3-4")
	s.Subnet.Spec.MaxIPsPerNamespace = nil
	s.deploy("api", 2).Namespace = "office"
	s.want("web=3-4 api=1-2,5")
}

func TestKeptAddressOfADeletedPoolGoesToTheNextPoolOfItsApplication(t *testing.T) {
	for _, c := range []struct {
		pod, pool string
		addr      byte
		want      string
	}{
		{"db-0", "deleted", 9, "db=9"},
		{"other-0", "deleted", 9, "db=1"},
		{"db-0", "written", 9, "db=1"},
		{"db-0", "deleted", 20, "db=1"},
	} {
		s := newSite(t, "10.6.0.1-10.6.0.20")
		s.writePool("written", "10.6.0.20")
		s.pin(c.pod, c.addr)
		s.records.Endpoints = append(s.records.Endpoints, holder.EndpointFromRecord(lease.Endpoint{
			Version: "1", Namespace: "shop", Pod: c.pod, PodUID: "earlier", Node: "worker", Sticky: true, OwnerKind: "StatefulSet",
			Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: host(c.addr), Detail: fmt.Appendf(nil, `{"pool":%q}`, c.pool)}},
		}))
		s.statefulSet("db", 1).Request.Size = fixed(1)
		s.want(c.want)
	}
}

func TestRequestTakesNoAddressThatHasAHolder(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 1)
	s.settle()
	s.assign("web", "10.6.0.1")
	s.writePool("written", "10.6.0.20")
	s.pin("other-0", 19)
	s.records.Foreign = []holder.Evidence{{Addr: host(18)}}
	s.pin("db-4", 9)
	for i, n := range []byte{1, 20, 19, 18, 9} {
		s.request(fmt.Sprint("db-", i), n)
	}
	s.statefulSet("db", 5)
	s.want("web=1-2 db=9-14")
}

func TestRequestsOfPodsThatAreScaledAwayStarveNoOtherPod(t *testing.T) {
	for size, want := range map[application.Size]string{{}: "db=7-10", fixed(1): "db=9"} {
		s := newSite(t, "10.6.0.1-10.6.0.20")
		s.request("db-0", 7)
		s.request("db-2", 8)
		s.request("db-1", 9)
		db := s.statefulSet("db", 1)
		db.FirstOrdinal, db.Request.Size = 1, size
		s.want(want)
	}
}

func TestExportedPoolsTakeThePlaceOfThoseThatTheControllerHasMade(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.statefulSet("db", 1).Request.Reclaim = false
	s.deploy("web", 1)
	s.request("db-0", 5)
	s.want("db=5-6 web=1-2")
	s.pin("db-0", 5)
	exported := s.poolOf("db").DeepCopy()
	delete(exported.Labels, application.LabelUID)
	exported.Name, exported.Spec.IPs, exported.CreationTimestamp = "exported", v2beta1.Ranges{"10.6.0.2-10.6.0.5"}, metav1.NewTime(s.Now.Add(time.Second))
	s.Pools = append(s.Pools, exported)
	s.want("web=1,7 db=2-5")
}

func TestPlansEndWithinTheLimitsWhateverIsRequested(t *testing.T) {
	for seed := range uint64(30) {
		random, s := rand.New(rand.NewPCG(seed, 0)), newSite(t, "10.6.0.1-10.6.0.12")
		s.Subnet.Spec.MaxIPsPerNamespace, s.Subnet.Spec.MaxIPsPerApplication = new(2+random.Int64N(10)), new(1+random.Int64N(6))
		for range 30 {
			namespace, app, n := fmt.Sprint("ns", random.IntN(2)), fmt.Sprint("app", random.IntN(3)), byte(1+random.IntN(12))
			pod := fmt.Sprint(app, "-", random.IntN(3))
			w, _ := s.FindWorkload(application.NewID("apps/v1", "StatefulSet", namespace, app))
			switch draw := random.IntN(8); {
			case draw < 3:
				s.request(pod, n).Namespace = namespace
			case draw == 3:
				s.block(host(n)).Pins = []lease.Pin{{Addr: host(n), Identity: lease.Identity{Namespace: namespace, Pod: pod, Interface: "eth0"}}}
			case w == nil:
				w = s.statefulSet(app, random.Int64N(4))
				w.Namespace, w.Restored = namespace, draw == 4
			case draw == 4:
				w.Request.Size = fixed(random.Int64N(4))
			default:
				w.Replicas = random.Int64N(4)
			}
			s.settle()
			var all Set
			sizes := map[string]int64{}
			for _, pool := range s.Pools {
				addrs, _ := pool.Spec.Addresses()
				has, of := SetOf(addrs), pool.Spec.NamespaceName[0]
				sizes[of] += has.Count()
				if len(has.Within(all)) > 0 || has.Count() > *s.Subnet.Spec.MaxIPsPerApplication || sizes[of] > *s.Subnet.Spec.MaxIPsPerNamespace {
					t.Fatalf("seed %d: pool %s has %v, which overlaps %v or exceeds a limit", seed, pool.Name, has, all)
				}
				all = Union(all, has)
			}
		}
	}
}
