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

// goals returns the table of the measured ratios beside their goals.
func (r *report) goals() table {
	t := table{
		title: "Goals",
		note:  "Median of the rounds (least to most). The chain has eth0 on the underlay. The plugins' own times are from the chain without Multus",
		head:  []string{"ratio", "measured", "goal", "reached"},
	}
	for _, g := range slices.Concat(r.chainGoals(), r.ipamGoals()) {
		if len(g.measured) == 0 {
			continue
		}
		reached := "no"
		if quantile(g.measured, 0.5) <= g.limit {
			reached = "yes"
		}
		t.add(g.name, g.measured.String(), fmt.Sprintf("%g or less", g.limit), reached)
	}
	return t
}

func (r *report) chainGoals() []goal {
	if len(r.Chain) == 0 {
		return nil
	}
	alone := chainCase{holdfastName, noMultus, ifname, r.Running[0], r.ChainConcurrency[0]}
	atOnce, crowded := alone, alone
	atOnce.Concurrency, crowded.Running = slices.Max(r.ChainConcurrency), slices.Max(r.Running)
	add, del, macvlan := pluginFigure("coordinator", addVerb), pluginFigure("coordinator", delVerb), pluginFigure("macvlan", addVerb)
	goals := []goal{
		{"the coordinator's ADD against macvlan's ADD with the IPAM", r.chainRatio(alone, add, alone, macvlan), 1},
		{"the coordinator's DEL against the same", r.chainRatio(alone, del, alone, macvlan), 1},
		{fmt.Sprintf("the coordinator's ADD against the same, %d at a time", atOnce.Concurrency), r.chainRatio(atOnce, add, atOnce, macvlan), 1.5},
		{fmt.Sprintf("the coordinator's ADD with %d pods running, against %d", crowded.Running, alone.Running), r.chainRatio(crowded, add, alone, add), 1.1},
	}
	for _, peer := range []struct {
		chainCase
		limit float64
	}{{alone.withIPAM(hostLocalName), 1.1}, {atOnce.withIPAM(hostLocalName), 1.1}, {atOnce.withIPAM(whereaboutsName), 0.3}} {
		for _, peer.Multus = range []string{thinMultus, thickMultus, noMultus} {
			name := fmt.Sprintf("the whole chain's ADD against macvlan with %s, %s, %d at a time", peer.IPAM, peer.multusName(), peer.Concurrency)
			goals = append(goals, goal{name, r.chainRatio(peer.withIPAM(holdfastName), addVerb, peer.chainCase, addVerb), peer.limit})
		}
	}
	return goals
}

func (r *report) ipamGoals() (goals []goal) {
	rows := r.rows()
	for _, x := range rows {
		base := find(rows, hostLocalName, x.title())
		if x.system != holdfastName || base == nil {
			continue
		}
		switch x.name {
		case amongPlenty:
			goals = append(goals, goal{fmt.Sprintf("the IPAM's ADD against host-local, %d at a time", x.concurrency), ratioOf(x, base, p50), 1.1})
		case amongPlenty + deleted:
			goals = append(goals, goal{fmt.Sprintf("the IPAM's DEL against host-local, %d at a time", x.concurrency), ratioOf(x, base, p50), 1.1})
		case asManyAsPods + rebuilt:
			name := fmt.Sprintf("the slowest in a hundred against host-local, when all %d pods of a full pool are replaced", x.stages[0].Pods)
			goals = append(goals, goal{name, ratioOf(x, base, p99), 3})
		}
	}
	return goals
}
