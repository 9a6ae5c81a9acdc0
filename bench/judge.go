package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
)

// requestBudgets returns how many requests agents and controller may send for each pod in a stage of a quick run, in
// the background too. Most budgets are less than one request above the usual count, so that a new request of each pod
// exceeds them. Conflicts between nodes, and the pools' status, make the counts vary.
func requestBudgets() map[string]float64 {
	return map[string]float64{
		amongPlenty: 2.5, amongPlenty + rebuilt: 4.3, amongPlenty + deleted: 3.4, amongPlenty + again: 1.8, amongPlenty + again + deleted: 2.9,
		asManyAsPods: 4.8, asManyAsPods + rebuilt: 3.9, asManyAsPods + deleted: 5.2,
		atFirst: 6.9, samePods: 0.9, onItsNode: 4.9, onItsNode + deleted: 0.9, toTheNext: 6.9, toTheNext + deleted: 0.9, halvedSet: 16,
	}
}

// wrongs returns the failed checks of a Holdfast stage. No check judges a time.
func (s *stage) wrongs() []string {
	var wrong []string
	expect := func(ok bool, format string, args ...any) {
		if !ok {
			wrong = append(wrong, fmt.Sprintf(format, args...))
		}
	}
	all := s.tally()
	expect(s.Failed == 0, "%d calls of the plugin failed: %v", s.Failed, s.Errors)
	expect(s.Done == s.Pods, "%d of %d pods", s.Done, s.Pods)
	expect(s.Doubled == 0, "%d addresses are on two pods", s.Doubled)
	expect(s.Left == 0, "%d pods are gone and hold an address", s.Left)
	// A stage that only deletes pods or recreates sandboxes may send no request at all.
	quiet := strings.HasSuffix(s.Name, deleted) || s.Name == samePods
	expect(s.Audited > 0 || quiet, "the API server saw no request: nothing can be told")
	if budget, ok := requestBudgets()[s.Name]; ok {
		judged := all.of(waited) + all.of(ahead) + all.of(background)
		if s.Name == asManyAsPods+rebuilt {
			// How many addresses change nodes, and how often a waiting ADD looks at the blocks, depends on the host's speed.
			reads, writes := all.ofBlocks()
			judged -= reads + writes
			expect(writes <= 2*s.Pods, "%d writes of blocks for %d pods, and an address changes nodes by two", writes, s.Pods)
		}
		perPod := float64(judged) / float64(s.Pods)
		expect(perPod <= budget, "%.2f requests for each pod, and the budget is %g", perPod, budget)
	}
	switch {
	case strings.HasSuffix(s.Name, deleted):
		expect(all.of(waited) == 0, "%d requests while DEL waits", all.of(waited))
	case strings.HasSuffix(s.Name, again):
		expect(all.of(waited) == 0, "%d requests while ADD waits on a node with leases", all.of(waited))
		// A few endpoints are read because the request that created them was not answered in time.
		read := all[request{background, "get", "spiderendpoints"}]
		expect(4*read <= s.Pods, "%d endpoints were read of %d pods without a claim", read, s.Pods)
	case s.Name == samePods:
		asked := all.of(waited) + all.of(ahead)
		expect(asked == 0, "%d requests for pods that are the same", asked)
		expect(s.Kept == s.Pods, "%d of %d pods kept their address", s.Kept, s.Pods)
	case s.Name == ofPools8 || s.Name == ofPools48 || s.Name == oneOfMany:
		// Taking a lease costs one read and one write, because no other node competes for the block.
		expect(all.of(waited) <= 2*s.Pods, "%d requests while %d ADDs wait for a lease", all.of(waited), s.Pods)
	case s.Name == onItsNode:
		changes := all.changes(waited) + all.changes(ahead)
		expect(changes == 0, "%d changes for pods that come back", changes)
		expect(s.Kept == s.Pods, "%d of %d pods kept their address", s.Kept, s.Pods)
	case s.Name == toTheNext:
		expect(s.Kept == s.Pods, "%d of %d pods kept their address", s.Kept, s.Pods)
	}
	return wrong
}

// suite is the name under which a quick run is counted among the tests.
const suite = "bench"

// judge writes a test result for each stage, and returns an error if any stage fails its checks.
func (r *report) judge(results *testevent.File) error {
	var all []string
	for _, s := range r.Stages {
		wrong, as := s.wrongs(), testevent.Pass
		if len(wrong) > 0 {
			as = testevent.Fail
		}
		results.End(s.Name, as, strings.Join(wrong, "; "), 0)
		for _, w := range wrong {
			all = append(all, s.Name+": "+w)
		}
	}
	if len(r.Stages) == 0 {
		all = append(all, "nothing was measured")
	}
	if len(all) > 0 {
		return errors.New(strings.Join(all, "\n  "))
	}
	return nil
}

// skip records in file that the run was skipped, and why.
func skip(file string, reason error) error {
	fmt.Fprintln(os.Stderr, "bench: skipped:", reason)
	results, err := testevent.Create(file, suite)
	if err != nil {
		return err
	}
	results.End("run", testevent.Skip, reason.Error(), 0)
	return results.Close(nil)
}
