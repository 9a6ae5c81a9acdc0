package main

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/holdfast-ipam/holdfast/lease"
)

// linearizableLimit bounds the check of one history. Histories are short: a
// check takes milliseconds.
const linearizableLimit = 30 * time.Second

// step is one operation on a register. A take sets the register to value, and requires that it was empty or
// already had that value. A leave empties the register.
type step struct {
	take  bool
	value string
	// holder is the value that a leave removes. If holder is empty, a leave removes any value.
	holder string
}

// register is the sequential specification of both kinds of history: a register
// that has one holder at a time.
func register() porcupine.Model {
	return porcupine.Model{
		Init: func() any { return "" },
		Step: func(state, input, _ any) (bool, any) {
			s := input.(step)
			switch {
			case s.take:
				return state == "" || state == s.value, s.value
			case s.holder != "":
				return state == s.holder, ""
			}
			return true, ""
		},
		DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", input) },
	}
}

// addressHistories returns the history of each address: a sandbox takes the
// address at some moment between its ADD and the answer, and leaves it at its
// end.
func addressHistories(events []event) map[string][]porcupine.Operation {
	of := map[string][]porcupine.Operation{}
	for _, e := range events {
		key := e.addr.String()
		switch e.kind {
		case answered:
			of[key] = append(of[key], operation(step{take: true, value: e.sandbox.container}, e.asked, e.at))
		case ended:
			of[key] = append(of[key], operation(step{holder: e.sandbox.container}, e.at, e.at))
		}
	}
	return of
}

// identityHistories returns the history of each StatefulSet identity in each IP family. The pods of an
// identity always take the same address, until the address is released at some moment while no StatefulSet
// wants the ordinal.
func identityHistories(events []event, end time.Time) map[string][]porcupine.Operation {
	of := map[string][]porcupine.Operation{}
	since := map[lease.Identity]time.Time{}
	lapse := func(id lease.Identity, until time.Time) {
		for _, family := range []bool{true, false} {
			key := keyOf(id, family)
			of[key] = append(of[key], operation(step{}, since[id], until))
		}
		delete(since, id)
	}
	for _, e := range events {
		_, unwantedNow := since[e.identity]
		switch {
		case e.kind == answered && e.sandbox.pod.set != nil:
			key := keyOf(e.identity, e.addr.Is4())
			of[key] = append(of[key], operation(step{take: true, value: e.addr.String()}, e.asked, e.at))
		case e.kind == unwanted:
			since[e.identity] = e.at
		case e.kind == wanted && unwantedNow:
			lapse(e.identity, e.at)
		}
	}
	for id := range since {
		lapse(id, end)
	}
	return of
}

func keyOf(id lease.Identity, is4 bool) string {
	if is4 {
		return id.String() + " IPv4"
	}
	return id.String() + " IPv6"
}

func operation(s step, from, to time.Time) porcupine.Operation {
	return porcupine.Operation{Input: s, Call: from.UnixNano(), Return: to.UnixNano()}
}

// checkHistories checks that each history of the run is linearizable,
// independently of the ledger's own checks. It returns the number of histories
// and operations as text.
func (l *ledger) checkHistories() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	addresses, identities := addressHistories(l.events), identityHistories(l.events, time.Now())
	operations := l.linearize(linearAddresses, addresses) + l.linearize(linearIdentities, identities)
	return fmt.Sprintf("porcupine: %d operations in the histories of %d addresses and %d StatefulSet identities", operations, len(addresses), len(identities))
}

// linearize checks histories and returns the number of their operations. The
// caller holds l.mu.
func (l *ledger) linearize(c check, histories map[string][]porcupine.Operation) int {
	operations := 0
	for of, history := range histories {
		operations += len(history)
		addr, _ := netip.ParseAddr(of) // The parse fails for an identity, which has no address to report.
		got := porcupine.CheckOperationsTimeout(register(), history, linearizableLimit)
		l.expectHeld(c, got == porcupine.Ok, addr, "", "the history of %s is not linearizable: %s", of, got)
	}
	return operations
}
