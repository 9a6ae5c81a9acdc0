// Package rota selects the scenarios that `make test` adds to the ones that it always runs, so that no
// scenario stays broken unseen until the next soak.
//
// A file of scenarios names the files and folders of the product that it tests, and the time that one of
// its scenarios takes if that is more than [Usual]:
//
//	//scenario:covers lease/ internal/controller/gc/
//	//scenario:takes 5m
package rota

import (
	"cmp"
	"hash/crc32"
	"slices"
	"strings"
	"time"
)

// Usual is the time that a scenario is expected to take on two cores.
const Usual = 40 * time.Second

// Scenario is a test on the cluster that -short would skip.
type Scenario struct {
	Name string
	// Covers lists the paths whose change may break the scenario, beginning with its own file.
	Covers []string
	Takes  time.Duration
}

// Pass is the last run of a scenario that passed on this host.
type Pass struct {
	At   time.Time
	Took time.Duration
}

// Select returns scenarios that fit into a time together. It takes turns between the scenarios that cover
// a changed file and the others, and in each group begins with the one that has waited longest. The
// commit orders scenarios that have never passed here, so hosts without a history rotate too.
func Select(all []Scenario, changed []string, passes map[string]Pass, commit string, within time.Duration) (names []string) {
	place := func(s Scenario) uint32 { return crc32.ChecksumIEEE([]byte(s.Name+commit)) * 2654435761 }
	byWait := slices.SortedFunc(slices.Values(all), func(x, y Scenario) int {
		return cmp.Or(passes[x.Name].At.Compare(passes[y.Name].At), cmp.Compare(place(x), place(y)))
	})
	var touched, others []Scenario
	for _, s := range byWait {
		if s.isTouchedBy(changed) {
			touched = append(touched, s)
		} else {
			others = append(others, s)
		}
	}
	takeFirstThatFits := func(group *[]Scenario) {
		for len(*group) > 0 {
			s := (*group)[0]
			*group = (*group)[1:]
			if takes := cmp.Or(passes[s.Name].Took, s.Takes); takes <= within {
				names, within = append(names, s.Name), within-takes
				return
			}
		}
	}
	for len(touched)+len(others) > 0 {
		takeFirstThatFits(&touched)
		takeFirstThatFits(&others)
	}
	return names
}

func (s Scenario) isTouchedBy(changed []string) bool {
	return slices.ContainsFunc(changed, func(file string) bool {
		return slices.ContainsFunc(s.Covers, func(path string) bool { return strings.HasPrefix(file, path) })
	})
}
