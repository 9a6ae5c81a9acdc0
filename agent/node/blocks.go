package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// lostPeriod is how often the agent looks for blocks that the watch is missing.
const lostPeriod = 30 * time.Second

// blocks caches the blocks in which this node has leases, by a watch on its label.
type blocks struct {
	cluster  *cluster.Client
	selector string
	informer watch.Informer[*v1alpha1.IPBlock]
}

func newBlocks(c *cluster.Client, nodeUID string) *blocks {
	b := &blocks{cluster: c, selector: cluster.LesseeSelector(nodeUID)}
	b.informer = watch.New(c.Kinds().IPBlocks(), &v1alpha1.IPBlock{}, watch.Options[*v1alpha1.IPBlock]{
		Narrow: func(o *metav1.ListOptions) { o.LabelSelector = b.selector },
	})
	return b
}

// list returns the blocks by a quorum read.
func (b *blocks) list(ctx context.Context) (lease.Leases, error) {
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

// learn reads the node's leases and passes them to the lessee. If the journal was lost, it
// also finds out which of their addresses are in use.
func (a *Agent) learn(ctx context.Context, lost bool) error {
	leases, err := a.blocks.list(ctx)
	if err != nil {
		return err
	}
	var inUse []lease.Entry
	if lost && len(leases.Blocks) > 0 {
		if inUse, err = a.rebuildJournal(ctx, leases.Blocks); err != nil {
			return err
		}
		a.Log.Warn("the journal was lost: addresses that may be in use are quarantined",
			"inUse", len(inUse), "blocks", len(leases.Blocks), "duration", quarantine)
	}
	if err := a.lessee.Start(leases, lost, inUse, quarantine); err != nil {
		return err
	}
	if lost {
		if err := a.complete(); err != nil {
			return err
		}
		if len(leases.Blocks) > 0 {
			a.metrics.JournalsLost.Inc()
			a.reportLostJournal(len(inUse))
		}
	}
	a.learned.Store(true)
	return nil
}

// quarantine is how long an address that a lost journal may have assigned stays unused if
// neither a pod's status nor an endpoint names it.
const quarantine = 10 * time.Minute

// rebuildJournal returns the entries of the addresses in use, for a node that leases in blocks and has
// lost its journal.
//
// The pods are listed by a quorum read. A watch may begin with an old state of the API server's cache: the
// address of a pod that it does not show would be free after the quarantine.
func (a *Agent) rebuildJournal(ctx context.Context, blocks []lease.Block) ([]lease.Entry, error) {
	pods, err := cluster.PodsOn(ctx, a.Kube, a.node.Name)
	if err != nil {
		return nil, fmt.Errorf("list this node's pods: %w", err)
	}
	j := holder.Journal{Node: a.node, Blocks: blocks, DetailOf: a.pools.detailOf, Open: a.isOpen, Now: a.Now()}
	for i := range pods {
		if pods[i].Spec.HostNetwork {
			continue
		}
		id := a.identityOf(&pods[i])
		endpoint, err := a.Cluster.Endpoint(ctx, pods[i].Namespace, pods[i].Name)
		// A pod may have got the label of a virtual machine after its addresses.
		if cluster.IgnoreNotFound(err) == nil && id.Name != pods[i].Name && endpoint.PodUID != string(pods[i].UID) {
			endpoint, err = a.Cluster.Endpoint(ctx, pods[i].Namespace, id.Name)
		}
		if cluster.IgnoreNotFound(err) != nil {
			return nil, err
		}
		j.Add(&pods[i], id, &endpoint)
	}
	for c := range j.Contested() {
		at, err := a.Cluster.PodAt(ctx, c.By.Namespace, c.By.Pod)
		if cluster.IgnoreNotFound(err) != nil {
			return nil, err
		}
		c.Over = err != nil || at.UID != c.PodUID || at.Finished
	}
	return j.Entries(), nil
}

// isOpen reports whether the pods of a namespace may have an address, by the caches.
func (a *Agent) isOpen(namespace string, addr netip.Addr) bool {
	var labels map[string]string
	if stored, err := a.namespaces.get(namespace); err == nil {
		labels = stored.Labels
	}
	return holder.IsOpen(a.pools.List(), namespace, labels, addr)
}

// reportLostJournal writes an event about a lost journal. found is how many of its addresses are
// known to be in use.
func (a *Agent) reportLostJournal(found int) {
	a.Events.Eventf(a.nodeReference(), corev1.EventTypeWarning, "JournalLost",
		"the record of this node's addresses was lost. %d addresses that pods have were found again, and the others are assigned again after %s. Is the directory of the journal kept when the node restarts?",
		found, quarantine)
}

// watchBlocks passes the events of the watch to the lessee. A block that the watch reports
// as gone is read first.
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
			a.leases.trigger()
		},
		func(was *v1alpha1.IPBlock) {
			prefix, err := lease.ParseName(was.Name)
			if err == nil {
				err = a.missing(ctx, prefix)
			}
			if err != nil && ctx.Err() == nil {
				a.Log.Warn("read a block that the watch reports as gone", "block", was.Name, "err", err)
			}
			a.leases.trigger()
		})
}

