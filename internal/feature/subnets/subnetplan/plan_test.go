package subnetplan

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

func fixed(n int64) application.Size { return application.Size{Stated: true, Fixed: true, Number: n} }

func TestPoolGrowsAndShrinksWithItsReplicasAndKeepsWhatIsInUse(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	web := s.deploy("web", 2)
	s.want("web=1-3")
	web.Replicas = 5
	s.want("web=1-6")
	s.assign("web", "10.6.0.5")
	s.assign("web", "10.6.0.6")
	s.block(netip.MustParseAddr("10.6.0.3")).Pins = []lease.Pin{{Addr: netip.MustParseAddr("10.6.0.3"), Identity: lease.Identity{Namespace: "shop", Pod: "web-0"}}}
	web.Replicas = 0
	s.after(SurplusLifetime)
	s.want("web=3,5-6")
	s.releaseAll()
	s.after(SurplusLifetime)
	s.want("web=3")
}

func TestPoolGetsNoAddressThatHasAnotherUse(t *testing.T) {
	s := newSite(t, "10.6.0.0-10.6.0.9")
	s.Subnet.Spec.Gateway, s.Subnet.Spec.ExcludeIPs = "10.6.0.1", v2beta1.Ranges{"10.6.0.2"}
	s.writePool("written", "10.6.0.3")
	s.records.Reserved = []*v2beta1.SpiderReservedIP{{Spec: v2beta1.ReservedIPSpec{IPs: v2beta1.Ranges{"10.6.0.4"}}}}
	s.records.Nodes = []*corev1.Node{{Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Address: "10.6.0.5"}}}}}
	s.block(netip.MustParseAddr("10.6.0.6")).Leases = []lease.Lease{{Addrs: 1 << 6}}
	s.Pools[0].Spec.Routes = []v2beta1.Route{{Dst: "10.7.0.0/16", Gw: "10.6.0.7"}}
	s.deploy("web", 5)
	s.want("web=8-9 web:SubnetTooSmall")
	if message := s.last.Problems[0].Message; s.last.Missing != 4 || !strings.Contains(message, "2 of 6 addresses from SpiderSubnet lan") {
		t.Errorf("%d addresses are missing, and the workload is told: %s", s.last.Missing, message)
	}
}

func TestPoolStaysInOneRangeWhereItCan(t *testing.T) {
	s := newSite(t, "10.6.0.1", "10.6.0.5-10.6.0.9")
	web := s.deploy("web", 1)
	s.want("web=5-6")
	web.Replicas = 2
	s.want("web=5-7")
	web.Replicas = 5
	s.want("web=1,5-9")
}

func TestOlderApplicationIsServedFirstAndTakesNothingFromAnother(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.5")
	web, api := s.deploy("web", 2), s.deploy("api", 2)
	s.deploy("late", 1)
	s.want("web=1-3 api=4-5 api:SubnetTooSmall late:SubnetTooSmall")
	web.Replicas = 4
	s.want("web=1-3 api=4-5 web:SubnetTooSmall api:SubnetTooSmall late:SubnetTooSmall")
	s.delete(api)
	s.want("web=1-5 late:SubnetTooSmall")
}

func TestAddressesThatNoPodCanGetAreMadeUpFor(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 3)
	s.want("web=1-4")
	s.records.Reserved = []*v2beta1.SpiderReservedIP{{Spec: v2beta1.ReservedIPSpec{IPs: v2beta1.Ranges{"10.6.0.1"}}}}
	s.want("web=2-5")
	s.assign("web", "10.6.0.2").Annotations = map[string]string{identity.RetainedSinceAnnotation: "2026-01-01T00:00:00Z"}
	s.want("web=2-6")
	host := netip.MustParseAddr("10.6.0.3")
	s.block(host).Pins = []lease.Pin{{Addr: host, Identity: lease.Holder{Kind: lease.HolderExternalHost}.Identity()}}
	s.want("web=2-7")
	s.assign("web", "10.6.0.4")
	s.records.Nodes = []*corev1.Node{{UID: "worker", Status: corev1.NodeStatus{
		Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}},
	}}}
	s.want("web=2-8")
}

