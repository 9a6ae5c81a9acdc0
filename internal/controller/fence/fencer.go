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

// Fencer ends the leases of nodes that are gone. A node is gone if its Node was deleted or replaced by a Node
// with another UID, or if an administrator has tainted it as out of service (KEP-2268). A node that is merely
// unresponsive is never fenced: its pods may still run.
//
// A Fencer remembers only since when each node has been gone. A new leader does not know these times, so it
// restarts the hold-down. Each lease is checked by quorum reads and ended by an update that is conditional on
// the resourceVersion; after an error the caller retries. The methods are safe for concurrent use.
type Fencer struct {
	// Cluster reads and writes the blocks and endpoints in the API server.
	Cluster lease.Cluster
	// HoldDown is how long a node must have been gone continuously before its leases end.
	HoldDown time.Duration
	// Now is the clock that measures how long a node has been gone. It must be monotonic.
	Now func() time.Time
	// Node fetches the named Node by a quorum read, or returns [lease.ErrNotFound].
	Node func(ctx context.Context, name string) (*corev1.Node, error)
	// Pods lists the pods bound to the named node by a quorum read, in all phases and namespaces.
	Pods func(ctx context.Context, node string) ([]corev1.Pod, error)
	// Access returns a function that decides which addresses a namespace may use. Each call of [Fencer.Fence]
	// gets a new function. If Access is nil, every namespace may use every address.
	Access func() NamespaceMayUseFunc

	mu sync.Mutex
	// gone maps the UID of a node to the time when it was first seen gone.
	gone map[string]time.Time
}

// NamespaceMayUseFunc reports whether the pods of a namespace are allowed to use an address.
type NamespaceMayUseFunc = func(ctx context.Context, namespace string, addr netip.Addr) (bool, error)

// EndedLeasesReport lists what [Fencer.Fence] has done to the leases of a node.
type EndedLeasesReport struct {
	// Ended lists the blocks in which the node has no lease any more.
	Ended []string
	// Waiting lists the blocks in which the node keeps addresses, because pods that may use them are still
	// bound to the node.
	Waiting []string
	// Addresses is the number of addresses whose lease has ended.
	Addresses int
	// Rest is how much longer the node must stay gone before its leases can end. Fence reads nothing until
	// that time is over.
	Rest time.Duration
}

// ObserveNode records whether the node that a lease names (lessee) is gone. node is the current Node object of
// that name, or nil. The caller must report every change, because the waiting period [Fencer.HoldDown] restarts
// for a node that returns and goes again. ObserveNode returns true if the node has just gone. The caller then waits for HoldDown
// and calls [Fencer.Fence].
func (f *Fencer) ObserveNode(lessee lease.Node, node *corev1.Node) (justGone bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !isNodeGone(node, lessee.UID) {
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

// isNodeGone reports whether the node with the UID is deleted, replaced or out of service. node is the Node that
// now has its name, or nil.
func isNodeGone(node *corev1.Node, uid string) bool {
	return node == nil || string(node.UID) != uid || cluster.HasOutOfServiceTaint(node)
}

// Fence ends the leases of a node in the named blocks. The node must have been gone for [Fencer.HoldDown],
// and a quorum read must confirm that it is gone. The addresses of pods that are still bound to the node stay
// leased, and all pins stay. A lease whose check fails stays too. The error is then returned together with
// the result for the other leases.
//
// After its last lease has ended, the node is forgotten. For a lease that is found later, the wait starts
// again.
func (f *Fencer) Fence(ctx context.Context, lessee lease.Node, blocks []string) (EndedLeasesReport, error) {
	since, gone := f.nodeGoneSince(lessee)
	if !gone {
		return EndedLeasesReport{}, nil
	}
	if remaining := f.HoldDown - f.Now().Sub(since); remaining > 0 {
		return EndedLeasesReport{Rest: remaining}, nil
	}
	if len(blocks) == 0 {
		f.forgetNode(lessee)
		return EndedLeasesReport{}, nil
	}
	return f.endLeases(ctx, lessee, since, blocks)
}

// endLeases ends the leases of a node that has been gone for [Fencer.HoldDown]. It reads the blocks before
// the Node, and updates each block only if its resourceVersion is unchanged. A node that comes back writes
// each of its blocks before it assigns an address. So either this function sees that the node is back, or the
// update fails.
func (f *Fencer) endLeases(ctx context.Context, lessee lease.Node, since time.Time, blocks []string) (EndedLeasesReport, error) {
	var done EndedLeasesReport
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
	pods := f.newGoneNodePodAddresses(lessee, since, read)
	gone, err := f.lookUpNodeAndPods(ctx, lessee, pods)
	if err != nil || pods.unknownAddressesBlockAllLeases() {
		return EndedLeasesReport{}, errors.Join(append(errs, err, pods.unknownErr)...)
	}
	errs = append(errs, pods.unknownErr)
	if !gone {
		f.forgetNode(lessee)
		return EndedLeasesReport{}, nil
	}
	for _, b := range read {
		had := b.LeasedTo(lessee.UID).Len()
		left, err := endLease(ctx, f.Cluster, b, lessee.UID, pods)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		done.Addresses += had - left
		if left > 0 {
			done.Waiting = append(done.Waiting, b.Name())
		} else {
			done.Ended = append(done.Ended, b.Name())
		}
	}
	if len(done.Ended) == len(blocks) {
		f.forgetNode(lessee)
	}
	return done, errors.Join(errs...)
}

func (f *Fencer) nodeGoneSince(lessee lease.Node) (since time.Time, gone bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	since, gone = f.gone[lessee.UID]
	return since, gone
}

func (f *Fencer) forgetNode(lessee lease.Node) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.gone, lessee.UID)
}