// missing calls [lease.Lessee.Missing] for a block that the watch does not show. If the lessee leases in the
// block afterwards, a user may have deleted the block together with SpiderEndpoints. The controller cannot
// restore a SpiderEndpoint without the pins of its addresses, so the agent checks those of the node's pods
// itself. If the lessee could not write the block, [Agent.findUnclaimed] tries again.
func (a *Agent) missing(ctx context.Context, prefix netip.Prefix) error {
	err := a.lessee.Missing(ctx, prefix)
	switch leasing := slices.Contains(a.lessee.Leasing(), prefix); {
	case leasing && err == nil:
		a.endpoints.ListSoon()
	case !leasing && err != nil:
		a.unclaimed.add(prefix)
	}
	return err
}

// findUnclaimed tries again to lease the addresses that pods of this node have: another node had not
// given them back after a restore, or their block could not be written.
func (a *Agent) findUnclaimed(ctx context.Context) error {
	in := a.unclaimed.take()
	left, err := a.lessee.Reclaim(ctx, in)
	a.unclaimed.add(left...)
	if len(left) < len(in) {
		a.endpoints.ListSoon()
	}
	return err
}

// blockList is a list of blocks that goroutines share.
type blockList struct {
	mu       sync.Mutex
	prefixes []netip.Prefix
}

func (l *blockList) add(prefixes ...netip.Prefix) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.prefixes = append(l.prefixes, prefixes...)
}

// take empties the list, and returns each of its blocks once, in order.
func (l *blockList) take() []netip.Prefix {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken := l.prefixes
	l.prefixes = nil
	slices.SortFunc(taken, netip.Prefix.Compare)
	return slices.Compact(taken)
}

// findLost reads the blocks in which the lessee has leases and which the cache does not
// have. For some of them no event comes: the block may have been leased here and elsewhere
// again while the watch restarted, or the read after its last event failed. A block may also have been
// deleted while no agent ran, so findLost then compares the blocks with the journal.
func (a *Agent) findLost(ctx context.Context) error {
	errs := []error{a.findUnclaimed(ctx)}
	for _, prefix := range a.lessee.Leasing() {
		if _, seen := a.blocks.informer.Get(lease.Name(prefix)); !seen {
			errs = append(errs, a.missing(ctx, prefix))
			a.leases.trigger()
		}
	}
	a.leaveFormerParts()
	changed, err := a.lessee.Reaffirm(ctx, a.hasLivePod)
	if changed {
		a.endpoints.ListSoon()
	}
	return errors.Join(append(errs, err)...)
}

// relearn reads the node's leases without the watch, and writes each block unchanged. While
// the node was out of service, an update may have been sent that ends a lease. Assigning an
// address writes no block, so it would not stop that update; this write does, because it
// changes the version.
func (a *Agent) relearn(ctx context.Context) error {
	leases, err := a.blocks.list(ctx)
	if err != nil {
		return err
	}
	left := map[netip.Prefix]bool{}
	for _, b := range leases.Blocks {
		stored, err := a.Cluster.PutBlock(ctx, b)
		if errors.Is(err, lease.ErrConflict) {
			continue // another write has changed the version; the block is read below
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