func TestLimitsHoldForApplicationsAndNamespaces(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.50")
	s.Subnet.Spec.MaxIPsPerApplication, s.Subnet.Spec.MaxIPsPerNamespace = new(int64(4)), new(int64(6))
	web := s.deploy("web", math.MaxInt32)
	s.want("web=1-4 web:SubnetLimitReached")
	s.deploy("api", 3)
	s.deploy("other", 1).Namespace = "office"
	s.want("web=1-4 api=5-6 other=7-8 web:SubnetLimitReached api:SubnetLimitReached")
	web.Request.Reclaim = false
	s.settle()
	web.Request.Uses[0].Interface = "net1" // The pool that is kept for eth0 still counts.
	s.want("web=1-4 api=5-6 other=7-8 web:SubnetLimitReached api:SubnetLimitReached")
	web.Request.Uses[0].Interface, s.Subnet.Spec.MaxIPsPerApplication = "eth0", new(int64(1))
	s.want("web=1 api=5 other=7 web:SubnetLimitReached api:SubnetLimitReached other:SubnetLimitReached")
	if s.last.Missing != 0 {
		t.Errorf("the subnet lacks %d addresses, although only its limits are reached", s.last.Missing)
	}
}

func TestClosedSubnetGivesNothingAndTakesBackWhatIsUnused(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 2).Request.Reclaim = false
	s.want("web=1-3")
	s.assign("web", "10.6.0.2")
	s.Subnet.Spec.NamespaceAffinity = &metav1.LabelSelector{MatchLabels: map[string]string{"team": "office"}}
	s.deploy("api", 1)
	s.want("web=2 web:SubnetClosed api:SubnetClosed")
	if !s.poolOf("web").Spec.Disable {
		t.Error("the pool still gives addresses")
	}
	s.Subnet.Spec.NamespaceName = []string{"shop"}
	if s.want("web=2-4 api=5-6"); s.poolOf("web").Spec.Disable {
		t.Error("the pool stays disabled")
	}
	s.releaseAll()
	s.Subnet.Spec.NamespaceName = []string{"office"}
	s.want("web:SubnetClosed api:SubnetClosed")
}

func TestFixedSizeThatCannotServeItsPodsIsReported(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	web := s.deploy("web", 3)
	web.Request.Size = fixed(2)
	s.want("web=1-2 web:PoolTooSmall")
	web.Request.Size = fixed(3)
	s.want("web=1-3")
	web.Surge = 1
	s.want("web=1-3 web:PoolTooSmall")
}

func TestPoolGoesAfterItsApplicationAndItsLastAddress(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	web := s.deploy("web", 2)
	s.settle()
	s.assign("web", "10.6.0.2")
	s.delete(web)
	s.want("web=1-3")
	s.releaseAll()
	s.want("")
}

func TestKeptPoolServesOnlyTheSameKindAndName(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	first := s.deploy("web", 1)
	s.settle()
	first.Request.Reclaim = false // The workload is changed and deleted between two plans.
	s.delete(first)
	s.want("web=1-2")
	s.lose(first)
	s.Now = s.Now.Add(time.Hour)
	s.deploy("web", 1).Kind = "StatefulSet"
	s.want("web=1-2 web=3-4")
	name, second := s.poolOf("web").Name, s.deploy("web", 1)
	s.want("web=1-2 web=3-4")
	if pool := s.poolOf("web"); pool.Name != name || pool.Labels[application.LabelUID] != string(second.UID) {
		t.Errorf("the kept pool is %s with the labels %v", pool.Name, pool.Labels)
	}
	s.delete(second)
	s.want("web=3-4")
}

func TestPoolOfTheFormerSubnetStaysUntilTheUpdateIsOver(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	web := s.deploy("web", 1)
	s.settle()
	web.Request.Uses[0].Subnet, web.Unobserved = "other", true
	s.want("web=1-2")
	web.Unobserved, web.Updating = false, true
	s.want("web=1-2")
	web.Updating, web.Request, web.Err = false, application.Request{}, errors.New("a typo")
	s.want("web=1-2")
	web.Err = nil
	s.want("")
}

