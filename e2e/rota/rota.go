// Package rota selects scenarios for a run. A selection depends on the commit alone, and so is the same on
// every machine.
//
// A file of scenarios names the files and folders of the product that it tests, and the time that one of
// its scenarios takes if that is more than [Usual]:
//
//	//scenario:covers lease/ internal/controller/gc/
//	//scenario:takes 5m
package rota

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/testing/draw"
)

// Usual is the time that a scenario is expected to take on two cores.
const Usual = 40 * time.Second

// Scenario is a test on the cluster.
type Scenario struct {
	Name string
	// Covers lists the paths whose change may break the scenario, beginning with its own file.
	Covers []string
	Takes  time.Duration
	// IsBasic is set if the scenario runs for every commit.
	IsBasic bool
}

// Short returns the basic scenarios, and others whose stated times fit into extra together. Of the others,
// those that cover a changed file come first, and the commit decides between equals.
func Short(all []Scenario, changed []string, commit string, extra time.Duration) (names []string) {
	var touched, others []Scenario
	for _, s := range draw.Shuffled(all, commit, func(s Scenario) string { return s.Name }) {
		switch {
		case s.IsBasic:
			names = append(names, s.Name)
		case s.isTouchedBy(changed):
			touched = append(touched, s)
		default:
			others = append(others, s)
		}
	}
	for _, s := range slices.Concat(touched, others) {
		if s.Takes <= extra {
			names, extra = append(names, s.Name), extra-s.Takes
		}
	}
	slices.Sort(names)
	return names
}

func (s Scenario) isTouchedBy(changed []string) bool {
	return slices.ContainsFunc(changed, func(file string) bool {
		return slices.ContainsFunc(s.Covers, func(path string) bool { return strings.HasPrefix(file, path) })
	})
}

// Share divides the scenarios into shares of about the same stated time, and returns one.
func Share(all []Scenario, share draw.Share) (names []string) {
	filled := make([]time.Duration, share.Of)
	for _, s := range slices.SortedStableFunc(slices.Values(all), func(x, y Scenario) int { return cmp.Compare(y.Takes, x.Takes) }) {
		emptiest := slices.Index(filled, slices.Min(filled))
		if filled[emptiest] += s.Takes; share.Has(emptiest) {
			names = append(names, s.Name)
		}
	}
	return names
}
