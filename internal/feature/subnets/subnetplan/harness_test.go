package subnetplan

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// site is a cluster with the subnet lan, whose pools change as the plans say.
type site struct {
	testing.TB
	State
	records Records
	// last is the plan that has no more changes.
	last Plan
}

func newSite(t testing.TB, ips ...string) *site {
	s := &site{TB: t, State: State{
		Name: "lan", SpareAddresses: 1, AwaitsSurveys: true, Now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
		Subnet:          &v2beta1.SpiderSubnet{Name: "lan", Spec: v2beta1.SubnetSpec{Subnet: "10.6.0.0/16", IPs: ips}},
		NamespaceLabels: func(name string) (map[string]string, bool) { return map[string]string{"team": name}, true },
	}}
	s.FindWorkload = func(id application.ID) (*subnetdemand.Workload, bool) {
		if i := slices.IndexFunc(s.Workloads, func(w *subnetdemand.Workload) bool { return w.Name == id.Name && w.ID() == id }); i >= 0 {
			return s.Workloads[i], true
		}
		return nil, true
	}
	s.MembersOf = func(id application.ID) []*subnetdemand.Workload {
		return slices.DeleteFunc(slices.Clone(s.Workloads), func(w *subnetdemand.Workload) bool { return w.Parent != id })
	}
	return s
}

// deploy creates a Deployment in namespace shop, a second after the last one.
func (s *site) deploy(name string, replicas int64) *subnetdemand.Workload {
	s.Now = s.Now.Add(time.Second)
	w := &subnetdemand.Workload{
		APIVersion: "apps/v1", Kind: "Deployment",
		Namespace: "shop", Name: name, UID: types.UID(fmt.Sprint("uid-", s.Now.Unix()%100000)), CreationTimestamp: metav1.NewTime(s.Now),
		Replicas: replicas,
		Request:  application.Request{Uses: []application.Use{{Subnet: "lan", Interface: "eth0", IPVersion: s.Subnet.Spec.AsPool().Family()}}, Reclaim: true},
	}
	s.Workloads = append(s.Workloads, w)
	return w
}

// delete deletes a workload under the eyes of the controller. lose deletes it unseen.
func (s *site) delete(w *subnetdemand.Workload) { w.DeletionTimestamp = &metav1.Time{Time: s.Now} }

func (s *site) lose(w *subnetdemand.Workload) {
	s.Workloads = slices.DeleteFunc(s.Workloads, func(other *subnetdemand.Workload) bool { return other == w })
}

func (s *site) writePool(name string, ips ...string) {
	s.Pools = append(s.Pools, &v2beta1.SpiderIPPool{Name: name, Spec: v2beta1.IPPoolSpec{Subnet: s.Subnet.Spec.Subnet, IPs: ips}})
}

// block adds a block with the address, and returns it for a lease or a pin.
func (s *site) block(addr netip.Addr) *lease.Block {
	b, err := lease.NewBlock(lease.BlockOf(addr))
	if err != nil {
		s.Fatal(err)
	}
	object := &ipblock.Object{Block: b}
	s.records.Blocks = append(s.records.Blocks, object)
	return &object.Block
}

// assign gives a pod on the node "worker" an address from the application's pool, and returns its endpoint.
func (s *site) assign(app, address string) *holder.Endpoint {
	addr := netip.MustParseAddr(address)
	s.block(addr).Leases = []lease.Lease{{Node: lease.Node{UID: "worker"}, Addrs: 1 << lease.Offset(addr)}}
	pod := lease.Holder{Kind: lease.HolderPod, Namespace: "shop", Name: app + "-" + address}
	e := &holder.Endpoint{Record: lease.Endpoint{Namespace: pod.Namespace, Pod: pod.Name}, Evidence: []holder.Evidence{{Addr: addr, Holder: pod, Pool: s.poolOf(app).Name}}}
	s.records.Endpoints = append(s.records.Endpoints, e)
	return e
}

// after settles, and lets time pass.
func (s *site) after(d time.Duration) {
	s.Helper()
	s.settle()
	s.Now = s.Now.Add(d)
}

func (s *site) releaseAll() { s.records.Blocks, s.records.Endpoints = nil, nil }

func (s *site) poolOf(app string) *v2beta1.SpiderIPPool {
	s.Helper()
	i := slices.IndexFunc(s.Pools, func(p *v2beta1.SpiderIPPool) bool { return p.Labels[application.LabelName] == app })
	if i < 0 {
		s.Fatalf("%s has no pool", app)
	}
	return s.Pools[i]
}

// settle writes plans until one has no changes.
func (s *site) settle() {
	s.Helper()
	s.Usage = s.records.Usage()
	for range 10 {
		if s.last = Make(&s.State); len(s.last.Changes) == 0 {
			return
		}
		for _, c := range s.last.Changes {
			i := slices.Index(s.Pools, c.Was)
			switch {
			case c.Was == nil:
				c.Is.CreationTimestamp = metav1.NewTime(s.Now)
				c.Is.Status.Conditions = []metav1.Condition{{Type: v2beta1.ConditionSurveyed, Status: metav1.ConditionTrue}}
				s.Pools = append(s.Pools, c.Is)
			case c.Is == nil:
				s.Pools = slices.Delete(s.Pools, i, i+1)
			default:
				s.Pools[i] = c.Is
			}
		}
	}
	s.Fatalf("the plans do not end: %+v", s.last.Changes)
}

// want settles, and compares the automatic pools and the problems, as in "web=1-3,7 api=4 api:SubnetTooSmall". The
// numbers are the ends of addresses in 10.6.0.0/24.
func (s *site) want(want string) {
	s.Helper()
	s.settle()
	var got []string
	for _, pool := range s.Pools {
		if application.IsAutomatic(pool) {
			got = append(got, pool.Labels[application.LabelName]+"="+strings.ReplaceAll(strings.Join(pool.Spec.IPs, ","), "10.6.0.", ""))
		}
	}
	for _, p := range s.last.Problems {
		got = append(got, p.Workload.Name+":"+p.Reason)
	}
	if text := strings.Join(got, " "); text != want {
		s.Fatalf("the subnet has %q, want %q", text, want)
	}
}
