package subnetview

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

const webPool = "auto4-web-eth0-12345"

func webKey() application.PoolKey {
	return application.PoolKey{
		Application: application.NewID("apps/v1", "Deployment", "shop", "web"), Subnet: "lan", Interface: "eth0", IPVersion: 4,
	}
}

func (c *Cluster) web() *subnetdemand.Workload { return c.Workloads[webKey().Application] }

func subnetWith(name, network string, ips ...string) *v2beta1.SpiderSubnet {
	return &v2beta1.SpiderSubnet{Name: name, Spec: v2beta1.SubnetSpec{Subnet: network, IPs: ips}}
}

func poolWith(name, network string, ips ...string) *v2beta1.SpiderIPPool {
	return &v2beta1.SpiderIPPool{Name: name, Spec: v2beta1.IPPoolSpec{Subnet: network, IPs: ips}}
}

// newCluster has a subnet of ten addresses, and a Deployment of two replicas that has no pool yet.
func newCluster() *Cluster {
	key := webKey()
	web := &subnetdemand.Workload{
		APIVersion: "apps/v1", Kind: "Deployment", Namespace: "shop", Name: "web", UID: "12345",
		Replicas: 2, Request: application.Request{Uses: []application.Use{key.Use}, Reclaim: true},
	}
	return &Cluster{
		Settings: application.Settings{EnableSubnets: true, EnableAutomaticPools: true, SpareAddresses: 1}, Now: time.Unix(1e9, 0),
		Subnets: map[string]*v2beta1.SpiderSubnet{"lan": subnetWith("lan", "10.6.0.0/16", "10.6.0.10-10.6.0.19")}, Pools: map[string]*v2beta1.SpiderIPPool{},
		Workloads: map[application.ID]*subnetdemand.Workload{key.Application: web}, Listed: map[Listing]bool{{Kind: key.Application.GroupKind()}: true},
	}
}

// settle gives the applications their pools, and lets the test change the objects afterwards.
func (c *Cluster) settle() {
	c.ApplyPlans()
	c.plans, c.usage = nil, nil
}

func (c *Cluster) pin(text string) {
	addr := netip.MustParseAddr(text)
	block, _ := lease.NewBlock(lease.BlockOf(addr))
	block.Hold(addr, lease.Identity{Namespace: "shop", Pod: "db-0", Interface: "eth0"})
	c.Records.Blocks = append(c.Records.Blocks, &ipblock.Object{Block: block})
}

func hasOnlyIfWanted(text, want string) bool {
	return strings.Contains(text, want) && (text == "") == (want == "")
}

