package main

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/feature/audit"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

const (
	// accountLimit bounds the time until every address is accounted for. The longest wait consists of a
	// leader election, the hold-down of the last lost node, and the grace time of a vanished pod.
	accountLimit = holdDown + 3*time.Minute
	// fillLimit is how long pods may wait for the last addresses of a pool.
	fillLimit = 90 * time.Second
)

// account is the last phase of a run, with every component up and no more faults. First, all records must
// agree about the existing pods. Then pods fill every pool to its last address. Finally everything is
// deleted, and no record may remain.
func (w *world) account(ctx context.Context) error {
	for _, it := range []item{
		{agreed, accountLimit, nil, w.disagreements},
		{used, fillLimit, w.fill, w.waitingPods},
		{agreedIn, accountLimit, nil, w.disagreements},
		{emptied, accountLimit, w.deleteAll, w.remains},
	} {
		if err := w.take(ctx, it); err != nil {
			return err
		}
	}
	return nil
}

// item is one step of the final accounting. The optional function do starts the step, and wrong must then
// return no differences within limit.
type item struct {
	check check
	limit time.Duration
	do    func(context.Context) error
	wrong func(context.Context) []string
}

// take runs one step of the final accounting. Remaining differences end the accounting.
func (w *world) take(ctx context.Context, it item) error {
	begun := time.Now()
	if it.do != nil {
		if err := it.do(ctx); err != nil {
			return err
		}
	}
	wrong, last := w.await(ctx, it.limit, it.wrong)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	w.ledger.timed(it.check, time.Since(begun))
	for _, what := range wrong {
		w.ledger.violate(it.check, addrIn(what), "", "still wrong %s after everything was up: %s", it.limit, what)
	}
	if len(wrong) > 0 {
		return errBroken
	}
	w.ledger.expect(it.check, true, netip.Addr{}, "", "")
	w.say("%s (after %.0f s%s)", it.check, time.Since(begun).Seconds(), last)
	return nil
}

// await calls wrong until it returns no differences, at most for limit. It also
// returns the last difference, which explains a long wait.
func (w *world) await(ctx context.Context, limit time.Duration, wrong func(context.Context) []string) (found []string, last string) {
	deadline := time.Now().Add(limit)
	for {
		found = wrong(ctx)
		if len(found) == 0 || time.Now().After(deadline) || !apitest.Pause(ctx, 500*time.Millisecond) {
			return found, last
		}
		last = ", the last to wait for: " + found[len(found)-1]
	}
}

// disagreements returns the pods without an address, the differences between the records, and the journal
// entries in a transitional state.
func (w *world) disagreements(ctx context.Context) []string {
	wrong := w.waitingPods(ctx)
	s := w.snapshot(ctx)
	for _, v := range audit.FindViolations(s) {
		wrong = append(wrong, v.String())
	}
	for _, n := range s.Hosts {
		for _, e := range n.Journal {
			switch {
			case e.State == lessee.Cooling, e.State == lessee.Yielding, e.State == lessee.Placing:
				wrong = append(wrong, fmt.Sprintf("%s is %s on %s", e.Addr, e.State, n.Name))
			case e.State == lessee.Retained && !w.ledger.isWanted(e.Identity()):
				wrong = append(wrong, fmt.Sprintf("%s is retained on %s for %s, which no StatefulSet wants", e.Addr, n.Name, e.Identity()))
			}
		}
	}
	return wrong
}

// waitingPods returns the pods that have no address.
func (w *world) waitingPods(context.Context) []string {
	lives := map[*pod]bool{}
	for _, s := range w.ledger.living(nil) {
		lives[s.pod] = true
	}
	var waiting []string
	for _, p := range w.allPods() {
		if !lives[p] {
			waiting = append(waiting, fmt.Sprintf("pod %s of %s on %s has no address", p.name, p.offer.name, p.node.name))
		}
	}
	slices.Sort(waiting)
	return waiting
}

func (w *world) allPods() []*pod {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []*pod
	for _, p := range w.pods {
		all = append(all, p)
	}
	return all
}

// fill creates as many pods as there are addresses without a pod.
func (w *world) fill(ctx context.Context) error {
	dice := w.dice("fill")
	for _, o := range offers() {
		taken := w.ledger.taken()
		for i, addr := range o.pools[0].addresses() {
			if taken[addr] {
				continue
			}
			if _, err := w.schedule(dice, fmt.Sprintf("fill-%s-%d", o.name, i), o.name, nil); err != nil {
				return err
			}
		}
		// Pools that overlap are filled one after the other. Otherwise pods of
		// the first could take addresses that were counted for the second.
		if wrong, _ := w.await(ctx, fillLimit, w.waitingPods); len(wrong) > 0 {
			return nil // The method take reports these pods.
		}
	}
	return nil
}

// deleteAll deletes every StatefulSet and every pod.
func (w *world) deleteAll(context.Context) error {
	for _, s := range w.sets {
		if err := s.end(); err != nil {
			return err
		}
	}
	all := w.allPods()
	for _, p := range all {
		p.terminate()
	}
	for _, p := range all {
		<-p.gone
	}
	return nil
}

// remains returns the records that are left of deleted pods and StatefulSets.
func (w *world) remains(ctx context.Context) []string {
	wrong := w.disagreements(ctx)
	s := w.snapshot(ctx)
	for _, e := range s.Endpoints {
		wrong = append(wrong, fmt.Sprintf("there is an endpoint of %s", e.Name))
	}
	for _, b := range s.Blocks {
		for _, p := range b.Pins {
			wrong = append(wrong, fmt.Sprintf("%s is pinned for %s", p.Addr, p.Holder()))
		}
	}
	for _, n := range s.Hosts {
		for _, e := range n.Journal {
			wrong = append(wrong, fmt.Sprintf("the journal of %s says %s is %s for %s", n.Name, e.Addr, e.State, e.PodName()))
		}
	}
	for _, p := range s.StoredPools {
		if count := cmp.Or(p.Status.AllocatedIPCount, new(int64(-1))); *count != 0 {
			wrong = append(wrong, fmt.Sprintf("the status of pool %s counts %d addresses", p.Name, *count))
		}
	}
	return wrong
}

// addrIn returns the first address in a text, so that the report can print that address's history.
func addrIn(text string) netip.Addr {
	for _, word := range strings.FieldsFunc(text, func(r rune) bool { return !strings.ContainsRune("0123456789abcdef.:", r) }) {
		if addr, err := netip.ParseAddr(word); err == nil {
			return addr
		}
	}
	return netip.Addr{}
}
