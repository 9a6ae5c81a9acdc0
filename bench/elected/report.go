package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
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
	// elapsed is the time of a whole phase in seconds, which includes the API server's.
	elapsed
	milliseconds
	mebibytes
	allocated
	count
	// perObject is what one request allocates, which must not depend on the cluster. perCluster may follow its size.
	perObject
	perCluster
	// yardstick is a time of [measurement.measureYardstick]. pagerYardstick is the one for phases that list all pods.
	yardstick
	pagerYardstick
)

func (k kind) unit() unit {
	return [...]unit{
		seconds: {" in s", 1, 0.2}, elapsed: {" in s", 1, 0.2}, milliseconds: {" in ms", 0, 5},
		yardstick: {" in s", 1, 0.2}, pagerYardstick: {" in s", 1, 0.2},
		mebibytes: {" in MiB", 0, 1}, allocated: {" in MiB", 0, 10}, count: {"", 0, 10},
		perObject: {" in KiB", 0, 100}, perCluster: {" in KiB", 0, 100},
	}[k]
}

type figure struct {
	name string
	kind
	value float64
	// listings is how often the phase has listed all pods.
	listings int
	// pace is what [withPace] has measured during the phase of a time, or zero.
	pace time.Duration
}

// figures are those of one cluster, in the order of the phases.
type figures struct {
	pods int
	all  []figure
}

func (f *figures) add(name string, k kind, value float64) {
	f.all = append(f.all, figure{name: name + k.unit().name, kind: k, value: value})
}

// shareListings notes how often the phase that has added the figures from the index first on has listed all pods.
func (f *figures) shareListings(first, listings int) {
	for i := first; i < len(f.all); i++ {
		f.all[i].listings = listings
	}
}

// sharePace notes the pace of the phase that has added the figures from the index first on.
func (f *figures) sharePace(first int, pace time.Duration) {
	for i := first; i < len(f.all); i++ {
		if slices.Contains([]kind{seconds, elapsed, milliseconds, yardstick, pagerYardstick}, f.all[i].kind) {
			f.all[i].pace = pace
		}
	}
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
		row(first.name, func(f figures) string { return f.all[i].String() })
	}
	return w.Flush()
}

func (f figure) String() string {
	text := fmt.Sprintf("%.*f", f.unit().decimals, f.value)
	if f.listings > 0 && f.kind == count {
		text += fmt.Sprintf(" (listings: %d)", f.listings)
	}
	return text
}

// growthTo returns how many times a figure grows. Whether pools that come together share one listing of all pods or
// two is a matter of timing, so a phase with listings counts for each. A time counts as if the machine had kept its pace.
func (f figure) growthTo(large figure) float64 {
	slowdown := float64(max(large.pace, 1)) / float64(max(f.pace, 1))
	return large.value / slowdown / float64(max(large.listings, 1)) / max(f.value/float64(max(f.listings, 1)), f.unit().noise)
}

const (
	// tolerance is by how much two measurements of a count or of memory differ. timeTolerance is by how much the
	// growth of the yardstick's time differs between runs on a shared machine.
	tolerance, timeTolerance = 1.25, 1.7
	// objectTolerance is by how much the allocations for one request differ, which include the program's background work.
	objectTolerance = 2
	// mostListings is how often a phase may list all pods.
	mostListings = 2
)

// judge returns an error for each figure that grows faster than the cluster. A time may grow as fast as the yardstick.
// The API server walks all remaining objects for each page, so a phase that lists all pods may last as the pager does.
func (r report) judge() (err error) {
	for i := 1; i < len(r); i++ {
		small, large := r[i-1], r[i]
		ofCluster := float64(large.pods) / float64(small.pods)
		ofTimes, ofPager := ofCluster, ofCluster
		for j, f := range large.all { // The yardstick comes first.
			growth, allowed := small.all[j].growthTo(f), ofCluster*tolerance
			switch {
			case f.kind == yardstick:
				ofTimes = max(ofTimes, growth)
				continue
			case f.kind == pagerYardstick:
				ofPager = growth
				continue
			case f.kind == elapsed && f.listings > 0:
				allowed = max(ofTimes, ofPager) * timeTolerance
			case f.kind == seconds, f.kind == elapsed, f.kind == milliseconds:
				allowed = ofTimes * timeTolerance
			case f.kind == perObject:
				allowed = objectTolerance
			}
			if growth > allowed {
				err = errors.Join(err, fmt.Errorf("%s: %.1f times as much for %g times the pods (%d)", f.name, growth, ofCluster, large.pods))
			}
			if f.kind == count && f.listings > mostListings {
				err = errors.Join(err, fmt.Errorf("%s: %d listings of all pods (%d)", f.name, f.listings, large.pods))
			}
		}
	}
	return err
}
