package agent

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// journaled returns the pod's entries, as in "net1 10.66.0.1 assigned".
func journaled(a *Agent, pod *corev1.Pod) (lines []string) {
	for _, e := range a.lessee.Entries() {
		if e.Owner.PodUID == string(pod.UID) {
			lines = append(lines, fmt.Sprintf("%s %s %s", e.Owner.Interface, e.Addr, e.State))
		}
	}
	return lines
}

func TestInterfacesWaitForTheOneWhosePoolIsExhausted(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "waits-for-one")
	s.pool(t, a, "roomy", v2beta1.IPPoolSpec{Subnet: "10.120.0.0/16", IPs: v2beta1.Ranges{"10.120.0.1-10.120.0.9"}})
	s.pool(t, a, "tight", v2beta1.IPPoolSpec{Subnet: "10.121.0.0/16", IPs: v2beta1.Ranges{"10.121.0.1"}})
	both := map[string]string{selection.PoolListAnnotation: `[{"ipv4":["roomy"]},{"ipv4":["tight"]}]`}
	first := s.podWith(t, "waits-for-one", "first", both)
	if _, err := attempt(t.Context(), a, first, "first", "eth0", "net1"); err != nil {
		t.Fatal(err)
	}
	second := s.podWith(t, "waits-for-one", "second", both)
	var kept string
	for i := range 2 {
		container := fmt.Sprint("second-", i)
		got, err := attemptBriefly(t, a, second, container, "eth0", "net1")
		if err == nil || !strings.Contains(err.Error(), `net1: all IP addresses used out in pools ["tight"]`) || !strings.Contains(err.Error(), "spec.ips") {
			t.Errorf("the error is %v", err)
		}
		addr := got["eth0"].Addresses[0].Prefix.Addr().String()
		if i > 0 && addr != kept {
			t.Errorf("eth0 had %s and has %s in the next sandbox", kept, addr)
		}
		kept = addr
		if lines := journaled(a, second); len(lines) != 1 || lines[0] != "eth0 "+kept+" assigned" {
			t.Errorf("the journal has %q", lines)
		}
		sendDELs(t, a, second, container, "net1", "eth0")
		if lines := journaled(a, second); len(lines) != 1 || lines[0] != "eth0 "+kept+" cooling" {
			t.Errorf("after the DELs the journal has %q", lines)
		}
		for _, e := range a.lessee.Entries() {
			if e.Owner.PodUID == string(second.UID) && e.Since.Add(a.config.CoolDown.Duration) != a.Now().Add(sandboxRetryCoolDown) {
				t.Errorf("it is kept for the next try since %s, now %s, want it for %s", e.Since, a.Now(), sandboxRetryCoolDown)
			}
		}
	}
	// Room appears.
	pool, err := a.Kinds.IPPools().Get(t.Context(), "tight", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	pool.Spec.IPs = v2beta1.Ranges{"10.121.0.1-10.121.0.2"}
	if pool, err = a.Kinds.IPPools().Update(t.Context(), pool, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	s.survey(t, a, pool)
	got, err := attempt(t.Context(), a, second, "second-last", "eth0", "net1")
	if err != nil || got["eth0"].Addresses[0].Prefix.Addr().String() != kept || got["net1"].Addresses[0].Prefix.String() != "10.121.0.2/16" {
		t.Errorf("got %+v, %v, want %s on eth0 as before", got, err, kept)
	}
	sendDELs(t, a, second, "second-last", "net1", "eth0", "eth0")
	sendDELs(t, a, first, "first", "net1", "eth0")
	for _, e := range a.lessee.Entries() {
		if e.State != lessee.Cooling {
			t.Errorf("after all DELs %s is %s", e.Addr, e.State)
		}
	}
}

func TestInterfacesShareNoAddressOfAPool(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "shares-none")
	s.pool(t, a, "one", v2beta1.IPPoolSpec{Subnet: "10.122.0.0/16", IPs: v2beta1.Ranges{"10.122.0.1-10.122.0.3"}})
	pod := s.podWith(t, "shares-none", "shares", map[string]string{selection.PoolAnnotation: `{"ipv4":["one"]}`})
	got, err := attempt(t.Context(), a, pod, "shares", "eth0", "net1", "net2")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[netip.Prefix]string{}
	for ifname, result := range got {
		if other, twice := seen[result.Addresses[0].Prefix]; twice || len(result.Addresses) != 1 {
			t.Errorf("%s has %v, and %q has it, too", ifname, result.Addresses, other)
		}
		seen[result.Addresses[0].Prefix] = ifname
	}
	again, err := attempt(t.Context(), a, pod, "shares", "eth0", "net1", "net2")
	for ifname, result := range again {
		if seen[result.Addresses[0].Prefix] != ifname || err != nil {
			t.Errorf("asked again, %s has %v, %v", ifname, result.Addresses, err)
		}
	}
}

