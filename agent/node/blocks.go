package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// blockResyncPeriod is how often the agent looks for leased blocks that are missing from its informer.
const blockResyncPeriod = 30 * time.Second

// blockCache caches the IPBlocks in which this node has leases. Its informer selects them by a label that
// contains the node's UID.
type blockCache struct {
	cluster  *cluster.Client
	selector string
	informer watch.Informer[*v1alpha1.IPBlock]
}

func newBlockCache(c *cluster.Client, nodeUID string) *blockCache {
	b := &blockCache{cluster: c, selector: cluster.BlockSelectorForNode(nodeUID)}
	b.informer = watch.New(c.Kinds().IPBlocks(), &v1alpha1.IPBlock{}, watch.Options[*v1alpha1.IPBlock]{
		Narrow: func(o *metav1.ListOptions) { o.LabelSelector = b.selector },
	})
	return b
}

// list fetches the blocks in which this node has leases, with a quorum read.
func (b *blockCache) list(ctx context.Context) (lease.Leases, error) {
	list, err := b.cluster.Kinds().IPBlocks().List(ctx, metav1.ListOptions{LabelSelector: b.selector})
	if err != nil {
		return lease.Leases{}, fmt.Errorf("list this node's blocks: %w", err)
	}
	leases := lease.Leases{Version: list.ResourceVersion}
	for i := range list.Items {
		block, err := b.cluster.FromIPBlock(&list.Items[i])
		if err != nil {
			return lease.Leases{}, err
		}
		leases.Blocks = append(leases.Blocks, block)
	}
	return leases, nil
}

// loadLeases reads the node's leases from the API server, and starts [lease.Lessee] with them. If the journal
// was lost, it also finds out which leased addresses are in use.
func (a *Agent) loadLeases(ctx context.Context, journalLost bool) error {
	leases, err := a.blocks.list(ctx)
	if err != nil {
		return err
	}
	var inUse []lease.Entry
	if journalLost {
		if inUse, err = a.rebuildJournal(ctx, leases.Blocks); err != nil {
			return err
		}
	}
	if journalLost && len(leases.Blocks) > 0 {
		a.Log.Warn("the journal was lost: addresses that may be in use are quarantined",
			"inUse", len(inUse), "blocks", len(leases.Blocks), "duration", lostJournalQuarantineDuration)
	}
	if err := a.lessee.Start(leases, journalLost, inUse, lostJournalQuarantineDuration); err != nil {
		return err
	}
	if journalLost {
		if err := a.markJournalRebuilt(); err != nil {
			return err
		}
		if len(leases.Blocks) > 0 {
			a.metrics.JournalsLost.Inc()
			a.reportLostJournal(len(inUse))
		}
	}
	a.leasesLoaded.Store(true)
	return nil
}

// watchBlocks passes IPBlock events to [lease.Lessee]. A deletion event may be outdated, so the IPBlock is
// fetched before the event takes effect.
func (a *Agent) watchBlocks(ctx context.Context) error {
	return a.blocks.informer.On(
		func(_, is *v1alpha1.IPBlock) {
			block, err := a.Cluster.FromIPBlock(is)
			if err == nil {
				err = a.lessee.Observe(block)
			}
			if err != nil {
				a.Log.Error("invalid IPBlock: its addresses are not used", "block", is.Name, "err", err)
			}
			a.leaseLoop.triggerReconcile()
		},
		func(was *v1alpha1.IPBlock) {
			prefix, err := lease.ParseName(was.Name)
			if err == nil {
				err = a.handleBlockMissingFromInformer(ctx, prefix)
			}
			if err != nil && ctx.Err() == nil {
				a.Log.Warn("read a block that the watch reports as gone", "block", was.Name, "err", err)
			}
			a.leaseLoop.triggerReconcile()
		})
}

