package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// glance returns the summary table, which shows the main figures of all systems side by side.
func (r *report) glance() table {
	t := table{
		title: fmt.Sprintf("%d pods on %d nodes, rounds: %d, %d cores", r.Pods, nodeCount, r.Rounds, r.Machine.Cores),
		note:  r.edition(),
		head:  append([]string{"", ""}, r.Systems...),
	}
	all := r.rows()
	for _, figure := range []struct {
		name string
		of   func(*row) string
	}{
		{"ADD in ms: median, 99th percentile", func(x *row) string {
			times := x.pooled()
			return fmt.Sprintf("%.0f, %.0f", quantile(times, 0.5), quantile(times, 0.99))
		}},
		{"pods started in a second", func(x *row) string { return fmt.Sprintf("%.0f", x.median(rate)) }},
		{"requests to the API server that an ADD waits for", func(x *row) string {
			reads, writes := x.traffic(waited)
			return fmt.Sprintf("%.2g", reads+writes)
		}},
	} {
		for _, x := range all {
			if x.system != holdfastName || x.name != amongPlenty && x.name != asManyAsPods {
				continue
			}
			cells := []string{t.under(figure.name), x.title()}
			for _, system := range r.Systems {
				cell := "-"
				if y := find(all, system, x.title()); y != nil {
					cell = figure.of(y)
				}
				cells = append(cells, cell)
			}
			t.add(cells...)
		}
	}
	return t
}

// edition describes when the figures were measured, and with which versions.
func (r *report) edition() string {
	of := []string{"Measured " + r.Began.UTC().Format("2006-01-02")}
	for _, name := range slices.Sorted(maps.Keys(r.Versions)) {
		version := r.Versions[name]
		of = append(of, name+" "+version[strings.LastIndex(version, " ")+1:])
	}
	return strings.Join(of, ", ")
}
