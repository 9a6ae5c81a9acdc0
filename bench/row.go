package main

import (
	"cmp"
	"fmt"
	"slices"
)

// row is a stage of one system over all rounds.
type row struct {
	system, name string
	concurrency  int
	stages       []*stage
}

// rows merges the rounds of each stage. Stages appear in the order of their first measurement, and the
// systems of a stage are adjacent.
func (r *report) rows() []*row {
	var all []*row
	for _, s := range r.Stages {
		i := slices.IndexFunc(all, func(x *row) bool {
			return x.system == s.System && x.name == s.Name && x.concurrency == s.Concurrency
		})
		if i < 0 {
			all = append(all, &row{s.System, s.Name, s.Concurrency, nil})
			i = len(all) - 1
		}
		all[i].stages = append(all[i].stages, s)
	}
	order := map[string]int{}
	for i, x := range all {
		if _, ok := order[x.title()]; !ok {
			order[x.title()] = i
		}
	}
	slices.SortStableFunc(all, func(x, y *row) int {
		return cmp.Or(order[x.title()]-order[y.title()],
			slices.Index(r.Systems, x.system)-slices.Index(r.Systems, y.system))
	})
	return all
}

func (x *row) title() string { return title(x.name, x.concurrency) }

func (s *stage) title() string { return title(s.Name, s.Concurrency) }

// title names a step in tables.
func title(name string, concurrency int) string {
	if concurrency == 0 {
		return name
	}
	return fmt.Sprintf("%s, %d at a time", name, concurrency)
}

// sum adds up a figure of all rounds.
func (x *row) sum(f func(*stage) int) int {
	n := 0
	for _, s := range x.stages {
		n += f(s)
	}
	return n
}

func done(s *stage) int { return s.Done }

// perPod divides n by the number of completed pods, or by the number of rounds if there are no such pods.
func (x *row) perPod(n float64) float64 {
	return n / float64(cmp.Or(x.sum(done), len(x.stages)))
}

// times returns the stage's ADD latencies, or its DEL latencies if it has no ADD.
func times(s *stage) []float64 {
	if len(s.Add) > 0 {
		return s.Add
	}
	return s.Del
}

// pooled returns the latencies of all rounds.
func (x *row) pooled() []float64 {
	var all []float64
	for _, s := range x.stages {
		all = append(all, times(s)...)
	}
	return all
}

// quantile returns the smallest value that is at least as large as the fraction q of the values, or 0 if
// there are no values.
func quantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	i := int(q*float64(len(sorted)) + 0.999999)
	return sorted[min(max(i, 1), len(sorted))-1]
}

// rate returns the pods per second of a stage.
func rate(s *stage) float64 {
	if s.Seconds == 0 {
		return 0
	}
	return float64(s.Done) / s.Seconds
}

// median returns the median of a figure over the rounds.
func (x *row) median(f func(*stage) float64) float64 {
	var all []float64
	for _, s := range x.stages {
		all = append(all, f(s))
	}
	return quantile(all, 0.5)
}

// traffic returns the reads and writes of a class per pod.
func (x *row) traffic(class string) (reads, writes float64) {
	changes := x.sum(func(s *stage) int { return s.tally().changes(class) })
	all := x.sum(func(s *stage) int { return s.tally().of(class) })
	return x.perPod(float64(all - changes)), x.perPod(float64(changes))
}

// cpu returns the CPU time of a kind of process, in milliseconds per pod.
func (x *row) cpu(process string) float64 {
	total := 0.0
	for _, s := range x.stages {
		total += s.CPU[process]
	}
	return x.perPod(total * 1000)
}

// ratio holds a figure of one row divided by the same figure of another row, for each round that has both.
type ratio []float64

// ratioOf compares a figure of two rows.
func ratioOf(x, y *row, f func(*stage) float64) ratio {
	var all ratio
	for _, a := range x.stages {
		for _, b := range y.stages {
			if a.Round == b.Round && f(b) > 0 {
				all = append(all, f(a)/f(b))
			}
		}
	}
	return all
}

// String formats the ratio as "median (minimum to maximum)".
func (r ratio) String() string {
	if len(r) == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f (%.2f to %.2f)", quantile(r, 0.5), slices.Min(r), slices.Max(r))
}

// p50 returns the median latency of a stage. It is one of the figures that ratios compare.
func p50(s *stage) float64 { return quantile(times(s), 0.5) }
func p99(s *stage) float64 { return quantile(times(s), 0.99) }

// peak is the greatest resident memory of a process of the system, in MiB.
func peak(s *stage) float64 { return float64(s.Memory.Peak) / 1024 }