func TestShortageOfAPoolHasItsReason(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*Cluster)
		want   string
	}{
		"in order":             {(*Cluster).settle, ""},
		"not written yet":      {func(*Cluster) {}, "the controller has yet to create pool " + webPool + " with 10.6.0.10-10.6.0.12: if that lasts"},
		"not grown yet":        {func(c *Cluster) { c.settle(); c.web().Replicas++ }, "has yet to add 10.6.0.13 to pool " + webPool},
		"no controller":        {func(c *Cluster) { c.NoController = true }, "no controller is running"},
		"no such subnet":       {func(c *Cluster) { clear(c.Subnets); clear(c.Listed); clear(c.Workloads) }, "SpiderSubnet lan does not exist"},
		"closed":               {func(c *Cluster) { c.Subnets["lan"].Spec.NamespaceName = []string{"other"} }, "is closed to namespace shop"},
		"limit":                {func(c *Cluster) { c.Subnets["lan"].Spec.MaxIPsPerApplication = new(int64(2)); c.settle() }, "spec.maxIPsPerApplication is 2"},
		"too small":            {func(c *Cluster) { c.web().Replicas = 20; c.settle() }, "gets 10 of 21 addresses"},
		"invalid template":     {func(c *Cluster) { c.web().Err = &application.AnnotationError{Key: "key", Reason: "why"} }, "invalid annotation key: why"},
		"another template":     {func(c *Cluster) { c.web().Request = application.Request{} }, "only the template counts"},
		"workload is gone":     {func(c *Cluster) { clear(c.Workloads) }, "Deployment shop/web is gone"},
		"workloads are hidden": {func(c *Cluster) { clear(c.Workloads); clear(c.Listed) }, ""},
	} {
		c := newCluster()
		test.change(c)
		if got := c.ExplainShortage(webKey()); !hasOnlyIfWanted(got, test.want) {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
	key := webKey()
	key.Application.Group = "example.com"
	if got := newCluster().ExplainShortage(key); !strings.Contains(got, "the kind Deployment.example.com gets no automatic pools: add it to") {
		t.Errorf("an operator's kind: %q", got)
	}
}

func TestPoolWithoutItsApplicationSaysWhyItStays(t *testing.T) {
	gone := func(c *Cluster) { clear(c.Workloads); c.Now = c.Now.Add(time.Hour) }
	for name, test := range map[string]struct {
		change  func(*Cluster)
		want    string
		isFault bool
	}{
		"served":               {func(*Cluster) {}, "", false},
		"workloads are hidden": {func(c *Cluster) { gone(c); clear(c.Listed) }, "", false},
		"kept":                 {func(c *Cluster) { gone(c); c.Pools[webPool].Labels[application.LabelReclaim] = "false" }, "ippool-reclaim=false keeps", false},
		"exported":             {func(c *Cluster) { gone(c); delete(c.Pools[webPool].Labels, application.LabelUID) }, "awaits its application", false},
		"not deleted yet":      {gone, "has yet to delete the pool", true},
		"restored":             {func(c *Cluster) { clear(c.Workloads) }, "waits until 2001-09-09T01:56:40Z for a restore", true},
		"in use":               {func(c *Cluster) { gone(c); c.pin("10.6.0.11") }, "stays while addresses are in use or retained", true},
		"subnet is gone":       {func(c *Cluster) { clear(c.Subnets) }, "SpiderSubnet lan is gone", true},
		"switched off":         {func(c *Cluster) { c.Settings.EnableAutomaticPools = false }, "switched off", true},
		"kind is not listed": {
			func(c *Cluster) { c.Pools[webPool].Labels["ipam.spidernet.io/owner-application-gv"] = "example.com_v1" }, "is not in the Helm value", true,
		},
	} {
		c := newCluster()
		c.settle()
		test.change(c)
		if got, isFault := c.ExplainOrphan(c.Pools[webPool]); !hasOnlyIfWanted(got, test.want) || isFault != test.isFault {
			t.Errorf("%s: %q, fault %t, want %q, fault %t", name, got, isFault, test.want, test.isFault)
		}
	}
}

func TestFreeAddressesAreThoseThatThePlanWouldGive(t *testing.T) {
	c := newCluster()
	c.Subnets["lan"].Status.ControlledIPPools = new(`{"false":{"ips":["10.6.0.19"]}}`)
	c.Pools["by-hand"] = poolWith("by-hand", "10.6.0.0/16", "10.6.0.10-10.6.0.11")
	c.Pools["elsewhere"] = poolWith("elsewhere", "10.7.0.0/16", "10.7.0.1")
	c.Records.Reserved = []*v2beta1.SpiderReservedIP{{Spec: v2beta1.ReservedIPSpec{IPs: v2beta1.Ranges{"10.6.0.13"}}}}
	c.Records.Nodes = []*corev1.Node{{Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Address: "10.6.0.15"}, {Address: "worker"}}}}}
	c.pin("10.6.0.17")
	c.web().Replicas = 100
	d := c.Divide("lan")
	if got := FormatSet(d.Free); got != "10.6.0.12,10.6.0.14,10.6.0.16,10.6.0.18-10.6.0.19" || len(d.Pools) != 1 {
		t.Errorf("%s are free, beside %d pools", got, len(d.Pools))
	}
	if given := c.ApplyPlans()[0].Added; !slices.Equal(given, d.Free) {
		t.Errorf("the plan gives %v, and %v are free", given, d.Free)
	}
}

func TestAddressesThatOnePoolLosesArePredictedForAnother(t *testing.T) {
	c := newCluster()
	c.web().Replicas = 9
	c.settle()
	other := *c.web()
	other.Name, other.Replicas, c.web().Replicas = "other", 4, 4
	c.Workloads[other.ID()] = &other
	c.settle()
	if shortages := c.ShortagesIn("lan"); len(shortages) > 0 || len(c.Pools) != 2 {
		t.Errorf("%d pools, and the shortages %v", len(c.Pools), shortages)
	}
}

func TestOverlappingSubnetsAndPoolsOutsideTheirSubnetConflict(t *testing.T) {
	c := newCluster()
	c.Subnets["part"], c.Subnets["wrong"] = subnetWith("part", "10.6.1.0/24"), subnetWith("wrong", "10.8.0.0/16", "10.9.0.1")
	c.Subnets["apart"] = subnetWith("apart", "10.7.0.0/16", "10.7.0.1-10.7.0.5")
	c.Pools["inside"], c.Pools["beyond"] = poolWith("inside", "10.7.0.0/16", "10.7.0.1"), poolWith("beyond", "10.7.0.0/16", "10.7.0.5-10.7.0.7")
	got := slices.Sorted(maps.Values(c.Conflicts()))
	want := []string{"SpiderSubnet part (10.6.1.0/24) overlaps SpiderSubnet lan", "SpiderSubnet wrong gives no addresses", "pool beyond has 10.7.0.6-10.7.0.7, which SpiderSubnet apart lacks"}
	if !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("got %q, want %q", got, want)
	}
}
