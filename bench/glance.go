package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// glance returns the summary of the IPAM alone, with the main figures of all systems side by side.
func (r *report) glance() table {
	t := table{
		title: fmt.Sprintf("The IPAM alone: %d pods on %d nodes, rounds: %d", r.Pods, nodeCount, r.Rounds),
		note:  r.edition(),
		head:  append([]string{"", ""}, r.Systems...),
	}
	all := r.rows()
	pool := fmt.Sprintf("a pool of %d", min(r.Pods, fullPoolPods))
	labels := map[string]string{amongPlenty: "plenty", asManyAsPods: "filling " + pool, asManyAsPods + rebuilt: "replacing all pods of " + pool}
	for _, figure := range []struct {
		name string
		of   func(*row) string
	}{
		{"ADD in ms: median, 99th percentile", func(x *row) string {
			times := x.pooled()
			return fmt.Sprintf("%.1f, %.0f", quantile(times, 0.5), quantile(times, 0.99))
		}},
		{"requests to the API server that an ADD waits for", func(x *row) string {
			reads, writes := x.traffic(waited)
			return fmt.Sprintf("%.1f", reads+writes)
		}},
	} {
		for _, x := range all {
			if x.system != holdfastName || labels[x.name] == "" {
				continue
			}
			cells := []string{t.under(figure.name), title(labels[x.name], x.concurrency)}
			for _, system := range r.Systems {
				cells = append(cells, cellOf(all, system, x, figure.of))
			}
			t.add(cells...)
		}
	}
	return t
}

// edition describes when the figures were measured, and with which versions.
func (r *report) edition() string {
	of := []string{fmt.Sprintf("Measured %s on %d cores (steal time %.0f %%)", r.Began.UTC().Format("2006-01-02"), r.Machine.Cores, 100*r.Machine.Stolen)}
	for _, name := range slices.Sorted(maps.Keys(r.Versions)) {
		version := r.Versions[name]
		of = append(of, name+" "+version[strings.LastIndex(version, " ")+1:])
	}
	return strings.Join(of, ", ")
}
