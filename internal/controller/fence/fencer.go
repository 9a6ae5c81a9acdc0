package fence

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Fencer ends the leases of nodes that are gone. A node is gone if there is no Node of its
// name, or one with another UID, or if an administrator has tainted it as out of service
// (KEP-2268). A node that only does not respond is never fenced: its pods may still run.
//
// A Fencer remembers since when each node has been gone, and nothing else. Another elected
// agent does not know that, so the hold-down starts again. Each lease is judged by quorum
// reads and ended by a guarded update; after an error the caller calls again. The methods
// may be called at the same time.
type Fencer struct {
	// Cluster is the shared state.
	Cluster lease.Cluster
	// HoldDown is how long a node must have been gone without a break.
	HoldDown time.Duration
	// Now returns the time that hold-downs are measured by. It must not go back.
	Now func() time.Time
	// Node returns the Node of a name by a quorum read, or [lease.ErrNotFound].
	Node func(ctx context.Context, name string) (*corev1.Node, error)
	// Pods returns the pods bound to the node of a name by a quorum read, in all phases
	// and namespaces.
	Pods func(ctx context.Context, node string) ([]corev1.Pod, error)
	// Access returns the function that tells, during one fencing, which addresses a namespace may have. If it is nil, each
	// may have all.
	Access func() IsOpen

	mu sync.Mutex
	// gone is since when a node has been gone, by UID.
	gone map[string]time.Time
}

// IsOpen reports whether the pods of a namespace may have an address.
type IsOpen = func(ctx context.Context, namespace string, addr netip.Addr) (bool, error)

// Result is the result of [Fencer.Fence].
type Result struct {
	// Ended are the blocks in which the node has no lease any more.
	Ended []string
	// Waiting are the blocks in which it keeps the addresses of pods that are still
	// bound to it.
	Waiting []string
	// Addresses is the number of addresses whose lease has ended.
	Addresses int
	// Rest is the rest of the hold-down. Until it is over, nothing is read.
	Rest time.Duration
}

// Observe reports the state of a lessee in a cache: node is the Node that has its name now,
// nil for none. Every change must be reported, because the hold-down starts again for a
// node that comes back and goes. Observe returns true if the node has just gone: then call
// [Fencer.Fence] after the hold-down.
func (f *Fencer) Observe(lessee lease.Node, node *corev1.Node) (news bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !isGone(node, lessee.UID) {
		delete(f.gone, lessee.UID)
		return false
	}
	if _, known := f.gone[lessee.UID]; known {
		return false
	}
	if f.gone == nil {
		f.gone = make(map[string]time.Time)
	}
	f.gone[lessee.UID] = f.Now()
	return true
}

// isGone reports whether the node with the UID is gone. node is the Node that has its name
// now, nil for none.
func isGone(node *corev1.Node, uid string) bool {
	return node == nil || string(node.UID) != uid || cluster.OutOfService(node)
}

// Fence ends the leases of a node in the named blocks, if the node has been gone for the
// hold-down and is gone by a quorum read. Addresses of pods that are still bound to the node
// stay leased, and all pins stay. A lease that cannot be judged because of an error stays,
// and the error is returned beside the result for the others.
//
// After the last lease has ended, the node is forgotten: a lease that is found later gets a
// hold-down of its own.
func (f *Fencer) Fence(ctx context.Context, lessee lease.Node, blocks []string) (Result, error) {
	since, gone := f.since(lessee)
	if !gone {
		return Result{}, nil
	}
	if rest := f.HoldDown - f.Now().Sub(since); rest > 0 {
		return Result{Rest: rest}, nil
	}
	if len(blocks) == 0 {
		f.forget(lessee)
		return Result{}, nil
	}
	return f.fence(ctx, lessee, since, blocks)
}

