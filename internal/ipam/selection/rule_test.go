package selection_test

import (
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/ipamkeys"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// inputOnRack returns net1 of a pod on a node with the number 1, in a network that names the pool.
func inputOnRack(annotations map[string]string, pool *v2beta1.SpiderIPPool) *selection.Input {
	return &selection.Input{
		Pod:       &corev1.Pod{Namespace: "shop", Name: "db-0", Annotations: annotations},
		Node:      &corev1.Node{Name: "here", Labels: map[string]string{v2beta1.LabelNodeNumber: "1"}},
		Namespace: &metav1.PartialObjectMetadata{}, Interface: "net1", Pools: forecast.PoolsByName{pool.Name: pool}, DefaultIPv4: []string{pool.Name},
	}
}

func TestEachRuleAppliesToItsStandings(t *testing.T) {
	const fresh, kept, moved, requested, reported = selection.New, selection.Kept, selection.Moved, selection.Requested, selection.Reported
	addr := netip.MustParseAddr("10.1.0.2")
	for name, c := range map[string]struct {
		pool    string
		change  func(*selection.Input)
		refuses selection.Standing
	}{
		"no rule":           {pool: `{}`},
		"disabled":          {pool: `spec: {disable: true}`, refuses: fresh},
		"another node":      {pool: `spec: {nodeName: [far]}`, refuses: fresh | moved},
		"another part":      {pool: `spec: {perNode: {prefixLength: 28}}`, refuses: fresh | moved | kept},
		"another network":   {pool: `spec: {multusName: [wan]}`, refuses: fresh | moved},
		"another namespace": {pool: `spec: {namespaceName: [bank]}`, refuses: fresh | requested | reported},
		"other pods":        {pool: `spec: {podAffinity: {matchLabels: {app: web}}}`, refuses: fresh},
		"another application": {refuses: fresh | requested,
			pool: `metadata: {labels: {ipam.spidernet.io/owner-application-name: web, ipam.spidernet.io/owner-application-namespace: shop}}`},
		"reserved": {pool: `{}`, refuses: fresh | requested,
			change: func(in *selection.Input) { in.Reservation = func(netip.Addr) (string, bool) { return "routers", true } }},
		"outside the network's range": {pool: `{}`, refuses: fresh | moved | kept,
			change: func(in *selection.Input) { in.Config.Ranges = ipamkeys.Ranges{{First: addr.Next()}} }},
		"renumbered": {pool: `{}`, refuses: fresh | moved | kept,
			change: func(in *selection.Input) { in.Renumbering.Refused = []netip.Addr{addr} }},
	} {
		pool := &v2beta1.SpiderIPPool{Spec: v2beta1.IPPoolSpec{Subnet: "10.1.0.0/24", IPs: v2beta1.Ranges{"10.1.0.1-10.1.0.99"}}}
		if err := yaml.UnmarshalStrict([]byte(c.pool), pool); err != nil {
			t.Fatal(err)
		}
		in := inputOnRack(nil, pool)
		if c.change != nil {
			c.change(in)
		}
		for s := fresh; s <= reported; s <<= 1 {
			if refusal := selection.MayHave(in, s, pool, addr); (refusal != "") != (c.refuses&s != 0) {
				t.Errorf("%s, standing %05b: the refusal is %q, want one for %05b", name, s, refusal, c.refuses)
			}
		}
	}
}

func TestNarrowLeavesExactlyTheAddressesThatMayHaveAllows(t *testing.T) {
	addr := netip.MustParseAddr
	pool := &v2beta1.SpiderIPPool{Spec: v2beta1.IPPoolSpec{Subnet: "10.1.0.0/24", IPs: v2beta1.Ranges{"10.1.0.1-10.1.0.99"}}}
	all, err := pool.Spec.Addresses()
	if err != nil {
		t.Fatal(err)
	}
	someRanges := ipamkeys.Ranges{{First: addr("10.1.0.10"), Last: addr("10.1.0.50"), Exclude: []netip.Prefix{netip.MustParsePrefix("10.1.0.16/30")}}}
	for _, ranges := range []ipamkeys.Ranges{nil, someRanges} {
		for _, refused := range [][]netip.Addr{nil, {addr("10.1.0.2"), addr("10.1.0.30")}} {
			in := inputOnRack(nil, pool)
			in.Config.Ranges, in.Renumbering.Refused = ranges, refused
			left := selection.Narrow(in, pool, all)
			for a := addr("10.1.0.1"); all.Contains(a); a = a.Next() {
				if refusal := selection.MayHave(in, selection.New, pool, a); left.Contains(a) != (refusal == "") {
					t.Errorf("with ranges %v and without %v, %s is left: %t, but its refusal is %q", ranges, refused, a, left.Contains(a), refusal)
				}
			}
		}
	}
}

func TestOnlyTheRefusalOfANewAddressAdvisesToChangeTheNetworksRange(t *testing.T) {
	addr := netip.MustParseAddr("10.1.0.2")
	pool := &v2beta1.SpiderIPPool{Spec: v2beta1.IPPoolSpec{Subnet: "10.1.0.0/24", IPs: v2beta1.Ranges{"10.1.0.1-10.1.0.99"}}}
	in := inputOnRack(nil, pool)
	in.Config.Ranges = ipamkeys.Ranges{{First: addr.Next()}}
	for s, advises := range map[selection.Standing]bool{selection.New: true, selection.Kept: false, selection.Moved: false} {
		refusal := selection.MayHave(in, s, pool, addr)
		if !strings.Contains(refusal, "does not have 10.1.0.2") || strings.Contains(refusal, "change the range") != advises {
			t.Errorf("standing %05b: %s", s, refusal)
		}
	}
}