func TestInterfacesHaveEachRouteOnce(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "routes-once")
	s.pool(t, a, "left", v2beta1.IPPoolSpec{
		Subnet: "10.123.0.0/16", IPs: v2beta1.Ranges{"10.123.0.1-10.123.0.9"}, Gateway: "10.123.1.1",
		Routes: []v2beta1.Route{{Dst: "10.70.0.0/16", Gw: "10.123.1.2"}},
	})
	s.pool(t, a, "right", v2beta1.IPPoolSpec{Subnet: "fd00:23::/64", IPs: v2beta1.Ranges{"fd00:23::1-fd00:23::9"}, Gateway: "fd00:23::ff"})
	pod := s.podWith(t, "routes-once", "with-routes", map[string]string{
		selection.PoolListAnnotation:  `[{"ipv4":["left"],"cleangateway":true},{"ipv4":["left"]},{"ipv6":["right"]}]`,
		"k8s.v1.cni.cncf.io/networks": "lan,lan",
		selection.RoutesAnnotation: `[{"dst":"10.70.0.0/16","gw":"10.123.1.2"},{"dst":"10.71.0.0/16","gw":"10.123.1.3"},
			{"dst":"fd07::/64","gw":"fd00:23::2"},{"dst":"10.72.0.0/16","gw":"192.0.2.1"},{"dst":"::/0","gw":"fd00:23::ff"}]`,
	})
	got, err := attempt(t.Context(), a, pod, "with-routes", "eth0", "net1", "net2")
	if err != nil {
		t.Fatal(err)
	}
	for ifname, want := range map[string]string{
		"eth0": "10.70.0.0/16 via 10.123.1.2, 10.71.0.0/16 via 10.123.1.3",
		"net1": "10.70.0.0/16 via 10.123.1.2, 0.0.0.0/0 via 10.123.1.1", // the pool's own, and the default
		"net2": "fd07::/64 via fd00:23::2, ::/0 via fd00:23::ff",
	} {
		var texts []string
		for _, r := range got[ifname].Routes {
			texts = append(texts, fmt.Sprintf("%s via %s", r.Destination, r.Gateway))
		}
		if text := strings.Join(texts, ", "); text != want {
			t.Errorf("%s has the routes %s\nwant %s", ifname, text, want)
		}
	}
	want := "Warning RouteDropped dropped from annotation ipam.spidernet.io/routes: 10.72.0.0/16 via 192.0.2.1: no interface of the pod has an address in the gateway's subnet. Correct gw, or remove the route, and delete the pod"
	if got := recordedEvents(a); !slices.Equal(got, []string{want}) {
		t.Errorf("the events are %q, want %q", got, want)
	}
}

func TestRouteThroughALinkLocalRouterGoesToOneInterface(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "link-local")
	s.pool(t, a, "near", v2beta1.IPPoolSpec{Subnet: "fd00:24::/64", IPs: v2beta1.Ranges{"fd00:24::10-fd00:24::20"}, Gateway: "fe80::1"})
	pod := s.podWith(t, "link-local", "with-routes", map[string]string{
		selection.PoolListAnnotation:  `[{"ipv6":["near"]},{"ipv6":["near"],"cleangateway":true}]`,
		"k8s.v1.cni.cncf.io/networks": "lan",
		selection.RoutesAnnotation:    `[{"dst":"fd07::/64","gw":"fe80::7"},{"dst":"fd08::/64","gw":"fe80::8%net1"},{"dst":"fd09::/64","gw":"fe80::9%net9"}]`,
	})
	got, err := attempt(t.Context(), a, pod, "with-routes", "eth0", "net1")
	if err != nil {
		t.Fatal(err)
	}
	for ifname, want := range map[string]string{"eth0": "fd07::/64 via fe80::7, ::/0 via fe80::1", "net1": "fd08::/64 via fe80::8"} {
		var texts []string
		for _, r := range got[ifname].Routes {
			texts = append(texts, fmt.Sprintf("%s via %s", r.Destination, r.Gateway))
		}
		if text := strings.Join(texts, ", "); text != want {
			t.Errorf("%s has the routes %s\nwant %s", ifname, text, want)
		}
	}
	if got := recordedEvents(a); len(got) != 1 || !strings.Contains(got[0], "routes: fd09::/64 via fe80::9%net9: no interface") {
		t.Errorf("the events are %q", got)
	}
}

