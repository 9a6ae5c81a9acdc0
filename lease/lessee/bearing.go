package lessee

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-ipam/holdfast/lease"
)

// recordBearers adds the pods of assigned entries to the pins of their identities. A full list stays as it is, until
// [Lessee.Reaffirm] finds out which of its pods have ended.
func recordBearers(b *lease.Block, journal []Entry) {
	for _, e := range journal {
		pin, _ := b.PinAt(e.Addr)
		if e.State != Assigned || !pin.Identity.Same(e.Identity()) || !pin.NeedsRecordOfPod(e.podAsBearer()) {
			continue
		}
		if bearers, err := pin.Bearers.WithPod(e.podAsBearer(), nil); err == nil {
			b.SetBearers(e.Addr, bearers)
		}
	}
}

// podAsBearer returns the entry's pod in the form in which a pin records it.
func (e *Entry) podAsBearer() lease.Bearer { return lease.Bearer{Name: e.Bearer, UID: e.Owner.PodUID} }

func (r *Request) podAsBearer() lease.Bearer {
	return lease.Bearer{Name: r.Bearer, UID: r.Owner.PodUID}
}

// prepareRecordingPodInPin returns a block change that adds pod to the pods recorded in the pin. Beforehand,
// prepareRecordingPodInPin asks the API server which of the recorded pods have ended. The change removes those
// pods only if this node leases the address, because no other node may remove them.
func (l *Lessee) prepareRecordingPodInPin(ctx context.Context, pin lease.Pin, pod lease.Bearer) (func(*lease.Block) error, error) {
	if !pin.NeedsRecordOfPod(pod) {
		return func(*lease.Block) error { return nil }, nil
	}
	var ended []lease.Bearer
	for _, other := range pin.Bearers.All() {
		at, err := l.cluster.PodAt(ctx, pin.Identity.Namespace, other.Name)
		if err != nil && !errors.Is(err, lease.ErrNotFound) {
			return nil, fmt.Errorf("look %s/%s up: %w", pin.Identity.Namespace, other.Name, err)
		}
		if at.UID != other.UID || at.Finished {
			ended = append(ended, other)
		}
	}
	return func(b *lease.Block) error {
		now, _ := b.PinAt(pin.Addr)
		var dropped []lease.Bearer
		if b.IsLeasedTo(l.node.UID, pin.Addr) {
			dropped = ended
		}
		bearers, err := now.Bearers.WithPod(pod, dropped)
		b.SetBearers(pin.Addr, bearers)
		return err
	}, nil
}

// TakeBack moves the lease of an entry's address back to this node, because the entry's pod still uses the
// address. TakeBack finds the pin's owner in the journal entry. The SpiderEndpoint would not do, because it
// shows the pod whose node leased the address last.
func (l *Lessee) TakeBack(ctx context.Context, e *Entry) error {
	r := Request{Owner: e.Owner, Namespace: e.Namespace, Pod: e.Pod, Kind: e.Kind, Bearer: e.Bearer}
	done, err := l.identities.lock(ctx, r.Identity())
	if err != nil {
		return err
	}
	defer done()
	if err := l.Ready(); err != nil {
		return err
	}
	ok, err := l.obtainPinnedAddr(ctx, &r, &lease.EndpointAddress{Addr: e.Addr, Detail: e.Detail})
	if !ok {
		return err
	}
	l.stock.unreserve(e.Addr)
	l.expireCoolDowns()
	return l.journal.flush()
}

// IsOnlyBearer reports whether the pin of the entry's address is known to record no pod but the entry's. No other
// pod of the virtual machine uses the address then. IsOnlyBearer makes no request.
func (l *Lessee) IsOnlyBearer(e *Entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	pin, _ := l.cache.pinAt(e.Addr)
	return pin.Bearers == lease.BearersOf(e.podAsBearer())
}
