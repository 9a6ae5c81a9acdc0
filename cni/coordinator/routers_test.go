package coordinator

import (
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDefaultRoutesAtOneMetricGetALead(t *testing.T) {
	via := func(dev string, protocol, metric int) route {
		return route{table: unix.RT_TABLE_MAIN, destination: ipv6.defaultPrefix(), gateway: netip.MustParseAddr("fe80::1"), dev: dev, metric: metric, protocol: protocol}
	}
	learned := func(dev string) route { return via(dev, unix.RTPROT_RA, 1024) }
	declared := func(dev string) route { return via(dev, unix.RTPROT_BOOT, 1024) }
	for name, c := range map[string]struct {
		routes       []route
		chosen, want string
	}{
		"the earlier interface":             {[]route{learned("net2"), learned("net1")}, "", "net1"},
		"the chosen interface":              {[]route{learned("net1"), learned("net2")}, "net2", "net2"},
		"a gateway before a router":         {[]route{learned("net1"), declared("net2")}, "", "net2"},
		"the chosen one before a gateway":   {[]route{declared("eth0"), learned("net1")}, "net1", "net1"},
		"an interface without a source":     {[]route{learned("net3"), learned("net2")}, "net3", "net2"},
		"two routers of one interface":      {[]route{learned("net1"), learned("net1")}, "", ""},
		"routes that have ranks":            {[]route{declared("eth0"), via("net1", unix.RTPROT_RA, 1028)}, "", ""},
		"a route of the pod itself":         {[]route{learned("net1"), learned("net2"), via("net2", unix.RTPROT_BOOT, 1)}, "", ""},
		"a network without the coordinator": {[]route{declared("eth0"), learned("bridged")}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			pod := &netnsSnapshot{routes: c.routes, links: []link{
				{index: 2, name: "eth0", addrs: addresses("fd00:1::5/64")}, {index: 3, name: "net1", addrs: addresses("fd00:6::5/64")},
				{index: 4, name: "net2", addrs: addresses("fd00:7::5/64")}, {index: 5, name: "net3"},
				{index: 6, name: "bridged", addrs: addresses("fd00:9::5/64")},
			}}
			names := []string{"eth0", "net1", "net2", "net3"}
			var want []route
			if c.want != "" {
				want = append(want, via(c.want, learnedProtocol, leadMetric))
			}
			plan := planLearned(pod, names, "eth0", c.chosen)
			if got := filter(plan.routes, func(r route) bool { return r.table == unix.RT_TABLE_MAIN }); !slices.Equal(got, want) {
				t.Fatalf("the main table gets %v, want %v", got, want)
			}
			pod.routes, pod.rules = slices.Concat(c.routes, plan.routes), plan.rules
			if changes := planLearned(pod, names, "eth0", c.chosen).describeChanges(pod); len(changes) > 0 {
				t.Errorf("a second look changes %q", changes)
			}
			pod.routes = want
			if stale := planLearned(pod, names, "eth0", c.chosen).staleRoutes; !slices.Equal(stale, want) {
				t.Errorf("without its original, %v is removed, want %v", stale, want)
			}
		})
	}
}