// handleBlockMissingFromInformer calls [lease.Lessee.Missing] for an IPBlock that the informer does not have.
// If the node still has leases in the IPBlock afterwards, a user may have deleted it together with
// SpiderEndpoints. The agent then checks the SpiderEndpoints of its own pods, because the controller cannot
// restore them without the deleted pins. If the IPBlock could not be written,
// [Agent.retryLeasingUsedAddresses] retries later.
func (a *Agent) handleBlockMissingFromInformer(ctx context.Context, prefix netip.Prefix) error {
	err := a.lessee.Missing(ctx, prefix)
	switch leasing := slices.Contains(a.lessee.Leasing(), prefix); {
	case leasing && err == nil:
		a.endpoints.EnqueueRelist()
	case !leasing && err != nil:
		a.blocksToReclaim.add(prefix)
	}
	return err
}

// retryLeasingUsedAddresses tries again to lease addresses that pods of this node use. An earlier attempt
// fails if the IPBlock cannot be written, or if another node still leases the addresses after a restore of
// etcd.
func (a *Agent) retryLeasingUsedAddresses(ctx context.Context) error {
	in := a.blocksToReclaim.drain()
	left, err := a.lessee.Reclaim(ctx, in)
	a.blocksToReclaim.add(left...)
	if len(left) < len(in) {
		a.endpoints.EnqueueRelist()
	}
	return err
}

// blockPrefixList is a list of block prefixes that is safe for concurrent use.
type blockPrefixList struct {
	mu       sync.Mutex
	prefixes []netip.Prefix
}

func (l *blockPrefixList) add(prefixes ...netip.Prefix) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.prefixes = append(l.prefixes, prefixes...)
}

// drain empties the list, and returns its blocks sorted and without duplicates.
func (l *blockPrefixList) drain() []netip.Prefix {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.prefixes
	l.prefixes = nil
	slices.SortFunc(taken, netip.Prefix.Compare)
	return slices.Compact(taken)
}

// resyncBlocks fetches the IPBlocks in which the node has leases but which the informer does not have. No
// event may ever come for such an IPBlock. For example, its lease moved to this node and away again while the
// watch restarted, or the fetch after its last event failed. Finally, resyncBlocks compares the IPBlocks with
// the journal, to find any that were deleted while no agent ran.
func (a *Agent) resyncBlocks(ctx context.Context) error {
	errs := []error{a.retryLeasingUsedAddresses(ctx)}
	for _, prefix := range a.lessee.Leasing() {
		if _, seen := a.blocks.informer.Get(lease.Name(prefix)); !seen {
			errs = append(errs, a.handleBlockMissingFromInformer(ctx, prefix))
			a.leaseLoop.triggerReconcile()
		}
	}
	a.evictAddressesInFormerSubnets()
	changed, err := a.lessee.Reaffirm(ctx, a.hasLivePod)
	if changed {
		a.endpoints.EnqueueRelist()
	}
	return errors.Join(append(errs, err)...)
}

// reloadLeases reads the node's leases from the API server, and writes each IPBlock back unchanged. The write
// guards against an update that ends a lease: such an update may have been sent while the node was out of
// service, and still be in flight. The write changes the IPBlock's resourceVersion, so that update fails.
// Assigning an address would not stop the update, because an assignment writes no IPBlock.
func (a *Agent) reloadLeases(ctx context.Context) error {
	leases, err := a.blocks.list(ctx)
	if err != nil {
		return err
	}
	left := map[netip.Prefix]bool{}
	for _, b := range leases.Blocks {
		stored, err := a.Cluster.PutBlock(ctx, b)
		if errors.Is(err, lease.ErrConflict) {
			continue // Another write has changed the resourceVersion. The block is fetched below.
		}
		if err != nil {
			return fmt.Errorf("write block %s unchanged: %w", b.Name(), err)
		}
		left[b.Prefix()] = true
		if err := a.lessee.Observe(stored); err != nil {
			return err
		}
	}
	for _, prefix := range a.lessee.Leasing() {
		if left[prefix] {
			continue
		}
		if err := a.lessee.Missing(ctx, prefix); err != nil {
			return err
		}
	}
	return nil
}
