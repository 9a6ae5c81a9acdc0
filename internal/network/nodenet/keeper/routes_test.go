package keeper

import (
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/cni/nettest"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// machine is a node in a network namespace, with a keeper that runs until the test ends.
type machine struct {
	*nettest.Namespace
	keeper *Keeper
}

// newMachine returns a node with the addresses 172.18.0.1/16 and fd18::1/64 on eth0.
func newMachine(t *testing.T) *machine {
	t.Helper()
	host, _ := nettest.NewSwitch(t).Host(t, netip.MustParsePrefix("172.18.0.1/16"), netip.MustParsePrefix("fd18::1/64"))
	m := &machine{Namespace: host}
	m.start(t)
	return m
}

// start runs a keeper.
func (m *machine) start(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	m.Do(t, func() (err error) {
		m.keeper, err = New(Options{Socket: filepath.Join(dir, "s"), NetnsDir: dir, RequestsDir: dir, Print: func(line string) { t.Log(line) }})
		return err
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	k := m.keeper
	running.Go(func() {
		if err := k.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
}

// to returns a route, to an unreachable destination without via.
func to(destination, via string) nodenet.Route {
	r := nodenet.Route{Destination: netip.MustParsePrefix(destination)}
	if via != "" {
		r.Via = netip.MustParseAddr(via)
	}
	return r
}

// whole tells all routes.
func (m *machine) whole(t *testing.T, routes ...nodenet.Route) nodenet.ProblemReport {
	t.Helper()
	report := m.keeper.apply(nodenet.DesiredStateChange{Whole: true, Put: routes})
	if len(report.Problems) > 0 {
		t.Fatalf("%q", report.Problems)
	}
	return report
}

// table returns the routes of this package, or of others, as `ip` shows them.
func (m *machine) table(t *testing.T, ours bool) []string {
	t.Helper()
	var lines []string
	for _, family := range []string{"-4", "-6"} {
		for line := range strings.Lines(m.Run(t, "ip", family, "route", "show")) {
			if strings.Contains(line, fmt.Sprint(" proto ", RouteProtocolNumber)) == ours {
				line, _, _ = strings.Cut(strings.TrimSpace(line), " metric ")
				lines = append(lines, strings.ReplaceAll(line, fmt.Sprint(" proto ", RouteProtocolNumber), ""))
			}
		}
	}
	slices.Sort(lines)
	return lines
}

// await fails the test unless these routes are soon these.
func (m *machine) await(t *testing.T, want ...string) {
	t.Helper()
	slices.Sort(want)
	var got []string
	for deadline := time.Now().Add(20 * time.Second); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if got = m.table(t, true); slices.Equal(got, want) {
			return
		}
	}
	t.Fatalf("the routes are %q, want %q", got, want)
}

func TestRoutesFollowTheAgent(t *testing.T) {
	m := newMachine(t)
	m.whole(t, to("10.6.1.0/28", "172.18.0.2"), to("10.6.1.3/32", ""), to("fd00::10/124", "fd18::2"), to("fd00::20/124", ""))
	m.await(t, "10.6.1.0/28 via 172.18.0.2 dev eth0", "unreachable 10.6.1.3", "fd00::10/124 via fd18::2 dev eth0", "unreachable fd00::20/124 dev lo")
	m.keeper.apply(nodenet.DesiredStateChange{
		Put:    []nodenet.Route{to("10.6.1.3/32", "172.18.0.3"), to("fd00::10/124", ""), to("fd00::20/124", "fd18::3")},
		Remove: []netip.Prefix{netip.MustParsePrefix("10.6.1.0/28"), netip.MustParsePrefix("10.6.7.0/28")},
	})
	m.await(t, "10.6.1.3 via 172.18.0.3 dev eth0", "unreachable fd00::10/124 dev lo", "fd00::20/124 via fd18::3 dev eth0")
}

func TestRoutesOfAnEarlierProcessStayUntilTheAgentSpeaks(t *testing.T) {
	m := newMachine(t)
	m.whole(t, to("10.6.1.0/28", "172.18.0.2"), to("10.6.2.0/28", "172.18.0.2"))
	m.start(t)
	if report := m.keeper.apply(nodenet.DesiredStateChange{Put: []nodenet.Route{to("10.6.3.0/28", "")}}); len(report.Problems) == 0 {
		t.Error("a connection may begin with a part of the routes")
	}
	m.await(t, "10.6.1.0/28 via 172.18.0.2 dev eth0", "10.6.2.0/28 via 172.18.0.2 dev eth0")
	m.whole(t, to("10.6.2.0/28", "172.18.0.3"))
	m.await(t, "10.6.2.0/28 via 172.18.0.3 dev eth0")
}

func TestLostRoutesComeBack(t *testing.T) {
	m := newMachine(t)
	want := []string{"10.6.1.0/28 via 172.18.0.2 dev eth0", "fd00::10/124 via fd18::2 dev eth0"}
	m.whole(t, to("10.6.1.0/28", "172.18.0.2"), to("fd00::10/124", "fd18::2"))
	for name, lose := range map[string]func(){
		"flushed": func() {
			m.Run(t, "ip", "route", "flush", "proto", fmt.Sprint(RouteProtocolNumber))
			m.Run(t, "ip", "-6", "route", "flush", "proto", fmt.Sprint(RouteProtocolNumber))
		},
		"the interface went down and up": func() {
			m.Run(t, "ip", "link", "set", "eth0", "down")
			m.Run(t, "ip", "link", "set", "eth0", "up")
			m.Run(t, "ip", "address", "replace", "fd18::1/64", "dev", "eth0", "nodad")
		},
		"the addresses were configured again": func() {
			m.Run(t, "ip", "address", "flush", "dev", "eth0", "scope", "global")
			m.Run(t, "ip", "address", "add", "172.18.0.1/16", "dev", "eth0")
			m.Run(t, "ip", "address", "add", "fd18::1/64", "dev", "eth0", "nodad")
		},
	} {
		m.await(t, want...)
		lose()
		t.Log(name)
	}
	m.await(t, want...)
}

func TestRoutesOfOthersStayAndAreNamed(t *testing.T) {
	m := newMachine(t)
	m.Run(t, "ip", "route", "add", "10.6.0.0/16", "via", "172.18.0.9", "proto", "static")
	m.Run(t, "ip", "route", "add", "10.7.1.3/32", "via", "172.18.0.9") // a route to one pod
	before := m.table(t, false)
	wanted := []nodenet.Route{to("10.6.1.0/28", "172.18.0.2"), to("10.7.1.0/28", "172.18.0.2"), to("10.7.1.3/32", "172.18.0.3"), to("172.18.5.0/28", "172.18.0.2")}
	report := m.whole(t, wanted...)
	m.await(t, "10.7.1.0/28 via 172.18.0.2 dev eth0", "10.7.1.3 via 172.18.0.3 dev eth0")
	want := map[netip.Prefix]string{
		netip.MustParsePrefix("10.6.0.0/16"):   "10.6.0.0/16 via 172.18.0.9, protocol static",
		netip.MustParsePrefix("10.7.1.3/32"):   "10.7.1.3/32 via 172.18.0.9, protocol boot",
		netip.MustParsePrefix("172.18.0.0/16"): "172.18.0.0/16, protocol kernel",
	}
	if fmt.Sprint(report.Taken) != fmt.Sprint(want) {
		t.Errorf("reported %q, want %q", report.Taken, want)
	}
	if after := m.table(t, false); !slices.Equal(before, after) {
		t.Errorf("the routes of others were %q and are %q", before, after)
	}
	if got := m.Run(t, "ip", "route", "get", "10.7.1.3"); !strings.Contains(got, "via 172.18.0.9") {
		t.Errorf("the administrator's route does not apply: %s", got)
	}
	m.Run(t, "ip", "route", "del", "10.6.0.0/16")
	m.await(t, "10.6.1.0/28 via 172.18.0.2 dev eth0", "10.7.1.0/28 via 172.18.0.2 dev eth0", "10.7.1.3 via 172.18.0.3 dev eth0")
	m.Run(t, "ip", "route", "add", "10.7.0.0/16", "via", "172.18.0.9")
	m.await(t, "10.6.1.0/28 via 172.18.0.2 dev eth0")
}

func TestNodeOnAnotherLinkIsReachedThroughItsGatewayAndNamed(t *testing.T) {
	m := newMachine(t)
	m.Run(t, "ip", "route", "add", "default", "via", "172.18.0.254")
	report := m.whole(t, to("10.6.1.0/28", "172.18.0.2"), to("10.6.1.3/32", "192.0.2.7"), to("10.6.1.4/32", "192.0.2.7"), to("fd00::10/124", "fd77::7"))
	m.await(t, "10.6.1.0/28 via 172.18.0.2 dev eth0", "10.6.1.3 via 172.18.0.254 dev eth0", "10.6.1.4 via 172.18.0.254 dev eth0")
	if want := []netip.Addr{netip.MustParseAddr("192.0.2.7")}; !slices.Equal(report.Apart, want) {
		t.Errorf("reported as apart: %v, want %v", report.Apart, want)
	}
}

// TestPodsOwnRouteWins makes the route that the plugin ptp makes: `ip route add` fails if there
// is an equal one.
func TestPodsOwnRouteWins(t *testing.T) {
	m := newMachine(t)
	m.whole(t, to("10.6.1.3/32", ""), to("10.6.1.0/28", ""), to("fd00::3/128", ""))
	m.Run(t, "ip", "link", "add", "veth1", "type", "veth", "peer", "veth2")
	m.Run(t, "ip", "link", "set", "veth1", "up")
	m.Run(t, "ip", "link", "set", "veth2", "up")
	m.Run(t, "ip", "address", "add", "10.6.0.1/32", "dev", "veth1")
	m.Run(t, "ip", "route", "add", "10.6.1.3/32", "dev", "veth1", "scope", "host")
	m.Run(t, "ip", "route", "add", "fd00::3/128", "dev", "veth1")
	for _, pod := range []string{"10.6.1.3", "fd00::3"} {
		if got := m.Run(t, "ip", "route", "get", pod); !strings.Contains(got, "dev veth1") {
			t.Errorf("packets to the pod go this way: %s", got)
		}
	}
	m.Run(t, "ip", "link", "del", "veth1")
	m.await(t, "unreachable 10.6.1.0/28", "unreachable 10.6.1.3", "unreachable fd00::3 dev lo")
}

func TestThousandsOfRoutesAreMadeAndKept(t *testing.T) {
	m := newMachine(t)
	var all []nodenet.Route
	for i := range 7000 {
		all = append(all, to(fmt.Sprintf("10.%d.%d.%d/28", 64+i>>12, i>>4&0xff, i&0xf<<4), fmt.Sprintf("172.18.1.%d", i%250)))
	}
	begun := time.Now()
	m.whole(t, all...)
	t.Logf("%d routes in %s", len(all), time.Since(begun))
	if got := len(m.table(t, true)); got != len(all) {
		t.Errorf("%d routes, want %d", got, len(all))
	}
	begun = time.Now()
	m.whole(t, all...)
	t.Logf("the same again in %s", time.Since(begun))
}

func TestRouteThatFailsAfterOthersHaveSucceededIsReported(t *testing.T) {
	m := newMachine(t)
	routes := []nodenet.Route{to("10.244.1.1/16", "172.18.0.2")} // The kernel refuses a destination with host bits.
	for i := range maxReportedProblems {
		routes = append(routes, to(fmt.Sprintf("10.245.0.%d/32", i), "172.18.0.2"))
	}
	if report := m.keeper.apply(nodenet.DesiredStateChange{Whole: true, Put: routes}); len(report.Problems) == 0 {
		t.Error("the report has no problem")
	}
}
