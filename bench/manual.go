package main

import (
	"fmt"
	"slices"
)

// manualFile has the one table that the manual shows.
const manualFile = "manual.md"

// manualTable returns the few medians that a user needs, of the chain on the least busy node and of the IPAM alone.
func (r *report) manualTable() table {
	t := table{
		title: "Median time of an ADD in ms",
		note:  fmt.Sprintf("Measured %s on %d cores, in %d rounds for each column", r.Began.UTC().Format("2006-01-02"), r.Machine.Cores, r.Rounds),
		head:  []string{"", "Holdfast", "host-local", "Whereabouts", "host-local, stock Multus"},
	}
	add := func(name string, c chainCase) {
		t.add(name, r.summarizeADDs(c.withHoldfast()), r.summarizeADDs(c.withMultus(thinMultus)),
			r.summarizeADDs(c.withMultus(thinMultus).withIPAM(whereaboutsName)), r.summarizeADDs(c))
	}
	alone, atOnce, paused, plain := r.stockCases()
	add(fmt.Sprintf("a pod on the LAN, %d at a time", alone.Concurrency), alone)
	add("the same with both IP versions and gateways", alone.withVariant(dualStack))
	add("the same with IPv4 and the long probe", alone.withVariant(longProbe))
	second := alone
	second.Interface = secondInterface
	add("a pod with the LAN on "+secondInterface, second)
	add(fmt.Sprintf("a pod on the LAN, %d at a time", atOnce.Concurrency), atOnce)
	add(fmt.Sprintf("a pod on the LAN, API server paused for %s", apiServerPause), paused)
	t.add("a pod that names no network", r.summarizeADDs(plain.withHoldfast()), "-", "-", r.summarizeADDs(plain))
	all := r.rows()
	for _, x := range all {
		isExtreme := x.concurrency == slices.Min(r.Concurrency) || x.concurrency == slices.Max(r.Concurrency)
		if x.system != holdfastName || x.name != amongPlenty || !isExtreme {
			continue
		}
		cell := func(system string) string {
			return cellOf(all, system, x, func(y *row) string { return fmt.Sprintf("%.1f", quantile(y.pooled(), 0.5)) })
		}
		t.add(fmt.Sprintf("the IPAM alone, %d at a time", x.concurrency), cell(holdfastName), cell(hostLocalName), cell(whereaboutsName), "-")
	}
	return t
}
