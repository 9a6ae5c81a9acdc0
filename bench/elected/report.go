package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// unit says how a figure is printed and judged.
type unit struct {
	name     string
	decimals int
	// noise is the value below which a figure says nothing about its growth.
	noise float64
}

type kind int

const (
	seconds kind = iota
	milliseconds
	mebibytes
	count
)

func (k kind) unit() unit {
	return [...]unit{seconds: {" in s", 1, 0.2}, milliseconds: {" in ms", 0, 5}, mebibytes: {" in MiB", 0, 1}, count: {"", 0, 10}}[k]
}

type figure struct {
	name string
	unit
	value float64
}

// figures are those of one cluster, in the order of the phases.
type figures struct {
	pods int
	all  []figure
}

func (f *figures) add(name string, k kind, value float64) {
	f.all = append(f.all, figure{name + k.unit().name, k.unit(), value})
}

// report has the figures of each cluster, the smallest first.
type report []figures

// print writes the table in Markdown.
func (r report) print(out io.Writer) error {
	if len(r) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(out, 0, 0, 1, ' ', 0)
	row := func(name string, cell func(figures) string) {
		fmt.Fprint(w, "| ", name)
		for _, size := range r {
			fmt.Fprint(w, "\t| ", cell(size))
		}
		fmt.Fprintln(w, "\t|")
	}
	row("pods", func(f figures) string { return fmt.Sprint(f.pods) })
	fmt.Fprintln(w, "|---"+strings.Repeat("\t|---", len(r))+"\t|")
	row("nodes, StatefulSets, pools", func(f figures) string {
		tenants := f.pods / podsPerTenant
		return fmt.Sprintf("%d, %d, %d", tenants*nodesPerTenant, tenants*setsPerTenant, tenants*poolsPerTenant)
	})
	for i, first := range r[0].all {
		row(first.name, func(f figures) string { return fmt.Sprintf("%.*f", first.decimals, f.all[i].value) })
	}
	return w.Flush()
}

// tolerance is by how much two measurements of one time differ on a shared machine.
const tolerance = 1.25

// judge returns an error for each figure that grows faster than the cluster.
func (r report) judge() (err error) {
	for i := 1; i < len(r); i++ {
		small, large := r[i-1], r[i]
		allowed := float64(large.pods) / float64(small.pods)
		for j, f := range large.all {
			if growth := f.value / max(small.all[j].value, f.noise); growth > allowed*tolerance {
				err = errors.Join(err, fmt.Errorf("%s: %.1f times as much for %g times the pods (%d)", f.name, growth, allowed, large.pods))
			}
		}
	}
	return err
}
