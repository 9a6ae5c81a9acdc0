package endpoints

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Write reconciles the endpoint for a queue key with the journal.
func (w *Writer) Write(ctx context.Context, key string) error {
	if key == relistQueueKey {
		return w.RefillCacheFromList(ctx)
	}
	namespace, name, err := cache.SplitMetaNamespaceKey(key)
	if err != nil {
		return err
	}
	f := w.cachedFacts(subject{namespace, name, name, queued})
	if f.needsLatePinning() {
		if err = w.Lessee.Adopt(ctx, identity.RuntimePodUID(f.pod)); err != nil {
			f.occasion = pinningFailed
		}
	}
	for _, s := range f.subjects() {
		err = errors.Join(err, w.reconcile(ctx, s))
	}
	return err
}

// RewriteAfterEtcdRestore rewrites the SpiderEndpoints of all pinned addresses in the journal. The agent
// calls it after etcd was restored from a snapshot.
func (w *Writer) RewriteAfterEtcdRestore(ctx context.Context) error {
	subjects := map[subject]bool{}
	for _, e := range w.Lessee.Where(isPinnedHere) {
		subjects[subject{e.Namespace, e.Pod, e.Pod, etcdRestored}] = true
	}
	var errs []error
	for s := range subjects {
		if err := w.reconcile(ctx, s); err != nil {
			errs = append(errs, fmt.Errorf("endpoint %s/%s: %w", s.namespace, s.name, err))
		}
	}
	return errors.Join(errs...)
}

// reconcile makes one endpoint what [next] says. It starts from the cached object, and reads the stored one only if a
// rule needs that, or after a conflict.
func (w *Writer) reconcile(ctx context.Context, s subject) error {
	f := w.cachedFacts(s)
	for {
		d, missing, undecided := next(f)
		if missing != nil {
			f = w.fetch(ctx, f, missing)
			continue
		}
		err := w.apply(ctx, f, &d)
		if !errors.Is(err, lease.ErrConflict) || f.read.known {
			return errors.Join(undecided, err)
		}
		if f = w.fetch(ctx, f, &need{fact: &f.read}); f.read.err != nil {
			return f.read.err
		}
	}
}

func (w *Writer) apply(ctx context.Context, f *facts, d *draft) (err error) {
	// The journal comes first, because an address that has left the endpoint is not looked for again.
	for _, e := range d.unassign {
		if err := w.Lessee.Unassign(e); err != nil {
			return err
		}
	}
	stored := f.stored
	switch d.action {
	case put:
		if stored, err = w.View.PutEndpoint(ctx, d.Endpoint); err != nil {
			return fmt.Errorf("write the endpoint: %w", err)
		}
	case remove:
		err := w.View.DeleteEndpoint(ctx, stored)
		wasStale := !f.read.known && (errors.Is(err, lease.ErrConflict) || errors.Is(err, lease.ErrNotFound))
		if err != nil && !wasStale {
			return fmt.Errorf("delete the endpoint: %w", err)
		}
		fallthrough
	case forget:
		w.View.forget(nameOf(&stored))
	}
	w.View.confirm(&stored, d.confirmed)
	return nil
}

// fetch returns the facts with the one that was missing. A request that fails is a fact too.
func (w *Writer) fetch(ctx context.Context, f *facts, missing *need) *facts {
	switch missing.fact {
	case &f.read:
		e, err := w.View.Endpoint(ctx, f.namespace, f.name)
		if cluster.IgnoreNotFound(err) != nil {
			f.read = answer(e, fmt.Errorf("read the endpoint: %w", err))
			break
		}
		if e.Version != f.stored.Version { // All other facts may be older than this version.
			entry := w.View.entry(types.NamespacedName{Namespace: f.namespace, Name: f.name})
			entry.stored, entry.wasCached, entry.confirmed = e, f.wasCached, nil
			f = w.gather(f.subject, entry)
		}
		f.stored, f.read = e, answer(e, nil)
	case &f.podAt:
		name := f.name
		if f.pod != nil {
			name = f.pod.Name
		}
		at, err := w.Cluster.PodAt(ctx, f.namespace, name)
		f.podAt = answer(at, cluster.IgnoreNotFound(err))
	case &f.machinePods:
		f.machinePods = answer(cluster.OtherPodsOfVirtualMachine(ctx, w.Cluster, f.pod, f.name))
	case &f.inSandboxes:
		f.inSandboxes = answer(w.FindInSandboxes(ctx, missing.addrs))
	default:
		f.blocks[lease.BlockOf(missing.addrs[0])] = answer(readBlock(ctx, w.Cluster, missing.addrs[0]))
	}
	return f
}

// readBlock reads the block of an address from a quorum. One that does not exist is empty.
func readBlock(ctx context.Context, c lease.Cluster, addr netip.Addr) (lease.Block, error) {
	b, err := c.Block(ctx, lease.Name(lease.BlockOf(addr)))
	if errors.Is(err, lease.ErrNotFound) {
		return lease.NewBlock(lease.BlockOf(addr))
	}
	return b, err
}

// cachedFacts returns what is known about an endpoint without a request.
func (w *Writer) cachedFacts(s subject) *facts {
	return w.gather(s, w.View.entry(types.NamespacedName{Namespace: s.namespace, Name: s.name}))
}

// gather adds what the node knows to an endpoint.
func (w *Writer) gather(s subject, entry cacheEntry) *facts {
	f := &facts{
		subject: s, cacheEntry: entry, blocks: map[netip.Prefix]fact[lease.Block]{}, readiness: w.Lessee.Ready(),
		node: w.Node, identities: w.Identities, stickyOnly: w.StickyOnly, canSearchSandboxes: w.FindInSandboxes != nil,
		detailOf: w.DetailOf, isSurveyed: w.IsSurveyed, namespaceMayUse: w.NamespaceMayUse, hasNetworkGroup: w.HasNetworkGroup,
	}
	var uid string
	if f.pod = w.findPod(s.namespace, s.key); f.pod != nil {
		f.id, uid = w.Identities.IdentityOf(f.pod), identity.RuntimePodUID(f.pod)
	}
	f.journal = w.Lessee.Where(func(e *lessee.Entry) bool {
		isOfName := e.Namespace == s.namespace && (e.Pod == s.key || e.Bearer == s.key || e.Pod == s.name)
		return isOfName || f.pod != nil && e.Owner.PodUID == uid || f.stored.Has(e.Addr)
	})
	f.entries = entriesForEndpoint(f.where(f.isOfPod))
	return f
}

// findPod returns the pod on this node that has a name, or that runs the virtual machine of that name, or nil.
func (w *Writer) findPod(namespace, name string) *corev1.Pod {
	if pod, ok := w.cachedPod(namespace, name); ok {
		return pod
	}
	for _, e := range w.journalEntriesByName(namespace, name) {
		if e.State != lessee.Assigned || !e.Traits().HasOwnName {
			continue
		}
		if pod, ok := w.cachedPod(namespace, e.Bearer); ok && identity.RuntimePodUID(pod) == e.Owner.PodUID {
			return pod
		}
	}
	return nil
}