// lookUpNodeAndPods fetches a Node and its pods right before the node's leases are ended. It returns false if
// the node is back. Otherwise it adds the addresses of the node's pods to addrs.
func (f *Fencer) lookUpNodeAndPods(ctx context.Context, lessee lease.Node, addrs *goneNodePodAddresses) (gone bool, err error) {
	node, err := f.Node(ctx, lessee.Name)
	switch {
	case errors.Is(err, lease.ErrNotFound):
		node = nil
	case err != nil:
		return true, fmt.Errorf("read node %s: %w", lessee.Name, err)
	}
	if !isNodeGone(node, lessee.UID) {
		return false, nil
	}
	pods, err := f.Pods(ctx, lessee.Name)
	if err != nil {
		return true, fmt.Errorf("list the pods of node %s: %w", lessee.Name, err)
	}
	if addrs.outOfService = node != nil && string(node.UID) == lessee.UID; !addrs.outOfService {
		addrs.successor = node
	}
	for i := range pods {
		if err := addrs.addPod(ctx, &pods[i]); err != nil {
			return true, err
		}
	}
	return true, nil
}

// endLease ends the lease that the node with the UID has in a block, except for the addresses that pods use. The
// same update pins those of pods without a sandbox. It returns how many addresses stay leased.
func endLease(ctx context.Context, c lease.Cluster, b lease.Block, uid string, pods *goneNodePodAddresses) (left int, err error) {
	ended := b.Fence(uid, pods.used.inBlock(&b))
	left = b.LeasedTo(uid).Len()
	if ended == 0 {
		return left, nil
	}
	for _, r := range pods.pins {
		if b.Prefix().Contains(r.Addr) && ended.Has(lease.Offset(r.Addr)) {
			b.Grant(r)
		}
	}
	if _, err := c.PutBlock(ctx, b); err != nil {
		return left, fmt.Errorf("end a lease in block %s: %w", b.Name(), err)
	}
	return left, nil
}

// addressesUsedByPods is the set of addresses that pods may use. If only a SpiderEndpoint lists an address, the
// value is that endpoint's pod name or virtual machine. Such an address counts as in use only while it is
// pinned to that value. An address with the zero value always counts as in use.
type addressesUsedByPods map[netip.Addr]lease.Identity

// inBlock returns, for each address of the set that lies in the block, whether it counts as in use.
func (u addressesUsedByPods) inBlock(b *lease.Block) map[netip.Addr]bool {
	used := map[netip.Addr]bool{}
	for addr, id := range u {
		if lease.BlockOf(addr) != b.Prefix() {
			continue
		}
		pin, pinned := b.PinAt(addr)
		pinnedToIdentity := pinned && pin.Identity.Same(id)
		used[addr] = id == lease.Identity{} || pinnedToIdentity
	}
	return used
}
