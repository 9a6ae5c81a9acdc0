package main

import (
	"fmt"
	"slices"
)

// goal is the highest acceptable ratio of two times in one run.
type goal struct {
	name     string
	measured ratio
	limit    float64
}

func (g goal) isReached() bool { return quantile(g.measured, 0.5) <= g.limit }

// goals returns the table of the measured figures beside their goals.
func (r *report) goals() table {
	t := table{
		title: "Goals",
		note:  "Median of the rounds (least to most). A pod's times are multiples of those with the stock thin Multus, macvlan and host-local",
		head:  []string{"", "measured", "goal", "reached"},
	}
	answer := map[bool]string{true: "yes", false: "no"}
	addRatios := func(goals ...goal) {
		for _, g := range goals {
			if len(g.measured) > 0 {
				t.add(g.name, g.measured.String(), fmt.Sprintf("%g or less", g.limit), answer[g.isReached()])
			}
		}
	}
	addFailures := func(name string, stock chainCase) {
		if failed, total := r.failedSandboxes(stock.withHoldfast()); total > 0 {
			stockFailed, stockTotal := r.failedSandboxes(stock)
			t.add(name, fmt.Sprintf("%d of %d (stock: %d of %d)", failed, total, stockFailed, stockTotal), "0", answer[failed == 0])
		}
	}
	if len(r.Chain) > 0 {
		alone, atOnce, paused, plain := r.stockCases()
		against := func(stock chainCase, verb string) ratio { return r.chainRatio(stock.withHoldfast(), verb, stock, verb) }
		addRatios(
			goal{"a pod without a network: ADD", against(plain, addVerb), 0.7},
			goal{fmt.Sprintf("a pod on the LAN: ADD, %d at a time", alone.Concurrency), against(alone, addVerb), 0.9},
			goal{"the same against Whereabouts", against(alone.withMultus(thinMultus).withIPAM(whereaboutsName), addVerb), 0.4},
			goal{"its DEL", against(alone, delVerb), 1.05})
		addFailures(fmt.Sprintf("failed sandboxes, %d at once", atOnce.Concurrency), atOnce)
		addFailures(fmt.Sprintf("failed sandboxes, API server paused for %s", apiServerPause), paused)
	}
	addRatios(r.guards()...)
	return t
}

// stockCases returns the cases without anything of Holdfast, which the goals and the manual compare it with.
func (r *report) stockCases() (alone, atOnce, paused, plain chainCase) {
	alone = chainCase{IPAM: hostLocalName, Multus: stockMultus, Interface: ifname, Running: r.Running[0], Concurrency: r.ChainConcurrency[0]}
	atOnce, paused, plain = alone, alone, alone
	atOnce.Concurrency, plain.Interface = slices.Max(r.ChainConcurrency), noInterface
	paused.Concurrency, paused.Paused = r.BatchPods, true
	return alone, atOnce, paused, plain
}

// guards returns the limits that a run against a previous build has to keep.
func (r *report) guards() []goal { return append(r.variantGuards(), r.ipamGuards()...) }

// ipamGuards returns the ratios of the IPAM alone to host-local, which asks no agent and syncs nothing. The limits are
// no aims: they are the usual figures, with room for the noise of a run.
func (r *report) ipamGuards() (guards []goal) {
	rows := r.rows()
	for _, x := range rows {
		base := find(rows, hostLocalName, x.title())
		verb := map[string]string{amongPlenty: addVerb, amongPlenty + deleted: delVerb}[x.name]
		if x.system != holdfastName || base == nil || verb == "" {
			continue
		}
		limit := guardAlone
		if x.concurrency > 1 {
			limit = guardAtOnce
		}
		guards = append(guards, goal{fmt.Sprintf("the IPAM's %s against host-local, %d at a time", verb, x.concurrency), ratioOf(x, base, p50), limit})
	}
	return guards
}

// Calls that run at once share the cores with the API server and etcd, which host-local does not use.
const guardAlone, guardAtOnce = 2.5, 3.5
