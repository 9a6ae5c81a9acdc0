package backups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

// missingPoolGracePeriod is how long an endpoint may precede its pool without a warning. An export lists the
// endpoints first.
const missingPoolGracePeriod = 30 * time.Second

// pinAwaitedAddresses pins the addresses that endpoints request for their first pods. It skips
// pools that are not surveyed, and returns the reason for each address that its pools do not allow.
func pinAwaitedAddresses(ctx context.Context, c *cluster.Client, surveyor *survey.Surveyor, wanted []survey.Request) (refused map[survey.Request]error, err error) {
	access := holder.NamespaceAccessChecker{Cluster: c, Pools: []*v2beta1.SpiderIPPool{}}
	err = kube.ForEachListed(ctx, c.Kinds().IPPools().List, metav1.ListOptions{}, func(p *v2beta1.SpiderIPPool) {
		access.Pools = append(access.Pools, p)
	})
	if err != nil {
		return nil, fmt.Errorf("list pools: %w", err)
	}
	if refused, err = survey.CheckRequests(ctx, &access, wanted); err != nil {
		return nil, err
	}
	byBlock := map[netip.Prefix][]survey.Request{}
	for _, want := range wanted {
		if refused[want] == nil && slices.ContainsFunc(holder.PoolsContaining(access.Pools, want.Addr), surveyor.IsSurveyed) {
			byBlock[lease.BlockOf(want.Addr)] = append(byBlock[lease.BlockOf(want.Addr)], want)
		}
	}
	for _, prefix := range slices.SortedFunc(maps.Keys(byBlock), netip.Prefix.Compare) {
		err = errors.Join(err, cluster.UpdateBlock(ctx, c, prefix, func(b *lease.Block) (changed bool) {
			for _, want := range byBlock[prefix] {
				if !isLeftToAgent(ctx, c, b, want) && b.Grant(want.PinRequest) {
					changed = true
				}
			}
			return changed
		}))
	}
	return refused, err
}

// isLeftToAgent reports whether the awaited pod may be on the node that leases its address. The pod may have the
// address already, and a pin for the waiting pod would then be in the way of the pin for its name.
func isLeftToAgent(ctx context.Context, c *cluster.Client, b *lease.Block, want survey.Request) bool {
	lessee, leased := b.LesseeOf(want.Addr)
	if _, pinned := b.PinAt(want.Addr); pinned || !leased {
		return false
	}
	at, err := c.PodAt(ctx, want.Holder.Namespace, want.Holder.Name)
	return cluster.IgnoreNotFound(err) != nil || at.Node == lessee.Name
}

// AwaitedPinner watches the endpoints that await their first pods. The survey pins their addresses in new
// pools, and the pinner does so in pools that are in use.
type AwaitedPinner struct {
	*reconcile.Caches
	cluster  *cluster.Client
	surveyor *survey.Surveyor

	mu sync.Mutex
	// awaiting holds the namespace/name of each such endpoint.
	awaiting map[string]bool
	// warnings holds the last warning about each address that waits for its pool. Only the worker uses it.
	warnings map[survey.Request]string
}

// NewAwaitedPinner returns a pinner that tracks no endpoint yet.
func NewAwaitedPinner(t reconcile.Term) *AwaitedPinner {
	return &AwaitedPinner{Caches: t.Caches, cluster: t.Cluster, surveyor: t.Surveyor, awaiting: map[string]bool{}}
}

// Track notes whether the endpoint with this namespace/name awaits its first pod.
func (p *AwaitedPinner) Track(key string, awaits bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if delete(p.awaiting, key); awaits {
		p.awaiting[key] = true
	}
}

// PinAwaitedAddresses is the duty that pins the addresses of endpoints from an export or a backup. It makes no request
// while all these addresses are pinned or refused.
func PinAwaitedAddresses(ctx context.Context, t reconcile.Term) reconcile.Duty {
	p := NewAwaitedPinner(t)
	queue := reconcile.NewQueue[struct{}](ctx, "awaited")
	track := func(e *holder.Endpoint, awaits bool) {
		if p.Track(e.Namespace+"/"+e.Name, awaits); awaits {
			queue.Forget(struct{}{}) // The backoff starts again.
			queue.AddAfter(struct{}{}, reconcile.InitialRetryDelay)
		}
	}
	endpointChanged := func(_, is *holder.Endpoint) { track(is, cluster.AwaitsFirstPod(&is.Record)) }
	blockChanged := func(_, is *ipblock.Object) {
		if slices.ContainsFunc(is.Block.Pins, func(pin lease.Pin) bool { return pin.Holder().Kind == lease.HolderNode }) {
			queue.AddAfter(struct{}{}, reconcile.InitialRetryDelay) // The node may have overruled a request.
		}
	}
	return reconcile.Duty{
		Needs: []watch.Cache{t.Blocks, t.Endpoints},
		Begin: func() error {
			return errors.Join(t.Endpoints.On(endpointChanged, func(was *holder.Endpoint) { track(was, false) }), t.Blocks.On(blockChanged, nil))
		},
		Work: queue.Workers(1, t.Log, p.Reconcile),
	}
}

