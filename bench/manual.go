package main

import (
	"fmt"
	"slices"
)

// manualFile has the one table that the manual shows.
const manualFile = "manual.md"

// manualTable returns the few medians that a user needs, of the chain with eth0 on the least busy node and of the IPAM alone.
func (r *report) manualTable() table {
	t := table{
		title: "Median time of an ADD in ms",
		note:  fmt.Sprintf("Measured %s on %d cores, in %d rounds for each column", r.Began.UTC().Format("2006-01-02"), r.Machine.Cores, r.Rounds),
		head:  []string{"", "Holdfast", "host-local", "Whereabouts"},
	}
	add := func(name string, cell func(system string) string) {
		t.add(name, cell(holdfastName), cell(hostLocalName), cell(whereaboutsName))
	}
	for _, concurrency := range []int{r.ChainConcurrency[0], slices.Max(r.ChainConcurrency)} {
		for _, multus := range []string{thinMultus, thickMultus} {
			add(fmt.Sprintf("the whole network, %d at a time, %s Multus", concurrency, multus), func(system string) string {
				c := chainCase{system, multus, ifname, r.Running[0], concurrency}
				return fmt.Sprintf("%.0f%s", quantile(r.chainTimes(c, addVerb), 0.5), r.describeFailures(c))
			})
		}
	}
	all := r.rows()
	for _, x := range all {
		isExtreme := x.concurrency == slices.Min(r.Concurrency) || x.concurrency == slices.Max(r.Concurrency)
		if x.system != holdfastName || x.name != amongPlenty || !isExtreme {
			continue
		}
		add(fmt.Sprintf("the IPAM alone, %d at a time", x.concurrency), func(system string) string {
			return cellOf(all, system, x, func(y *row) string { return fmt.Sprintf("%.1f", quantile(y.pooled(), 0.5)) })
		})
	}
	return t
}