func TestRestoredPoolWaitsForItsApplication(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	web, exported := s.deploy("web", 1), s.deploy("exported", 1)
	s.settle()
	delete(s.poolOf("exported").Labels, application.LabelUID)
	s.lose(web)
	s.lose(exported)
	s.want("web=1-2 exported=3-4")
	if s.last.RecheckAt != s.Now.Add(RestoreGrace) {
		t.Errorf("the plan is checked again at %s", s.last.RecheckAt)
	}
	s.Now = s.last.RecheckAt
	s.want("exported=3-4")
}

func TestPoolOfAnotherIPAMLosesNothingBeforeItsSurvey(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	web, gone := s.deploy("web", 3), s.deploy("gone", 1)
	s.settle()
	surveyed := s.poolOf("web").Status
	s.poolOf("web").Status, s.poolOf("gone").Status = v2beta1.IPPoolStatus{}, v2beta1.IPPoolStatus{}
	web.Replicas, web.Request.Size = 1, fixed(2)
	s.delete(gone)
	s.want("web=1-4 gone=5-6")
	s.poolOf("web").Status, s.poolOf("gone").Status = surveyed, surveyed
	s.want("web=1-2")
}

func TestPoolOfAnUnknownKindIsLeftAlone(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	web := s.deploy("web", 1)
	s.settle()
	s.lose(web)
	s.Now, s.FindWorkload = s.Now.Add(time.Hour), func(application.ID) (*subnetdemand.Workload, bool) { return nil, false }
	s.want("web=1-2")
}

func TestDeletedSubnetTakesOnlyPoolsThatNothingNeeds(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 1)
	kept, used := s.deploy("kept", 1), s.deploy("used", 1)
	kept.Request.Reclaim = false
	s.writePool("written", "10.6.0.20")
	s.settle()
	s.assign("used", "10.6.0.5")
	s.delete(kept)
	s.delete(used)
	s.want("web=1-2 kept=3-4 used=5-6")
	s.Subnet, s.DeletedAt = nil, s.Now
	if s.want("web=1-2 used=5-6 web:SubnetUnusable"); len(s.Pools) != 3 {
		t.Error("the pool that a person wrote is gone")
	}
}

func TestPoolThatIsBeingDeletedGetsASuccessor(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 1)
	s.settle()
	s.assign("web", "10.6.0.1")
	s.poolOf("web").DeletionTimestamp = &metav1.Time{Time: s.Now}
	if s.want("web=1 web=3-4"); s.Pools[0].Name == s.Pools[1].Name {
		t.Error("both pools have the same name")
	}
}

func TestPoolThatIsBeingDeletedLeavesItsUnusedAddressesToItsSuccessor(t *testing.T) {
	for name, limit := range map[string]func(*v2beta1.SubnetSpec){
		"small subnet":      func(s *v2beta1.SubnetSpec) { s.IPs = []string{"10.6.0.1-10.6.0.4"} },
		"application limit": func(s *v2beta1.SubnetSpec) { s.MaxIPsPerApplication = new(int64(4)) },
		"namespace limit":   func(s *v2beta1.SubnetSpec) { s.MaxIPsPerNamespace = new(int64(4)) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "10.6.0.1-10.6.0.20")
			limit(&s.Subnet.Spec)
			s.deploy("web", 3)
			s.want("web=1-4")
			s.assign("web", "10.6.0.1")
			s.poolOf("web").DeletionTimestamp = &metav1.Time{Time: s.Now}
			if s.settle(); len(s.Pools) != 2 {
				t.Fatal("the application gets no new pool")
			}
			if addrs, err := s.Pools[1].Spec.Addresses(); err != nil || SetOf(addrs).Count() != 3 {
				t.Errorf("the new pool has %q, want 3 addresses: %v", s.Pools[1].Spec.IPs, err)
			}
		})
	}
}

func TestPoolThatIsBeingDeletedKeepsItsRangeWithoutASuccessor(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	web := s.deploy("web", 3)
	s.settle()
	s.assign("web", "10.6.0.1")
	s.delete(web)
	s.poolOf("web").DeletionTimestamp = &metav1.Time{Time: s.Now}
	s.want("web=1-4")
}