func TestInterfaceHasBothFamiliesOrNone(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "both-or-none")
	s.pool(t, a, "many", v2beta1.IPPoolSpec{Subnet: "10.124.0.0/16", IPs: v2beta1.Ranges{"10.124.0.1-10.124.0.9"}})
	s.pool(t, a, "none", v2beta1.IPPoolSpec{Subnet: "fd00:24::/64"})
	pod := s.podWith(t, "both-or-none", "half", map[string]string{selection.PoolAnnotation: `{"ipv4":["many"],"ipv6":["none"]}`})
	if _, err := attempt(t.Context(), a, pod, "half", "eth0"); err == nil || !strings.Contains(err.Error(), `used out in pools ["none"]`) {
		t.Errorf("the error is %v", err)
	}
	if lines := journaled(a, pod); len(lines) > 0 {
		t.Errorf("one family failed, and the journal has %q", lines)
	}
	alone := s.podWith(t, "both-or-none", "alone", map[string]string{selection.PoolAnnotation: `{"ipv4":["many"]}`})
	got, err := attempt(t.Context(), a, alone, "alone", "eth0")
	if err != nil || len(got["eth0"].Addresses) != 1 {
		t.Errorf("asked for IPv4 alone, got %+v, %v", got["eth0"], err)
	}
}

func TestErrorHasTheReasonOfEachRefusedPool(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "reasons")
	s.pool(t, a, "shut", v2beta1.IPPoolSpec{Subnet: "10.125.0.0/16", IPs: v2beta1.Ranges{"10.125.0.1"}, Disable: true})
	s.pool(t, a, "elsewhere", v2beta1.IPPoolSpec{Subnet: "10.126.0.0/16", IPs: v2beta1.Ranges{"10.126.0.1"}, NodeName: []string{"other"}})
	s.pool(t, a, "empty", v2beta1.IPPoolSpec{Subnet: "10.127.0.0/16"})
	for pools, reasons := range map[string][]string{
		`"shut","elsewhere"`:         {"pool shut is disabled (spec.disable)", "pool elsewhere is not for node reasons (spec.nodeName)"},
		`"shut","empty","elsewhere"`: {`all IP addresses used out in pools ["empty"]`, "pool shut is disabled (spec.disable)", "pool elsewhere is not for node reasons (spec.nodeName)", "add addresses to spec.ips"},
	} {
		name := fmt.Sprint("refused-", len(pools))
		pod := s.podWith(t, "reasons", name, map[string]string{selection.PoolAnnotation: `{"ipv4":[` + pools + `]}`})
		ctx, cancel := context.WithTimeout(t.Context(), freeAddressWaitTimeout/2)
		defer cancel()
		_, err := attempt(ctx, a, pod, name, "eth0")
		if ctx.Err() != nil {
			t.Errorf("%s: it waited for an address, and the pools have none that could come free", pools)
		}
		for _, reason := range append(reasons, "annotation ipam.spidernet.io/ippool of the pod") {
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("the error is %v, want %q in it", err, reason)
			}
		}
		if lines := journaled(a, pod); len(lines) > 0 {
			t.Errorf("the journal has %q", lines)
		}
	}
}

func TestInterfaceGetsTheFirstPoolThatHasAddresses(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "first-pool")
	s.pool(t, a, "rich", v2beta1.IPPoolSpec{Subnet: "10.132.0.0/16", IPs: v2beta1.Ranges{"10.132.0.1-10.132.200.0"}})
	s.pool(t, a, "poor", v2beta1.IPPoolSpec{Subnet: "10.133.0.0/16", IPs: v2beta1.Ranges{"10.133.0.1"}})
	s.pool(t, a, "six", v2beta1.IPPoolSpec{Subnet: "fd00:33::/64", IPs: v2beta1.Ranges{"fd00:33::1-fd00:33::9"}})
	for i, test := range []struct{ pools, want string }{
		{`"ipv4":["rich"]`, "rich"}, // and its node leases more of it from now on
		{`"ipv4":["poor","rich"],"ipv6":["six"]`, "poor six"},
		{`"ipv4":["poor","rich"],"ipv6":["six"]`, "rich six"},
		{`"ipv4":["rich","poor"]`, "rich"},
	} {
		name := fmt.Sprint("order-", i)
		pod := s.podWith(t, "first-pool", name, map[string]string{selection.PoolAnnotation: "{" + test.pools + "}"})
		got, err := attempt(t.Context(), a, pod, name, "eth0")
		if err != nil {
			t.Fatal(err)
		}
		var pools []string
		for _, address := range got["eth0"].Addresses {
			pools = append(pools, address.Pool)
		}
		if from := strings.Join(pools, " "); from != test.want {
			t.Errorf("asked for %s, the pod has addresses of %s, want %s", test.pools, from, test.want)
		}
	}
}

