package main

import (
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go4.org/netipx"
)

func TestHostLocalHasADirectoryAndARangeForEachNode(t *testing.T) {
	for _, subnet := range []string{"10.64.0.0/16", "10.64.0.16/28", "fd00::/48"} {
		prefix := netip.MustParsePrefix(subnet)
		h := &hostLocal{lab: &lab{options: &options{}}, offered: map[string]addresses{"net": allOf(prefix)}}
		dirs, ranges := map[string]bool{}, []netipx.IPRange{}
		for node := range nodeCount {
			c, err := h.plugin(node, "net")
			var network struct {
				IPAM struct {
					DataDir string
					Ranges  [][]struct{ RangeStart, RangeEnd netip.Addr }
				}
			}
			if err := errors.Join(err, json.Unmarshal(c.network, &network)); err != nil {
				t.Fatal(err)
			}
			own := netipx.IPRangeFrom(network.IPAM.Ranges[0][0].RangeStart, network.IPAM.Ranges[0][0].RangeEnd)
			if dirs[network.IPAM.DataDir] || slices.ContainsFunc(ranges, own.Overlaps) || !prefix.Contains(own.To()) {
				t.Errorf("in %s, node %d has %s and %s, and the nodes before it have %v", subnet, node, network.IPAM.DataDir, own, ranges)
			}
			dirs[network.IPAM.DataDir], ranges = true, append(ranges, own)
		}
	}
}

func chainOptions(extent string) options {
	return options{
		extent: extent, systems: names(), scenarios: scenarioNames(), pods: enoughPods, rounds: enoughRounds,
		batchPods: enoughBatchPods, chainConcurrency: []int{1, 10, 40}, running: []int{10, 250},
	}
}

// chainFigures returns a finished run in which an ADD takes 30 ms with Holdfast, 160 ms with its long probe, 20 ms
// behind the stock Multus, and otherwise 10 ms. The stock Multus fails while the API server is paused.
func chainFigures(o options) *report {
	r := newReport(o)
	for _, t := range o.chainTurns() {
		for _, c := range o.chainCases(t.round, t.running) {
			b := newBatch(c, t.round)
			switch {
			case c.Paused && c.Multus == stockMultus:
				b.Failed, b.Times = 1, map[string][]float64{delVerb: {20}}
			case c.Multus == stockMultus:
				b.Times = map[string][]float64{addVerb: {20}, delVerb: {20}}
			case c.Variant == longProbe:
				b.Times = map[string][]float64{addVerb: {160}, delVerb: {20}}
			case c.IPAM == holdfastName:
				b.Times = map[string][]float64{addVerb: {30}, delVerb: {20}}
			default:
				b.Times = map[string][]float64{addVerb: {10}, delVerb: {10}}
			}
			r.Chain = append(r.Chain, b)
		}
	}
	r.ChainFinished, r.Turns = true, len(o.turns())
	return r
}

func TestEveryExtentMeasuresAllGoalsOfTheChain(t *testing.T) {
	for _, extent := range []string{wholeExtent, manualExtent, goalsExtent} {
		goals := chainFigures(chainOptions(extent)).goals()
		var got []string
		for _, cells := range goals.rows {
			got = append(got, strings.Fields(cells[1])[0]+" "+cells[3])
		}
		want := []string{"0.50 yes", "1.50 no", "3.00 no", "1.00 yes", "0 yes", "0 yes", "1.00 yes", "130.00 no"}
		if !slices.Equal(got, want) {
			t.Errorf("%s:\n%s", extent, printed(goals))
		}
	}
}

func TestManualHasTheMedianOfEachSystemInItsColumn(t *testing.T) {
	r := chainFigures(chainOptions(manualExtent))
	r.Stages, r.Concurrency = figures().Stages, []int{1}
	want := [][]string{
		{"a pod on the LAN, 1 at a time", "30", "10", "10", "20"},
		{"the same with both IP versions and gateways", "30", "10", "10", "20"},
		{"the same with IPv4 and the long probe", "160", "-", "-", "-"},
		{"a pod with the LAN on net1", "30", "10", "10", "20"},
		{"a pod on the LAN, 40 at a time", "30", "10", "10", "20"},
		{"a pod on the LAN, API server paused for 2s", "30", "10", "-", "all 3 failed"},
		{"a pod that names no network", "10", "-", "-", "20"},
		{"the IPAM alone, 1 at a time", "2.0", "2.0", "100.0", "-"},
	}
	if got := r.manualTable(); !slices.EqualFunc(got.rows, want, slices.Equal) {
		t.Errorf("the table is\n%s", printed(got))
	}
}

func TestIPAMsOfTheChainTakeTurnsInBeingFirst(t *testing.T) {
	o := chainOptions(wholeExtent)
	isThin := func(c chainCase) bool { return c.Multus == thinMultus }
	for round, want := range []string{holdfastName, hostLocalName, whereaboutsName} {
		if cases := o.chainCases(round+1, 10); cases[slices.IndexFunc(cases, isThin)].IPAM != want || len(cases) != 18*len(o.chainConcurrency)+8 {
			t.Errorf("round %d has %d cases, and begins with %v", round+1, len(cases), cases[0])
		}
	}
}

func TestManualGetsNoTablesOfARunThatSaysLittle(t *testing.T) {
	for name, spoil := range map[string]func(*report){
		"a busy host":     func(r *report) { r.Machine.Load = 1 },
		"small batches":   func(r *report) { r.BatchPods = 2 },
		"an interruption": func(r *report) { r.Turns-- },
		"no IPAM alone":   func(r *report) { r.Scenarios = []string{wholeChain} },
	} {
		o := chainOptions(manualExtent)
		o.out = t.TempDir()
		r := chainFigures(o)
		for _, want := range []bool{true, false} {
			if err := r.save(); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(filepath.Join(o.out, manualFile)); (err == nil) != want {
				t.Errorf("%s: that %s exists is not %t", name, manualFile, want)
			}
			spoil(r)
		}
	}
}

func TestPodWithoutItsInterfaceFailsVerification(t *testing.T) {
	s, err := newSandbox()
	if errors.Is(err, os.ErrPermission) {
		t.Skip("only root may make network namespaces")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.file.Close()
	links, err := openLinks(s.path())
	if err != nil {
		t.Fatal(err)
	}
	defer links.Close()
	for _, name := range []string{ifname, "lo"} {
		if address, err := addressOf(links, name, "macvlan", underlaySubnet); err == nil {
			t.Errorf("%s of an empty sandbox passes with %s", name, address)
		}
	}
	if expectRoute(links, nil, remoteAddress, ifname) == nil {
		t.Error("an empty sandbox passes with a default route")
	}
}