func TestPoolFollowsTheGatewayOfItsSubnetUntilItHasItsOwn(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.Subnet.Spec.Gateway, s.Subnet.Spec.Routes = "10.6.1.1", []v2beta1.Route{{Dst: "10.7.0.0/16"}}
	s.deploy("web", 1)
	s.deploy("api", 1)
	kept := s.deploy("kept", 1)
	kept.Request.Reclaim = false
	s.settle()
	s.delete(kept)
	s.poolOf("api").Spec.Gateway = "10.6.1.9"
	s.Subnet.Spec.Gateway, s.Subnet.Spec.Subnet = "10.6.1.2", "10.6.0.0/15"
	s.settle()
	for app, gateway := range map[string]string{"web": "10.6.1.2", "api": "10.6.1.9", "kept": "10.6.1.2"} {
		if spec := s.poolOf(app).Spec; spec.Gateway != gateway || spec.Subnet != "10.6.0.0/15" || len(spec.Routes) != 1 {
			t.Errorf("the pool of %s is %+v, want the gateway %s", app, spec, gateway)
		}
	}
}

func TestPoolReplacesAnAddressThatBecomesAGateway(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 1)
	s.want("web=1-2")
	s.writePool("later", "10.6.0.20")
	s.Pools[len(s.Pools)-1].Spec.Gateway = "10.6.0.1"
	s.want("web=2-3")
}

func TestPoolIsMarkedAsRoutedLikeItsSubnet(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 1)
	for _, mark := range [][2]string{{"", ""}, {"true", "true"}, {"", "true"}, {"false", "false"}} {
		if s.Subnet.Annotations = nil; mark[0] != "" {
			s.Subnet.Annotations = map[string]string{v1alpha1.RoutedAnnotation: mark[0]}
		}
		if s.settle(); s.poolOf("web").Annotations[v1alpha1.RoutedAnnotation] != mark[1] {
			t.Errorf("the subnet says %q, and its pool %v", mark[0], s.poolOf("web").Annotations)
		}
	}
}

func TestAddressInTwoPoolsStaysWithItsPodOrInTheOlderPool(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 2)
	s.settle()
	s.deploy("api", 2)
	s.settle()
	s.poolOf("api").Spec.IPs = v2beta1.Ranges{"10.6.0.1-10.6.0.3"}
	s.assign("api", "10.6.0.1")
	s.writePool("written", "10.6.0.3")
	s.want("web=2,4-5 api=1,6-7")
}

func TestAddressThatAPodGotWhileItWasDroppedReturns(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 1)
	s.deploy("api", 1)
	s.want("web=1-2 api=3-4")
	s.assign("web", "10.6.0.9")
	s.want("web=1-2,9 api=3-4")
	s.assign("web", "10.6.0.4")
	s.want("web=1-2,9 api=3-5")
}

func TestSubnetOfAnotherIPVersionIsReported(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 1).Request.Uses[0].IPVersion = 6
	s.want("web:SubnetUnusable")
	s.NoIPv6 = true
	s.want("")
}

func TestPoolIsLeftAloneIfItsSubnetReturnsWithAnotherNetwork(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.deploy("web", 1)
	s.settle()
	s.Subnet.Spec = v2beta1.SubnetSpec{Subnet: "10.7.0.0/16", IPs: v2beta1.Ranges{"10.7.0.1-10.7.0.9"}}
	s.want("web=1-2 web:SubnetUnusable")
}

func TestHugePoolOfAHugeSubnetIsOneRange(t *testing.T) {
	s := newSite(t, "fd00::ffff:ffff:ffff:fff0-fd00:0:0:ffff::")
	s.Subnet.Spec.Subnet = "fd00::/48"
	s.deploy("web", 1).Request.Size = fixed(1<<31 - 1)
	s.want("web=fd00::ffff:ffff:ffff:fff0-fd00::1:0:0:7fff:ffee")
}

func TestPoolHasNoMoreRangesThanItsSchemaAllows(t *testing.T) {
	var ips []string
	for i := range maxRanges + 10 {
		ips = append(ips, fmt.Sprintf("10.6.%d.%d", 1+i/128, i%128*2))
	}
	s := newSite(t, ips...)
	s.deploy("web", 5000)
	if s.settle(); len(s.poolOf("web").Spec.IPs) != maxRanges {
		t.Errorf("the pool has %d ranges", len(s.poolOf("web").Spec.IPs))
	}
}