// fence reads the blocks before the node, and updates the blocks in the version that it
// read. A node that comes back writes each of its blocks before it assigns an address. So
// either the node is found back here, or the update fails.
func (f *Fencer) fence(ctx context.Context, lessee lease.Node, since time.Time, blocks []string) (Result, error) {
	var done Result
	var errs []error
	var read []lease.Block
	for _, name := range blocks {
		b, err := f.Cluster.Block(ctx, name)
		switch {
		case errors.Is(err, lease.ErrNotFound):
			done.Ended = append(done.Ended, name)
		case err != nil:
			errs = append(errs, fmt.Errorf("read block %s: %w", name, err))
		default:
			read = append(read, b)
		}
	}
	pods := f.newBound(lessee, since, read)
	gone, err := f.lookUp(ctx, lessee, pods)
	if err != nil || pods.holdsAll() {
		return Result{}, errors.Join(append(errs, err, pods.unknown)...)
	}
	errs = append(errs, pods.unknown)
	if !gone {
		f.forget(lessee)
		return Result{}, nil
	}
	for _, b := range read {
		had := b.LeasedTo(lessee.UID).Len()
		left, err := endLease(ctx, f.Cluster, b, lessee.UID, pods.held)
		if err == nil {
			done.Addresses += had - left
		}
		switch {
		case err != nil:
			errs = append(errs, err)
		case left > 0:
			done.Waiting = append(done.Waiting, b.Name())
		default:
			done.Ended = append(done.Ended, b.Name())
		}
	}
	if len(done.Ended) == len(blocks) {
		f.forget(lessee)
	}
	return done, errors.Join(errs...)
}

func (f *Fencer) since(lessee lease.Node) (since time.Time, gone bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	since, gone = f.gone[lessee.UID]
	return since, gone
}

func (f *Fencer) forget(lessee lease.Node) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.gone, lessee.UID)
}

// lookUp reads node and pods right before a fencing. It returns false if the node is back,
// and otherwise adds the pods that are bound to it.
func (f *Fencer) lookUp(ctx context.Context, lessee lease.Node, to *bound) (gone bool, err error) {
	node, err := f.Node(ctx, lessee.Name)
	switch {
	case errors.Is(err, lease.ErrNotFound):
		node = nil
	case err != nil:
		return true, fmt.Errorf("read node %s: %w", lessee.Name, err)
	}
	if !isGone(node, lessee.UID) {
		return false, nil
	}
	pods, err := f.Pods(ctx, lessee.Name)
	if err != nil {
		return true, fmt.Errorf("list the pods of node %s: %w", lessee.Name, err)
	}
	if to.shutDown = node != nil && string(node.UID) == lessee.UID; !to.shutDown {
		to.successor = node
	}
	for i := range pods {
		if err := to.add(ctx, &pods[i]); err != nil {
			return true, err
		}
	}
	return true, nil
}

// endLease ends the lease of the node with the UID in a block, except for the addresses in
// held, and returns how many those are. Pins stay.
func endLease(ctx context.Context, c lease.Cluster, b lease.Block, uid string, held inUse) (left int, err error) {
	ended := b.Fence(uid, held.in(&b))
	left = b.LeasedTo(uid).Len()
	if ended == 0 {
		return left, nil
	}
	if _, err := c.PutBlock(ctx, b); err != nil {
		return left, fmt.Errorf("end a lease in block %s: %w", b.Name(), err)
	}
	return left, nil
}

// inUse are addresses that pods may use, each with the identity whose pin it needs: an
// address that only the endpoint of an identity has is in use only as long as it is pinned.
// With the zero Identity it needs no pin.
type inUse map[netip.Addr]lease.Identity

// in returns the addresses of a block, and whether they are in use.
func (u inUse) in(b *lease.Block) map[netip.Addr]bool {
	used := map[netip.Addr]bool{}
	for addr, id := range u {
		if lease.BlockOf(addr) != b.Prefix() {
			continue
		}
		pin, pinned := b.PinAt(addr)
		used[addr] = id == lease.Identity{} || pinned && pin.Identity.Same(id)
	}
	return used
}
