package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/agent/internal/endpoints"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// blockResyncPeriod is how often the agent looks for leased blocks that are missing from its informer.
const blockResyncPeriod = 30 * time.Second

// leaseWatcher keeps the lessee's view of this node's IPBlocks in step with the API server.
//
//   - That a block is missing in the informer only leads to a quorum read.
//   - A block stays in toReclaim until this node leases the addresses again that its pods use there.
//
// mu guards toReclaim, and is not held during any other call.
type leaseWatcher struct {
	*daemon.Daemon
	lessee *lessee.Lessee
	// changed is called when the lessee knows a new state of a block.
	changed   func()
	endpoints *endpoints.Writer
	// selector selects the IPBlocks in which this node has leases, by a label that contains the node's UID.
	selector string
	informer watch.Informer[*v1alpha1.IPBlock]

	mu        sync.Mutex
	toReclaim []netip.Prefix
}

func newBlockInformer(c *cluster.Client, selector string) watch.Informer[*v1alpha1.IPBlock] {
	return watch.New(c.Kinds().IPBlocks(), &v1alpha1.IPBlock{}, watch.Options[*v1alpha1.IPBlock]{
		Narrow: func(o *metav1.ListOptions) { o.LabelSelector = selector },
	})
}

// list fetches the blocks in which this node has leases, with a quorum read.
func (b *leaseWatcher) list(ctx context.Context) (lessee.Leases, error) {
	list, err := b.Cluster.Kinds().IPBlocks().List(ctx, metav1.ListOptions{LabelSelector: b.selector})
	if err != nil {
		return lessee.Leases{}, fmt.Errorf("list this node's blocks: %w", err)
	}
	leases := lessee.Leases{Version: list.ResourceVersion}
	for i := range list.Items {
		block, err := b.Cluster.FromIPBlock(&list.Items[i])
		if err != nil {
			return lessee.Leases{}, err
		}
		leases.Blocks = append(leases.Blocks, block)
	}
	return leases, nil
}

// watch passes IPBlock events to [lessee.Lessee]. A deletion event may be outdated, so the IPBlock is
// fetched before the event takes effect.
func (b *leaseWatcher) watch(ctx context.Context) error {
	return b.informer.On(
		func(_, is *v1alpha1.IPBlock) {
			block, err := b.Cluster.FromIPBlock(is)
			if err == nil {
				err = b.lessee.Observe(block)
			}
			if err != nil {
				b.Log.Error("invalid IPBlock: its addresses are not used", "block", is.Name, "err", err)
			}
			b.changed()
		},
		func(was *v1alpha1.IPBlock) {
			prefix, err := lease.ParseName(was.Name)
			if err == nil {
				err = b.handleMissing(ctx, prefix)
			}
			if err != nil && ctx.Err() == nil {
				b.Log.Warn("read a block that the watch reports as gone", "block", was.Name, "err", err)
			}
			b.changed()
		})
}

// handleMissing calls [lessee.Lessee.Missing] for an IPBlock that the informer does not have.
// If the node still has leases in the IPBlock afterwards, a user may have deleted it together with
// SpiderEndpoints. The agent then checks the SpiderEndpoints of its own pods, because the controller cannot
// restore them without the deleted pins. If the IPBlock could not be written, resync retries later.
func (b *leaseWatcher) handleMissing(ctx context.Context, prefix netip.Prefix) error {
	err := b.lessee.Missing(ctx, prefix)
	switch leasing := slices.Contains(b.lessee.Leasing(), prefix); {
	case leasing && err == nil:
		b.endpoints.EnqueueRelist()
	case !leasing && err != nil:
		b.reclaimLater(prefix)
	}
	return err
}

// reclaimLater makes resync lease the addresses again that pods of this node use in these blocks. An earlier attempt
// fails if the IPBlock cannot be written, or if another node still leases the addresses after a restore of etcd.
func (b *leaseWatcher) reclaimLater(blocks ...netip.Prefix) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.toReclaim = append(b.toReclaim, blocks...)
}

// resync retries the blocks to reclaim. It then fetches the IPBlocks in which the node has leases but which the
// informer does not have. No event may ever come for such an IPBlock. For example, its lease moved to this node and
// away again while the watch restarted, or the fetch after its last event failed.
func (b *leaseWatcher) resync(ctx context.Context) error {
	b.mu.Lock()
	slices.SortFunc(b.toReclaim, netip.Prefix.Compare)
	due := slices.Compact(b.toReclaim)
	b.toReclaim = nil
	b.mu.Unlock()
	left, err := b.lessee.Reclaim(ctx, due)
	b.reclaimLater(left...)
	if len(left) < len(due) {
		b.endpoints.EnqueueRelist()
	}
	errs := []error{err}
	for _, prefix := range b.lessee.Leasing() {
		if _, seen := b.informer.Get(lease.Name(prefix)); !seen {
			errs = append(errs, b.handleMissing(ctx, prefix))
			b.changed()
		}
	}
	return errors.Join(errs...)
}

// reload reads the node's leases from the API server, and writes each IPBlock back unchanged. The write
// guards against an update that ends a lease: such an update may have been sent while the node was out of
// service, and still be in flight. The write changes the IPBlock's resourceVersion, so that update fails.
// Assigning an address would not stop the update, because an assignment writes no IPBlock.
func (b *leaseWatcher) reload(ctx context.Context) error {
	leases, err := b.list(ctx)
	if err != nil {
		return err
	}
	left := map[netip.Prefix]bool{}
	for _, block := range leases.Blocks {
		stored, err := b.Cluster.PutBlock(ctx, block)
		if errors.Is(err, lease.ErrConflict) {
			continue // Another write has changed the resourceVersion. The block is fetched below.
		}
		if err != nil {
			return fmt.Errorf("write block %s unchanged: %w", block.Name(), err)
		}
		left[block.Prefix()] = true
		if err := b.lessee.Observe(stored); err != nil {
			return err
		}
	}
	for _, prefix := range b.lessee.Leasing() {
		if left[prefix] {
			continue
		}
		if err := b.lessee.Missing(ctx, prefix); err != nil {
			return err
		}
	}
	return nil
}