// Reconcile handles all awaiting endpoints at once, because they share pools and blocks. again is set until the
// cache shows all their pins.
func (p *AwaitedPinner) Reconcile(ctx context.Context, _ struct{}) (again bool, err error) {
	var free []survey.Request
	refused, users := map[survey.Request]error{}, map[string]map[netip.Addr]lease.Holder{}
	for _, e := range p.awaitingEndpoints() {
		for _, want := range survey.RequestsOfEndpoint(&e.Record) {
			switch other := p.findCachedHolder(e, want, users); {
			case other.Identity().Same(want.Holder.Identity()):
				continue
			case other.Kind == lease.HolderNone || other.Identity() == want.Holder.Identity().Waiting():
				free = append(free, want)
			case other.Kind == lease.HolderIPAMClaim && other.Namespace == e.Namespace, other.Key() == want.Holder.Key():
				// The address may be kept for this very pod in another way.
			default:
				refused[want] = fmt.Errorf("%s has it", other)
			}
			again = true
		}
	}
	if len(free) > 0 {
		var more map[survey.Request]error
		more, err = pinAwaitedAddresses(ctx, p.cluster, p.surveyor, free)
		maps.Copy(refused, more)
	}
	return again, errors.Join(err, p.recordRefusals(ctx, refused))
}

func (p *AwaitedPinner) awaitingEndpoints() (all []*holder.Endpoint) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(p.awaiting)) {
		if e, ok := p.Endpoints.Get(key); ok {
			all = append(all, e)
		}
	}
	return all
}

// findCachedHolder returns who has an awaited address according to the caches, or the zero value. usersByPool
// remembers the addresses in the endpoints of each pool between calls.
func (p *AwaitedPinner) findCachedHolder(e *holder.Endpoint, want survey.Request, usersByPool map[string]map[netip.Addr]lease.Holder) lease.Holder {
	b, ok := p.Blocks.Get(lease.Name(lease.BlockOf(want.Addr)))
	if !ok {
		return lease.Holder{}
	}
	_, leased := b.Block.LesseeOf(want.Addr)
	namer, isNamed := b.Block.NamedByOther(want.Addr, want.Holder)
	if pin, pinned := b.Block.PinAt(want.Addr); pin.Releasing {
		return lease.Holder{}
	} else if !pinned && isNamed {
		return namer.Holder()
	} else if pinned || !leased {
		return pin.Holder()
	}
	i := slices.IndexFunc(e.Record.Addresses, func(a lease.EndpointAddress) bool { return a.Addr == want.Addr })
	stored, _ := cluster.DecodeAddressConfig(e.Record.Addresses[i].Detail) // The endpoint's decoder has encoded it.
	if pools := holder.PoolsContaining(p.Pools.All(), want.Addr); len(pools) == 1 {
		stored.Pool = pools[0].Name // An automatic pool has another name in each cluster.
	}
	if usersByPool[stored.Pool] == nil {
		usersByPool[stored.Pool] = map[netip.Addr]lease.Holder{}
		for _, other := range p.Endpoints.By(reconcile.IndexEndpointsByPool, stored.Pool) {
			for _, evidence := range other.Evidence {
				usersByPool[stored.Pool][evidence.Addr] = evidence.Holder
			}
		}
	}
	return usersByPool[stored.Pool][want.Addr]
}

// recordRefusals ends the refused requests, each with an event on its endpoint. A request that only lacks its pool
// goes on waiting, with one event for each reason.
func (p *AwaitedPinner) recordRefusals(ctx context.Context, refused map[survey.Request]error) (err error) {
	warned := map[survey.Request]string{}
	for _, e := range p.awaitingEndpoints() {
		var ended []survey.Request
		addrs := slices.Clone(e.Record.Refused)
		for _, r := range survey.RequestsOfEndpoint(&e.Record) {
			switch reason := refused[r]; {
			case reason == nil:
			case !errors.Is(reason, survey.ErrNoPool):
				ended, addrs = append(ended, r), append(addrs, r.Addr)
			case time.Since(e.CreationTimestamp.Time) >= missingPoolGracePeriod:
				if warned[r] = reason.Error() + p.hintAtSubnet(r.Addr); warned[r] != p.warnings[r] {
					p.warn(e, r, warned[r])
				}
			}
		}
		if len(ended) == 0 {
			continue
		}
		note := map[string]string{cluster.RefusedAnnotation: cluster.FormatRefused(e, addrs)}
		if _, failed := kube.PatchField(ctx, p.cluster.Kinds().Endpoints(e.Namespace), e, "metadata.annotations", note); failed != nil {
			err = errors.Join(err, reconcile.WrapIfWriteConflict(failed))
			continue
		}
		for _, r := range ended {
			p.warn(e, r, fmt.Sprintf("%s. To ask again, remove the endpoint's annotation %s", refused[r], cluster.RefusedAnnotation))
		}
	}
	p.warnings = warned
	return err
}

// hintAtSubnet returns a further sentence about an address that waits in a subnet for its application, or "".
func (p *AwaitedPinner) hintAtSubnet(addr netip.Addr) string {
	for _, subnet := range p.Subnets.All() {
		if subnet.Spec.AsPool().Has(addr) && len(holder.PoolsContaining(p.Pools.All(), addr)) == 0 {
			return ". SpiderSubnet " + subnet.Name + " sets it aside for the pool of the pod's application, if its limits allow that"
		}
	}
	return ""
}

func (p *AwaitedPinner) warn(e *holder.Endpoint, r survey.Request, reason string) {
	about := &corev1.ObjectReference{APIVersion: "spiderpool.spidernet.io/v2beta1", Kind: "SpiderEndpoint", Namespace: e.Namespace, Name: e.Name, UID: e.UID}
	p.Events.Eventf(about, corev1.EventTypeWarning, "AddressNotRestored", "%s is not kept for %s of %s: %s", r.Addr, r.Holder.Interface, e.Name, reason)
}