// Allocations stand for work here, because they are the same on any machine.
func TestPlanCostsTheSameForEachApplicationHoweverManyThereAre(t *testing.T) {
	var costs []float64
	for _, n := range []int{20, 400} {
		s := newSite(t, "10.6.0.1-10.6.200.1")
		for i := range n {
			s.deploy(fmt.Sprint("app-", i), 3)
		}
		s.settle()
		for _, w := range s.Workloads {
			s.assign(w.Name, strings.Split(s.poolOf(w.Name).Spec.IPs[0], "-")[0])
		}
		s.settle()
		costs = append(costs, testing.AllocsPerRun(1, func() { Make(&s.State) })/float64(n))
	}
	if costs[1] > costs[0]*1.1 {
		t.Errorf("an application costs %.0f allocations among 20, and %.0f among 400", costs[0], costs[1])
	}
}

// A tenant asks for one address, then for none, and then for one on another interface.
func TestLimitOfANamespaceAlsoLimitsItsPools(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.50")
	s.Subnet.Spec.MaxIPsPerNamespace = new(int64(2))
	web := s.deploy("web", 0)
	web.Request.Reclaim, web.Updating = false, true // An update that never ends keeps the pools of earlier templates.
	for round := range 5 {
		web.Request.Uses[0].Interface = fmt.Sprint("net", round)
		for _, size := range []int64{1, 0} {
			web.Request.Size = application.Size{Stated: true, Fixed: true, Number: size}
			s.settle()
		}
	}
	s.want("web= web= web:SubnetLimitReached")
	web.Updating, web.Request.Size.Number = false, 1
	s.want("web=1")
}

func TestNamespaceGetsALimitedNumberOfPoolsFromASubnetWithoutLimits(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.255.1")
	for i := range bounded.AutomaticPools + 1 {
		s.deploy(fmt.Sprint("web-", i), 0)
	}
	s.deploy("other", 0).Namespace = "office"
	plan := Make(&s.State)
	if len(plan.Changes) != bounded.AutomaticPools+1 || len(plan.Problems) != 1 || plan.Problems[0].Workload.Namespace != "shop" {
		t.Errorf("the plan has %d pools and the problems %v", len(plan.Changes), plan.Problems)
	}
}

func TestPoolMakesUpForADeletedNodeAndForThePinsOfOthers(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	s.statefulSet("db", 3)
	s.settle()
	s.pin("db-0", 1)
	s.want("db=1-4")
	s.pin("db-old-0", 2)
	s.want("db=1-5")
	s.assign("db", "10.6.0.3")
	s.records.Nodes = []*corev1.Node{{UID: "worker"}}
	s.want("db=1-5")
	s.records.Nodes[0].UID = "successor"
	s.want("db=1-6")
}

func TestPoolKeepsItsRangeThroughNightsAndShrinksToItsPeak(t *testing.T) {
	s := newSite(t, "10.6.0.1-10.6.0.20")
	web := s.deploy("web", 6)
	s.settle()
	s.deploy("guest", 1)
	for range 7 {
		for _, web.Replicas = range []int64{1, 4} {
			s.want("web=1-7 guest=8-9")
			s.after(12 * time.Hour)
		}
	}
	web.Replicas = 1
	s.want("web=1-5 guest=8-9")
	web.Request.Size = application.Size{Stated: true}
	s.want("web=1 guest=8-9")
}

func TestSurplusYieldsAsFarAsOthersAreShort(t *testing.T) {
	for _, limit := range []*int64{nil, new(int64(9))} {
		s := newSite(t, "10.6.0.1-10.6.0.9")
		s.Subnet.Spec.MaxIPsPerNamespace = limit
		web := s.deploy("web", 6)
		s.settle()
		web.Replicas = 1
		guest := s.deploy("guest", 3)
		s.want("web=1-5 guest=6-9")
		s.delete(guest)
		s.deploy("next", 3)
		s.want("web=1-5 next=6-9")
	}
}
