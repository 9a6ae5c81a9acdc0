package leasetest

import (
	"cmp"
	"slices"
	"sync"
	"testing/synctest"
)

// Director decides the order in which concurrent operations make their calls: each call waits at a gate until
// the director lets it pass, one at a time. It works within a bubble of testing/synctest, which shows when
// all goroutines are blocked. C describes a call, and V is the verdict that says how the call continues. Only
// the directing goroutine may call methods other than Wait.
type Director[C, V any] struct {
	mu      sync.Mutex
	gates   []*Gate[C, V]
	running []*Operation
}

// Gate is a call that is blocked in [Director.Wait] until the director lets it pass.
type Gate[C, V any] struct {
	// Key orders the calls that wait. It depends on the run alone, and not on
	// which goroutine came first.
	Key  string
	Call C
	open chan V
}

// Wait blocks until the director lets the call pass, and returns the director's verdict.
func (d *Director[C, V]) Wait(key string, call C) V {
	g := &Gate[C, V]{Key: key, Call: call, open: make(chan V)}
	d.mu.Lock()
	d.gates = append(d.gates, g)
	d.mu.Unlock()
	return <-g.open
}

// Waiting waits until all other goroutines are blocked, and returns the gates of the waiting calls, sorted by
// key.
func (d *Director[C, V]) Waiting() []*Gate[C, V] {
	synctest.Wait()
	d.mu.Lock()
	defer d.mu.Unlock()
	slices.SortStableFunc(d.gates, func(x, y *Gate[C, V]) int { return cmp.Compare(x.Key, y.Key) })
	return slices.Clone(d.gates)
}

// Pass lets a waiting call continue with the verdict, and waits until all other goroutines are blocked again.
func (d *Director[C, V]) Pass(g *Gate[C, V], verdict V) {
	d.mu.Lock()
	d.gates = slices.DeleteFunc(d.gates, func(o *Gate[C, V]) bool { return o == g })
	d.mu.Unlock()
	g.open <- verdict
	synctest.Wait()
}

// Operation is a goroutine that [Director.Begin] has started, and whose calls wait at gates.
type Operation struct {
	// end is set when the operation has returned.
	end   func()
	ended bool
}

// Ended reports whether [Director.Reap] has processed the end of the operation.
func (o *Operation) Ended() bool { return o.ended }

// Begin starts run in a new goroutine. [Director.Reap] later calls the function that run returns.
func (d *Director[C, V]) Begin(run func() (end func())) *Operation {
	op := &Operation{}
	d.running = append(d.running, op)
	go func() {
		end := run()
		d.mu.Lock()
		defer d.mu.Unlock()
		op.end = end
	}()
	return op
}

// Reap waits until all other goroutines are blocked, and calls the end functions of the operations that have
// returned, in the order in which the operations began.
func (d *Director[C, V]) Reap() {
	for {
		synctest.Wait()
		d.mu.Lock()
		i := slices.IndexFunc(d.running, func(op *Operation) bool { return op.end != nil })
		d.mu.Unlock()
		if i < 0 {
			return
		}
		op := d.running[i]
		d.running = slices.Delete(d.running, i, i+1)
		op.ended = true
		op.end()
	}
}

// Running returns how many operations have not ended.
func (d *Director[C, V]) Running() int { return len(d.running) }
