package main

import (
	"fmt"
	"slices"
)

// These constants say what stands between the runtime and the plugins of a network.
const (
	noMultus    = "none"
	thinMultus  = "thin"
	thickMultus = "thick"
)

// secondInterface names a pod's macvlan interface when the pod's eth0 is in another network.
const secondInterface = "net1"

// chainCase is one combination of the conditions in the scenario "chain".
type chainCase struct {
	IPAM, Multus string
	// Interface is the pod's interface on the underlay.
	Interface string
	// Running is the number of pods that the node already has. Concurrency is the number of concurrent calls.
	Running, Concurrency int
}

// conditions describes the case without its IPAM.
func (c chainCase) conditions() string {
	return fmt.Sprintf("%s, %s, %d at a time", c.situation(), c.multusName(), c.Concurrency)
}

func (c chainCase) situation() string {
	return fmt.Sprintf("%s, %d pods running", c.Interface, c.Running)
}

func (c chainCase) multusName() string {
	if c.Multus == noMultus {
		return "no Multus"
	}
	return c.Multus + " Multus"
}

// withIPAM returns the same conditions with another IPAM.
func (c chainCase) withIPAM(name string) chainCase {
	c.IPAM = name
	return c
}

// chainPeers returns the chosen systems that the scenario "chain" compares Holdfast with. Whereabouts' slices
// change nothing on a single node.
func (o *options) chainPeers() []string {
	return slices.DeleteFunc([]string{hostLocalName, whereaboutsName}, func(name string) bool { return !slices.Contains(o.systems, name) })
}

// chainCases returns the cases of a round with a number of running pods, in the order of their measurement.
// The IPAMs that are compared follow each other, and another one is first in each round.
func (o *options) chainCases(round, running int) []chainCase {
	ipams := append([]string{holdfastName}, o.chainPeers()...)
	var cases []chainCase
	for _, name := range []string{ifname, secondInterface} {
		for _, concurrency := range o.chainConcurrency {
			for _, multus := range []string{thinMultus, thickMultus, noMultus} {
				for i := range ipams {
					c := chainCase{ipams[(i+round-1)%len(ipams)], multus, name, running, concurrency}
					if c.exists() && o.measuresCase(c) {
						cases = append(cases, c)
					}
				}
			}
		}
	}
	return cases
}

// exists reports whether the benchmark has the case. A second interface needs Multus, and so does Whereabouts
// in its documentation.
func (c chainCase) exists() bool {
	needsMultus := c.Interface == secondInterface || c.IPAM == whereaboutsName
	return c.Multus != noMultus || !needsMultus
}

// measuresCase reports whether the run's extent includes a case. The smaller extents have only the lowest and the
// highest concurrency.
func (o *options) measuresCase(c chainCase) bool {
	few, alone := c.Running == o.running[0], c.Concurrency == o.chainConcurrency[0]
	isExtreme := alone || c.Concurrency == o.chainConcurrency[len(o.chainConcurrency)-1]
	switch o.extent {
	case manualExtent:
		return isExtreme && (few || c.Interface == ifname)
	case goalsExtent:
		return isExtreme && c.Interface == ifname && (few || alone && c.Multus == noMultus)
	}
	return true
}

// chainTurn is a round's part with one number of running pods.
type chainTurn struct{ round, running int }

// chainTurns returns the order of the rounds. Filling the node takes long, so it happens once, in the middle of
// the rounds with few pods. A steady drift of the host's speed then affects both halves alike.
func (o *options) chainTurns() []chainTurn {
	var few, others []chainTurn
	for round := 1; round <= o.rounds; round++ {
		few = append(few, chainTurn{round, o.running[0]})
	}
	for _, running := range o.running[1:] {
		for round := 1; round <= o.rounds; round++ {
			others = append(others, chainTurn{round, running})
		}
	}
	return slices.Insert(few, (o.rounds+1)/2, others...)
}
