package leasetest

import (
	"fmt"
	"math/rand/v2"
	"sync"
)

// Call is one call of a method of a [Cluster], as its fault function sees it.
type Call struct {
	// N counts the calls of a cluster from 1.
	N int
	// Method is the name of the method: "Block", "PutBlock", and so on.
	Method string
	// Object is the block's name, or "namespace/name" of an endpoint or pod.
	Object string
}

// Write reports whether the call is one that writes.
func (c Call) Write() bool {
	switch c.Method {
	case "PutBlock", "DeleteBlock", "PutEndpoint", "DeleteEndpoint":
		return true
	}
	return false
}

// Kind is the kind of a fault.
type Kind int

// These are the kinds of faults. None and Conflict do not affect a read. With any other kind, a read fails
// with an error that package lease does not define.
const (
	// None means that the call has no fault.
	None Kind = iota
	// Conflict means that another client changes the object just before the write, which then fails. Only the
	// version changes.
	Conflict
	// Refused means that the write is refused for a reason other than its content.
	Refused
	// Lost means that the write never reaches the cluster, and the caller gets no response.
	Lost
	// AnswerLost means that the write takes effect, but its response is lost.
	AnswerLost
	// Late means that the response is lost, and the write is delivered later: after Fault.After more calls,
	// or at [Cluster.Land]. It takes effect only if the object's version has not changed by then.
	Late
	// Invalid means that the write is refused for its content, as by a schema.
	Invalid
)

// Fault is the fault of a call. The zero Fault is none.
type Fault struct {
	Kind Kind
	// After is the number of further calls by which a Late write is delayed. With 0 the write waits for
	// [Cluster.Land].
	After int
}

// Odds are the probabilities of the faults, each from 0 to 1. A call gets at most one fault.
type Odds struct {
	Conflict, Refused, Lost, AnswerLost, Late float64
	// LateBy is the greatest Fault.After that is drawn, at least 1.
	LateBy int
}

// Seeded returns a fault function for [NewCluster] that draws from a
// generator with the seed. One seed is one sequence of faults.
func Seeded(seed uint64, odds Odds) func(Call) Fault {
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(seed, 0))
	return func(Call) Fault {
		mu.Lock()
		defer mu.Unlock()
		draw, after := random.Float64(), 1+random.IntN(max(odds.LateBy, 1))
		for _, f := range []struct {
			odds float64
			Fault
		}{
			{odds.Conflict, Fault{Kind: Conflict}},
			{odds.Refused, Fault{Kind: Refused}},
			{odds.Lost, Fault{Kind: Lost}},
			{odds.AnswerLost, Fault{Kind: AnswerLost}},
			{odds.Late, Fault{Kind: Late, After: after}},
		} {
			if draw -= f.odds; draw < 0 {
				return f.Fault
			}
		}
		return Fault{}
	}
}

// errLost is the error of a call with an unknown outcome.
func errLost(c Call) error {
	return fmt.Errorf("%s %s: connection lost before the answer", c.Method, c.Object)
}
