package lease

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// The pods of a virtual machine have names of their own, and two of them use its address during a migration. Only
// the later one is protected by a lease and a journal. Labels and owners cannot tell which other pods use the
// address, because a tenant can change them. So the pin records each pod before the pod is answered.

// Bearer is a pod that may use a pinned address, in the namespace of the pin.
type Bearer struct{ Name, UID string }

func (b Bearer) String() string { return b.Name + "/" + b.UID }

// Bearers is the list of a pin's bearers, with spaces between them.
type Bearers string

const (
	// unknownBearers is an element of a list that was begun when the pin existed already: an agent of an earlier release
	// has written the block, or the pin was written again.
	unknownBearers = "?"
	// maxBearers is how many pods may use one address at the same time.
	maxBearers = 4
)

// BearersOf returns the complete list of one pod.
func BearersOf(pod Bearer) Bearers { return Bearers(pod.String()) }

// All returns the pods of the list.
func (b Bearers) All() (pods []Bearer) {
	for text := range strings.FieldsSeq(string(b)) {
		if name, uid, ok := strings.Cut(text, "/"); ok {
			pods = append(pods, Bearer{name, uid})
		}
	}
	return pods
}

// Complete reports whether no other pod was answered with the address.
func (b Bearers) Complete() bool { return b != "" && !strings.HasPrefix(string(b), unknownBearers) }

// Has reports whether a pod is in the list.
func (b Bearers) Has(pod Bearer) bool { return slices.Contains(b.All(), pod) }

// with returns the list with one more pod, and without those that have ended.
func (b Bearers) with(pod Bearer, ended []Bearer) (Bearers, error) {
	var texts []string
	pods := slices.DeleteFunc(b.All(), func(o Bearer) bool { return o == pod || slices.Contains(ended, o) })
	if len(pods) >= maxBearers {
		return b, fmt.Errorf("%d pods have the address already: delete one of %v", len(pods), pods)
	}
	if !b.Complete() {
		texts = append(texts, unknownBearers)
	}
	for _, o := range append(pods, pod) {
		texts = append(texts, o.String())
	}
	return Bearers(strings.Join(texts, " ")), nil
}

// SetBearers replaces the bearers of an address's pin, if there is one.
func (b *Block) SetBearers(addr netip.Addr, bearers Bearers) {
	for i := range b.Pins {
		if b.Pins[i].Addr == addr {
			b.Pins[i].Bearers = bearers
		}
	}
}

// bearer returns the pod of an entry.
func (e *Entry) bearer() Bearer { return Bearer{e.Bearer, e.Owner.PodUID} }

func (r *Request) bearer() Bearer { return Bearer{r.Bearer, r.Owner.PodUID} }

// lacks reports whether a pin has yet to record a pod. A pod with the name of its identity needs no record.
func (p *Pin) lacks(pod Bearer) bool { return pod.Name != "" && !p.Bearers.Has(pod) }

// bearing returns the change of a block that records a pod in a pin. It looks up the other pods of the pin, and the
// change drops those that have ended if this node leases the address. No other node may.
func (l *Lessee) bearing(ctx context.Context, pin Pin, pod Bearer) (func(*Block) error, error) {
	if !pin.lacks(pod) {
		return func(*Block) error { return nil }, nil
	}
	var ended []Bearer
	for _, other := range pin.Bearers.All() {
		at, err := l.cluster.PodAt(ctx, pin.Identity.Namespace, other.Name)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return nil, fmt.Errorf("look %s/%s up: %w", pin.Identity.Namespace, other.Name, err)
		}
		if at.UID != other.UID || at.Finished {
			ended = append(ended, other)
		}
	}
	return func(b *Block) error {
		now, _ := b.PinAt(pin.Addr)
		var dropped []Bearer
		if b.LeasedTo(l.node.UID).Has(Offset(pin.Addr)) {
			dropped = ended
		}
		bearers, err := now.Bearers.with(pod, dropped)
		b.SetBearers(pin.Addr, bearers)
		return err
	}, nil
}

// TakeBack takes over the address of an entry again, whose pod still uses it. It goes by the identity in the entry, and
// needs no endpoint: that shows the pod which had the lease last.
func (l *Lessee) TakeBack(ctx context.Context, e *Entry) error {
	r := Request{Owner: e.Owner, Namespace: e.Namespace, Pod: e.Pod, Kind: e.Kind, Bearer: e.Bearer}
	done, err := l.lockIdentity(ctx, r.identity())
	if err != nil {
		return err
	}
	defer done()
	if err := l.Ready(); err != nil {
		return err
	}
	ok, err := l.takePinned(ctx, &r, &EndpointAddress{Addr: e.Addr, Detail: e.Detail})
	if !ok {
		return err
	}
	l.unreserve([]Entry{*e})
	l.cool()
	return l.flush()
}