// requests returns how many requests ADDs have made, by kind.
func requests(t *testing.T, a *Agent) map[string]float64 {
	t.Helper()
	families, err := a.Metrics.Gather()
	if err != nil {
		t.Fatal(err)
	}
	n := map[string]float64{}
	for _, f := range families {
		if f.GetName() != "holdfast_api_requests_total" {
			continue
		}
		for _, m := range f.Metric {
			var key []string
			for _, l := range m.Label {
				key = append(key, l.GetValue())
			}
			n[strings.Join(key, " ")] += m.GetCounter().GetValue()
		}
	}
	return n
}

func TestFirstAddressOfALargePoolCostsTheSame(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "large-pool")
	cost := map[string]float64{}
	for name, spec := range map[string]v2beta1.IPPoolSpec{
		"small-four": {Subnet: "10.128.0.0/28", IPs: v2beta1.Ranges{"10.128.0.0-10.128.0.15"}},
		"small-six":  {Subnet: "fd00:28::/124", IPs: v2beta1.Ranges{"fd00:28::-fd00:28::f"}},
		"large-four": {Subnet: "11.0.0.0/8", IPs: v2beta1.Ranges{"11.0.0.1-11.255.255.254"}},
		"large-six":  {Subnet: "fd00:29::/64", IPs: v2beta1.Ranges{"fd00:29::-fd00:29::ffff:ffff:ffff:ffff"}},
		"huge-six":   {Subnet: "fd00:30::/48", IPs: v2beta1.Ranges{"fd00:30::-fd00:30:0:ffff:ffff:ffff:ffff:ffff"}},
	} {
		s.pool(t, a, name, spec)
		key := `{"ipv6":["` + name + `"]}`
		if strings.HasSuffix(name, "four") {
			key = `{"ipv4":["` + name + `"]}`
		}
		pod := s.podWith(t, "large-pool", name, map[string]string{selection.PoolAnnotation: key})
		eventually(t, func() bool { _, ok := a.pods.Cached("default", name); return ok }, "the agent sees pod %s", name)
		before := requests(t, a)
		if _, err := attempt(t.Context(), a, pod, name, "eth0"); err != nil {
			t.Fatal(err)
		}
		for kind, n := range requests(t, a) {
			if !strings.Contains(kind, "watch") {
				cost[name] += n - before[kind]
			}
		}
		if cost[name] == 0 || cost[name] > 2 {
			t.Errorf("the first address of pool %s cost %v requests, want a read and a write at most", name, cost[name])
		}
	}
	t.Logf("requests for the first address: %v", cost)
}

func TestReservedAddressIsNotAssigned(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "reserves")
	s.pool(t, a, "partly", v2beta1.IPPoolSpec{Subnet: "10.131.0.0/16", IPs: v2beta1.Ranges{"10.131.0.1-10.131.0.4"}})
	use := map[string]string{selection.PoolAnnotation: `{"ipv4":["partly"]}`}
	first := s.podWith(t, "reserves", "before", use)
	got, err := attempt(t.Context(), a, first, "before", "eth0")
	if err != nil {
		t.Fatal(err)
	}
	has := got["eth0"].Addresses[0].Prefix.Addr()
	// What it has, and all but one of the others.
	_, err = a.Kinds.ReservedIPs().Create(t.Context(), &v2beta1.SpiderReservedIP{
		Name: "taken", Spec: v2beta1.ReservedIPSpec{IPs: v2beta1.Ranges{"10.131.0.1-10.131.0.3"}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { return len(a.pools.reservedIPs.All()) == 1 }, "the agent sees the reservation")
	next, err := attempt(t.Context(), a, s.podWith(t, "reserves", "after", use), "after", "eth0")
	if err != nil || next["eth0"].Addresses[0].Prefix.String() != "10.131.0.4/16" {
		t.Errorf("with all others reserved, the next pod got %+v, %v", next["eth0"], err)
	}
	again, err := attempt(t.Context(), a, first, "before", "eth0")
	if err != nil || again["eth0"].Addresses[0].Prefix.Addr() != has {
		t.Errorf("the pod that had %s before it was reserved got %+v, %v", has, again["eth0"], err)
	}
	if err := a.Kinds.ReservedIPs().Delete(t.Context(), "taken", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() bool { return len(a.pools.reservedIPs.All()) == 0 }, "the agent sees that it is gone")
	if _, err := attempt(t.Context(), a, s.podWith(t, "reserves", "later", use), "later", "eth0"); err != nil {
		t.Errorf("with the reservation gone: %v", err)
	}
}
