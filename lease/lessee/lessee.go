package lessee

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Lessee is one node's side of the protocol: it claims and yields leases and
// assigns the leased addresses to the pods of its node. All methods may be called
// from many goroutines. No lock is held during a request to the cluster or a write
// to disk. Calls for one identity run one at a time, and so do take-overs in one block.
// [Lessee.Release] never waits for another call. Concurrent calls share block updates, claims and journal writes.
//
// The following methods get a pod its addresses, or wait for them. A call may return addresses that the pod
// or its predecessor has already. The column "new" says whether the call may also assign another address.
//
//	method   caller                              asks the cluster      new
//	Recall   ADD, first                          never                 no
//	Prepare  the watch, when an identity's pod   if it has to          if asked to
//	         is bound
//	Acquire  ADD, if Recall returned none        if it has to          yes
//	Resume   ADD, if the pod's pools are not     always                no
//	         known any more
//	Forget   the watch, when a pod is gone       never                 no
//	GiveUp   the watch, when a pod will not      never                 no
//	         ask any more
//	Await    ADD, after Acquire found no         never                 no
//	         address: puts the pod in the queue
//	Freed    ADD, before Acquire: tells when     never                 no
//	         to try again
//	Adopt    the writer of endpoints, when a     if it has to          no
//	         StatefulSet has adopted the pod
type Lessee struct {
	node     lease.Node
	cluster  lease.Cluster
	now      func() time.Time
	coolDown time.Duration
	// searches is [Config].Searches.
	searches bool
	// lives is [Config].Lives.
	lives func(*Entry) bool

	// mu guards the two fields below. journal, cache, stock and blocks share it, so that one step can decide by an
	// entry, its block and its reservation together. The other parts have locks of their own. No part knows the Lessee.
	mu sync.Mutex
	// started is set when the leases of this node are known. Before that, only requests that the journal can
	// answer succeed.
	started bool
	// trustedUntil is the time until which the node may assign new addresses without contact to the API
	// server. See [Lessee.Trust].
	trustedUntil time.Time

	journal    *journal
	cache      *blockCache
	stock      *stock
	blocks     *blockStore
	claims     *claimer
	waiters    *waitQueue
	endpoints  endpointCache
	identities identityLocks
	// yieldLock is a semaphore that lets one call of finishYields run at a time.
	yieldLock chan struct{}
}

// Config is the configuration of a [Lessee].
type Config struct {
	Node    lease.Node
	Cluster lease.Cluster
	Disk    Disk
	// Now is the node's wall clock. If it jumps backwards, addresses cool down for longer.
	Now func() time.Time
	// CoolDown is how long a released address stays unused before another pod may get it.
	CoolDown time.Duration
	// Searches is set if the caller can look into the node's sandboxes, and calls [Lessee.Search] every few seconds.
	Searches bool
	// Lives reports whether a cache shows the pod of an entry as unfinished, which spares a request. It may be nil.
	Lives func(*Entry) bool
}

// New returns a Lessee with the entries of the journal. It can answer for pods in
// the journal at once, and for new ones after [Lessee.Start].
func New(c Config) (*Lessee, error) {
	l := &Lessee{
		node: c.Node, cluster: c.Cluster, now: c.Now, coolDown: c.CoolDown, searches: c.Searches, lives: c.Lives,
		cache:     &blockCache{nodeUID: c.Node.UID, blocks: map[netip.Prefix]cachedBlock{}},
		waiters:   newWaitQueue(),
		endpoints: endpointCache{cluster: c.Cluster, byPodUID: map[string]lease.Endpoint{}},
		yieldLock: make(chan struct{}, 1),
	}
	var err error
	if l.journal, err = loadJournal(&l.mu, c.Disk); err != nil {
		return nil, err
	}
	l.stock = &stock{
		waiters: l.waiters, mu: &l.mu, journal: l.journal, cache: l.cache,
		reserved: map[netip.Addr]bool{}, freedAt: map[netip.Addr]time.Time{},
	}
	l.blocks = &blockStore{cluster: c.Cluster, waiters: l.waiters, mu: &l.mu, cache: l.cache, queued: map[netip.Prefix][]*queuedBlockChange{}}
	l.claims = &claimer{
		node: c.Node, cluster: c.Cluster, now: c.Now, blocks: l.blocks, stock: l.stock, waiters: l.waiters,
		inFlight: map[sharedClaimKey]*claimInFlight{}, full: map[poolAndBlockKey]fullBlock{},
		cursors: map[string]uint64{}, listedAt: map[string]time.Time{},
	}
	return l, nil
}

// Pool is the part of an address pool's configuration and state that the protocol needs.
type Pool struct {
	Name string
	// IPv6 is set for an IPv6 pool, and unset for an IPv4 pool.
	IPv6 bool
	// Ranges are the addresses that may be assigned. The set is empty if all addresses of the pool are
	// reserved.
	Ranges *netipx.IPSet
	// Plenty is how many addresses the node leases at once even if fewer pods are waiting: a whole block if
	// the pool has many addresses left, and 0 if it has few.
	Plenty int
	// LeasedOut is set if every address of the pool is reported to be leased to some node. That report may be
	// stale. The node leases nothing from this pool while a later pool of the request has addresses.
	LeasedOut bool
	// Unsurveyed is set until it is known which addresses of the pool pods had before any node leased them.
	// Until then the node leases no address of the pool, and pins none to a new StatefulSet pod or virtual
	// machine ([ErrUnsurveyed]).
	Unsurveyed bool
	// Unusable is set in an empty pool that stands for a family in which the pod can get no new address. Unless an
	// address of that family is pinned for the pod, a [Request.Sticky] request fails with this error.
	Unusable error
	// Detail returns the pool, gateway and routes to store with an address of this pool ([Entry.Detail]).
	Detail func(netip.Addr) json.RawMessage
}

// Request asks for the addresses of one interface of one pod. Each element of Families lists the pools of one
// IP family. The interface gets one address per family, from the first pool that has one.
type Request struct {
	Owner     Owner
	Container string
	// Netns is the path at which the caller sees the sandbox's network namespace, or empty if the caller
	// cannot see it. The journal stores the path for the caller ([Entry.Netns]).
	Netns     string
	Namespace string
	Pod       string
	Network   string
	// Sticky is set if the pod's addresses are pinned and outlive it, as for a StatefulSet's pod. OwnerKind
	// and OwnerName are then written to the SpiderEndpoint.
	Sticky bool
	// Kind is the kind of object that owns the addresses, such as a virtual machine ([lease.Identity]). If Kind is
	// set, Pod holds the object's name and Bearer holds the pod's name.
	Kind      string
	Bearer    string
	OwnerKind string
	OwnerName string
	// EndsWith is the object whose deletion ends the SpiderEndpoint. It is written to [lease.Endpoint.EndsWith].
	EndsWith lease.Reference
	Families [][]Pool
	// Renew returns the current gateway and routes ([Entry.Detail]) of an address that is assigned again,
	// because they may have changed. It is called for each new sandbox. If Renew is nil, the stored values
	// are kept.
	Renew func(addr netip.Addr, stored json.RawMessage) json.RawMessage
	// Fits reports whether this node can use an address from the SpiderEndpoint of a StatefulSet's pod. It is
	// called only if the pod may come from another node. If Fits returns false, the pod gives the address up and
	// gets another one. If Fits is nil, every address is kept.
	Fits func(addr netip.Addr, stored json.RawMessage) bool
	// Match reports how well an already pinned address suits the requested interface (match.go). It must not
	// call the Lessee. If Match is nil, each interface keeps its own addresses.
	Match func(lease.Kept) lease.Match
	// LacksAddress reports whether an interface of the pod is known not to have an address. A rebuilt journal may
	// assume that it has, and the requested interface may then get the address. LacksAddress may be nil.
	LacksAddress func(ifname string, addr netip.Addr) bool
	// MustKeep returns an error for a pinned address that the pod must not give up, although Fits or Match refuses
	// it. The request then fails with that error instead of getting another address. MustKeep may be nil.
	MustKeep func(lease.Kept) error
	// Unsurveyed reports whether an address in the pod's SpiderEndpoint may still get its pin, because the
	// search for used addresses in its pool has not finished. If so, the request fails with [ErrUnsurveyed]
	// instead of getting another address.
	Unsurveyed func(stored json.RawMessage) bool
	// Chosen are the static addresses that the pod asks for, at most one per IP family. Each is in one of the
	// pools of its family. While such an address is taken, the request fails with [*TakenError]. A pod that
	// has another pinned address keeps that address, unless OnlyChosen is set.
	Chosen     []netip.Addr
	OnlyChosen bool
	// HeldFor is the owner, such as an IPAMClaim, to which the static addresses may be pinned for this pod
	// and its successors. Its Kind is [lease.KindPod]. The zero value stands for the pod itself.
	HeldFor lease.Identity
	// PlaceAhead lets [Lessee.Prepare] assign and pin new addresses before the ADD, if the pod has no pinned
	// address yet. Set it only if the pod's ADD will ask for these pools.
	PlaceAhead bool
	// pinning and ahead are copied to [Entry.Pinning] and [Entry.Ahead] of the addresses that the request
	// assigns.
	pinning, ahead bool
	// missingFromEndpoint lists static addresses that are pinned for this pod, but are not in its
	// SpiderEndpoint.
	missingFromEndpoint []lease.EndpointAddress
	// foundUnlisted is set once the request has found a pinned address that the SpiderEndpoint lacks.
	foundUnlisted bool
}

func (r *Request) identity() lease.Identity {
	return lease.Identity{Namespace: r.Namespace, Pod: r.Pod, Interface: r.Owner.Interface, Kind: r.Kind}
}

// newJournalEntry returns the journal entry of an address assigned by this request.
func (r *Request) newJournalEntry(addr netip.Addr, state State, since time.Time, detail json.RawMessage) Entry {
	return Entry{
		Addr: addr, State: state, Since: since,
		Owner: r.Owner, Container: r.Container, Namespace: r.Namespace, Pod: r.Pod,
		Kind: r.Kind, Bearer: r.Bearer, EndsWith: r.EndsWith, Network: r.Network, Sticky: r.Sticky, Detail: detail,
		Pinning: r.pinning, Ahead: r.ahead, Netns: withNetns(nil, r.Container, r.Netns),
		OwnerKind: r.OwnerKind, OwnerName: r.OwnerName,
	}
}

// ExhaustedError means that no address is left in any of the pools.
type ExhaustedError struct {
	Pools []string
}

// Error names the pools. The wording is the same as in Spiderpool's error, because programs match it.
func (e *ExhaustedError) Error() string {
	return fmt.Sprintf("all IP addresses used out in pools %q", e.Pools)
}

// These errors say why the node makes no new assignments for now.
var (
	// ErrNotStarted means that the node's leases are not known yet.
	ErrNotStarted = errors.New("the agent has not read this node's leases yet")
	// ErrCutOff means that the node has had no contact to the cluster for so long that its leases may have
	// been ended.
	ErrCutOff = errors.New("the API server has been out of reach for too long to assign new addresses")
)

// Trust allows new assignments until the given time. Call it after reading this node's Node object from the
// API server and finding it valid. until is the start of that read plus half the hold-down. The hold-down is
// how long a node must be missing before its leases are ended. Unless the lessee is [Lessee.Ready], first write each
// of the node's blocks unchanged, so that no earlier update can end a lease any more.
func (l *Lessee) Trust(until time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trustedUntil = until
}

// TrustedUntil returns the time that was last passed to Trust.
func (l *Lessee) TrustedUntil() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.trustedUntil
}

// Ready returns the error with which a new assignment would fail now
// ([ErrNotStarted], [ErrCutOff]), or nil.
func (l *Lessee) Ready() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !l.started, l.trustedUntil.IsZero():
		return ErrNotStarted
	case l.now().After(l.trustedUntil):
		return ErrCutOff
	}
	return nil
}

// Acquire returns one address for each IP family of the request. The assignment is on disk when Acquire
// returns. The same interface of the same pod gets the same addresses again, whatever happened in between. If
// one family gets no address, no address is kept.
//
// Acquire fails with [*ExhaustedError], [*TakenError], [ErrSearching], [ErrNotStarted], [ErrCutOff],
// [ErrUnwritable], or an error from [lease.Cluster]. The call may be retried after any error except [lease.ErrInvalid].
func (l *Lessee) Acquire(ctx context.Context, r Request) ([]Entry, error) {
	done, err := l.identities.validateAndLock(ctx, &r)
	if err != nil {
		return nil, err
	}
	defer done()
	if err := l.unpinUnrequestedAddrs(ctx, &r); err != nil {
		return nil, err
	}
	got, missing := l.reserveOwnedAddrs(&r, r.Families, !r.Sticky)
	defer l.stock.unreserveAll(got)
	if len(missing) > 0 {
		if err := l.Ready(); err != nil {
			return nil, err
		}
	}
	switch {
	case len(missing) == 0:
		return l.assignAddrs(&r, got)
	case r.Sticky:
		return l.assignPinnedAddrs(ctx, &r, got, missing)
	}
	picked, err := l.pickAddresses(ctx, &r, missing)
	if err != nil {
		return nil, err
	}
	defer l.stock.unreserveAll(picked)
	for _, e := range picked {
		if r.HeldFor != (lease.Identity{}) {
			break // The pin keeps the address for the pod's successors too.
		}
		if err := l.removeWaitingPodPin(ctx, &r, e.Addr); err != nil {
			return nil, err
		}
	}
	return l.assignAddrs(&r, slices.Concat(got, picked))
}

// Recall returns the addresses that the journal has for the request's pod and interface, and durably assigns
// them to the request's sandbox. It never asks the cluster, so it works while the API server is unreachable
// and before [Lessee.Start], and also answers a pod that was deleted by force. The request needs no pools.
//
// Recall returns nil if the journal may not have exactly the addresses of the owner. Call
// [Lessee.Acquire] then. The cases are:
//   - the sandbox of an address is unknown ([Entry.SandboxUnknown]);
//   - [Lessee.Prepare] has assigned an address, by the pools known at that time;
//   - the address of one family is still being pinned;
//   - the lease of an address is gone, or has returned after an ADD replaced the address;
//   - a retained address does not match the interface any more.
//
// An address of an unknown sandbox that does not match is no longer the interface's own for that call either.
func (l *Lessee) Recall(ctx context.Context, r Request) ([]Entry, error) {
	if r.Owner.PodUID == "" {
		return nil, nil
	}
	l.fillIdentityFromJournal(&r)
	done, err := l.identities.lock(ctx, r.identity())
	if err != nil {
		return nil, err
	}
	defer done()
	got := l.reserveAllJournaledAddrs(&r)
	defer l.stock.unreserveAll(got)
	if len(got) == 0 {
		return nil, nil
	}
	r.Sticky, r.EndsWith = got[0].Sticky, got[0].EndsWith
	r.OwnerKind, r.OwnerName = got[0].OwnerKind, got[0].OwnerName
	if slices.ContainsFunc(got, func(e Entry) bool { return e.Phase() == PhaseAdoptionInterrupted }) {
		r.Sticky, r.pinning = false, true // The next Adopt finishes the work.
	}
	return l.assignAddrs(&r, got)
}

// fillIdentityFromJournal completes a request that names only a pod. If the journal shows that the pod
// belongs to an object such as a virtual machine, the request gets that object's kind and name.
func (l *Lessee) fillIdentityFromJournal(r *Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.journal.entries {
		if e.Owner == r.Owner && e.BelongsToVirtualMachine() {
			r.Pod, r.Kind, r.Bearer = e.Pod, e.Kind, e.Bearer
			return
		}
	}
}

// reserveAllJournaledAddrs reserves and returns the addresses that the journal has for the request's pod and
// interface. It returns nil unless the journal is certain to have all of them, and no others.
func (l *Lessee) reserveAllJournaledAddrs(r *Request) (got []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.journal.entries {
		if e.Owner == r.Owner {
			got = append(got, l.setAsideIfUnfit(r, e))
		}
	}
	for i, e := range got {
		mayRecall := e.State == Retained || e.Answered() || e.Phase() == PhaseAdoptionInterrupted
		isSecond := slices.ContainsFunc(got[:i], func(other Entry) bool { return other.Addr.Is6() == e.Addr.Is6() })
		if !mayRecall || isSecond || l.hasLeaseMoved(&e) || r.isRetainedForOtherAttachment(&e) {
			return nil
		}
	}
	if slices.ContainsFunc(got, func(e Entry) bool { return e.Together > len(got) }) {
		return nil
	}
	for _, e := range got {
		l.stock.reserve(e.Addr)
	}
	return got
}

// isRetainedForOtherAttachment reports whether e is a Retained address that was last used on another
// interface or in another network than the request names.
func (r *Request) isRetainedForOtherAttachment(e *Entry) bool {
	return e.State == Retained && r.matchLevelOf(e.asMatchCandidate()) != lease.SamePlace
}

// reserveOwnedAddrs returns the addresses that the journal has for the request's pod and interface, and the pools
// of each IP family that still lacks an address. It reserves the addresses, so that neither a late DEL nor
// the end of a cool-down frees them meanwhile. No read from the cluster is needed for a known pod UID: a pin
// was confirmed before its entry was written, and a cooling address last belonged to this pod.
//
// withCopies also admits an address that the pod may never have had ([Entry.mayBeCopy]). A kept address goes before it.
func (l *Lessee) reserveOwnedAddrs(r *Request, families [][]Pool, withCopies bool) (got []Entry, missing [][]Pool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, pools := range families {
		e, ok := l.bestEntryForRequest(r, pools, withCopies)
		i := slices.IndexFunc(pools, func(p Pool) bool { return p.Ranges.Contains(e.Addr) })
		if ok && i >= 0 && e.isRebuiltWithoutPool() {
			e.Detail = pools[i].Detail(e.Addr)
		}
		if ok {
			l.stock.reserve(e.Addr)
			got = append(got, e)
		} else {
			missing = append(missing, pools)
		}
	}
	return got, missing
}

// bestEntryForRequest returns the journal entry of the request's pod and interface in the IP family of pools. It
// prefers an address in use to an address that an earlier sandbox released and that is cooling down. If the
// pools have changed, several addresses may be cooling down, and the latest wins. The caller holds l.mu.
func (l *Lessee) bestEntryForRequest(r *Request, pools []Pool, withCopies bool) (best Entry, ok bool) {
	for _, e := range l.journal.entries {
		if !l.canEntryAnswerRequest(&e, r, pools) || e.mayBeCopy() && !withCopies {
			continue
		}
		isNewerInSameState := e.State == best.State && enteredStateLater(&e, &best)
		better := reuseRankOfEntry(&e) < reuseRankOfEntry(&best) || isNewerInSameState
		if better || !ok {
			best, ok = e, true
		}
	}
	return best, ok
}

// canEntryAnswerRequest reports whether a journal entry belongs to the request's pod and interface, and may
// answer the request for the IP family of pools.
func (l *Lessee) canEntryAnswerRequest(e *Entry, r *Request, pools []Pool) bool {
	preparedAgain := e.Prepared() && !e.Ahead
	keptForIdentity := preparedAgain || e.State == Retained
	switch {
	case e.Owner != r.Owner || !isFamilyOfPools(pools, e.Addr):
		return false
	case e.Sticky && !e.Identity().Same(r.identity()):
		return false // The pod's owner has changed, and the address stays with the holder of its pin.
	case l.hasLeaseMoved(e):
		return false // Another node has taken the lease: see [Lessee.Tidy].
	case e.isRebuiltWithoutPool() && !(slices.Contains(r.Chosen, e.Addr) && anyPoolContains(pools, e.Addr)):
		return false // An ADD cannot return an address of an unknown pool, unless the request names the pool.
	case e.State == Cooling:
		_, pinned := l.cache.pinAt(e.Addr) // A cooling address may be pinned after a restore of etcd.
		return !pinned && e.Sticky == r.Sticky && anyPoolContains(pools, e.Addr) && r.allowsAddr(e.Addr)
	case e.Prepared() && r.OnlyChosen && !r.allowsAddr(e.Addr):
		return false
	case keptForIdentity && r.matchLevelOf(e.asMatchCandidate()) != lease.SamePlace:
		return false // Another address may match better.
	}
	return e.State == Assigned || e.State == Retained
}

// hasLeaseMoved reports whether another node has taken over the lease of an entry's address. The caller holds
// l.mu.
func (l *Lessee) hasLeaseMoved(e *Entry) bool {
	if !l.started {
		return e.Moved
	}
	return !l.cache.isLeased(e.Addr)
}

// reuseRankOfEntry ranks the journal entries of one pod interface by state. An address in use has the lowest rank
// and is preferred.
func reuseRankOfEntry(e *Entry) int {
	return slices.Index([]State{Assigned, Retained, Cooling}, e.State)
}

// anyPoolContains reports whether one of the pools has the address.
func anyPoolContains(pools []Pool, addr netip.Addr) bool {
	return slices.ContainsFunc(pools, func(p Pool) bool { return p.Ranges.Contains(addr) })
}

func isFamilyOfPools(pools []Pool, addr netip.Addr) bool {
	return len(pools) > 0 && pools[0].IPv6 == addr.Is6()
}

// assignAddrs records the entries' addresses as assigned to the request's pod and interface, and writes the
// journal to disk. It reads the current sandboxes of each address from the journal again, because a DEL may
// have come since the entries were looked up.
func (l *Lessee) assignAddrs(r *Request, entries []Entry) ([]Entry, error) {
	l.mu.Lock()
	for i, e := range entries {
		a := r.newJournalEntry(e.Addr, Assigned, l.now(), e.Detail)
		if r.Container != "" {
			a.Together = len(entries)
		}
		a.Origin = r.originOf(&e)
		old, ok := l.journal.entries[e.Addr]
		a.Ended = old.Ended
		if r.Container == "" {
			a.Network = old.Network // The ADD compares this network with its own.
		}
		switch {
		case old.State == Cooling:
			a.Ended = old.Began // The sandbox that released the address may still have it.
		case old.State == Retained:
			a.Ended = old.Since
		case old.State != Assigned:
		case old.Owner == r.Owner:
			a.Since, a.Sticky, a.Pinning, a.Earlier = old.Since, old.Sticky, old.Pinning, old.Earlier
			a.Others = old.sandboxesExcept(a.Container)
			if a.Prepared() {
				a.Container, a.Others, a.Network, a.Together = old.Container, old.Others, old.Network, old.Together
			}
			a.Netns = withNetns(old.netnsOf(a.Sandboxes()), r.Container, r.Netns)
		default:
			// An earlier pod of the identity was deleted by force, and its sandbox may live on.
			a.Others = slices.DeleteFunc(old.sandboxesExcept(a.Container), func(c string) bool { return old.Netns[c] == "" })
			a.Netns, a.Earlier = withNetns(old.netnsOf(a.Others), r.Container, r.Netns), old.usesBeside(a.Container)
		}
		if r.Renew != nil && r.Container != "" && !slices.Contains(old.Sandboxes(), r.Container) {
			a.Detail = r.Renew(e.Addr, e.Detail)
		}
		placedAhead := a.Ahead || old.Ahead
		a.Ahead = a.Prepared() && placedAhead
		entries[i] = a
		if !ok || !sameEntry(&old, &a) {
			l.journal.set(a)
		}
	}
	if r.Container != "" && r.Sticky {
		for _, e := range l.journal.entries {
			if e.Owner == r.Owner && e.Prepared() {
				l.takeBackPreparedAddr(e) // The ADD has not asked for it.
			}
		}
	}
	l.mu.Unlock()
	slices.SortFunc(entries, compareByAddr)
	return entries, l.journal.flush()
}

func sameEntry(x, y *Entry) bool {
	return x.State == y.State && x.Owner == y.Owner && x.Container == y.Container &&
		slices.Equal(x.Others, y.Others) && maps.Equal(x.Netns, y.Netns) &&
		x.Sticky == y.Sticky && x.Moved == y.Moved && x.Together == y.Together
}

// Sandbox identifies one interface in one sandbox of a pod.
type Sandbox struct {
	Owner     Owner
	Container string
	// Rest is an extended cool-down: [Lessee.Release] keeps the addresses this long for the next sandbox of
	// the pod, if that is longer than the normal cool-down. Pinned addresses are kept regardless of Rest. Set it
	// only for a pod that has not started yet ([Origin]).
	Rest time.Duration
}

// Release releases the addresses of a sandbox, and writes the journal to disk. Pinned addresses are retained
// for the next pod, and other addresses cool down. Release never asks the cluster, and cannot fail: a write that
// fails is postponed. An address that another sandbox has by now stays assigned, even if that sandbox
// belongs to the same pod.
//
// If several sandboxes of a pod have asked for an address, it stays assigned until each of them has released
// it: an ADD may come late, so the lessee does not know which of them is alive. For the same reason an
// address with an [UnknownSandbox], or without a sandbox yet, stays until its pod is gone
// ([Lessee.ReleasePod]).
func (l *Lessee) Release(s Sandbox) []Entry {
	return l.releaseMatchingSandboxes(s.Rest, func(e *Entry, container string) bool {
		return e.Owner.Interface == s.Owner.Interface && isContainerID(container) && container == s.Container
	})
}

// ReleaseInvalid releases the addresses of all sandboxes in the network for which valid returns false. It
// implements the GC operation of the CNI spec.
func (l *Lessee) ReleaseInvalid(network string, valid func(container, ifname string) bool) []Entry {
	return l.releaseMatchingSandboxes(0, func(e *Entry, container string) bool {
		return e.Network == network && isContainerID(container) && !valid(container, e.Owner.Interface)
	})
}

// ReleaseGone is like [Lessee.ReleasePod], but only for the given sandboxes of the pod, which the caller has
// seen to be gone. An address that another sandbox has by now stays assigned.
func (l *Lessee) ReleaseGone(uid string, sandboxes []string) []Entry {
	return l.releaseMatchingSandboxes(0, func(e *Entry, container string) bool {
		return e.Owner.PodUID == uid && slices.Contains(sandboxes, container)
	})
}

// ReleasePod releases all addresses of a pod that no longer exists. The caller has verified this by a quorum
// read: the name belongs to no pod, or to a pod with another UID.
func (l *Lessee) ReleasePod(uid string) []Entry {
	return l.releaseMatchingSandboxes(0, func(e *Entry, _ string) bool { return e.Owner.PodUID == uid })
}

// releaseMatchingSandboxes removes the matching sandboxes from all entries, and releases the addresses that
// have no sandbox left. It returns the previous entries of these addresses, sorted by address.
func (l *Lessee) releaseMatchingSandboxes(minCoolDown time.Duration, match func(e *Entry, container string) bool) []Entry {
	l.mu.Lock()
	var released []Entry
	for _, e := range l.journal.entries {
		isHeld := e.State == Assigned || e.State == Placing
		if !isHeld || e.GivenUp() {
			continue
		}
		sandboxes := append([]string{e.Container}, e.Others...)
		left := slices.DeleteFunc(slices.Clone(sandboxes), func(c string) bool { return match(&e, c) })
		if len(left) == len(sandboxes) {
			continue
		}
		e.Earlier = slices.DeleteFunc(slices.Clone(e.Earlier), func(u Use) bool { return !slices.Contains(left, u.Container) })
		if len(left) > 0 {
			e.Container, e.Others, e.Netns, e.Ended = left[0], left[1:], e.netnsOf(left), l.now()
			l.journal.set(e)
			continue
		}
		// A later sandbox of the pod may be about to get the address. The address is then reserved, so no other pod gets it.
		released = append(released, e)
		if len(e.Netns) < len(sandboxes) || l.now().Sub(e.Ended) < l.coolDown {
			// The cool-down must not end early: the network namespace is unknown for one of these sandboxes,
			// or for a sandbox whose DEL came just before.
			e.Netns = nil
		}
		e.Since, e.Ended, e.Container, e.Others = l.now(), time.Time{}, "", nil
		if isStillStarting := minCoolDown > 0; !isStillStarting {
			e.Origin = ""
		}
		switch {
		case e.Ahead:
			l.markForUnpinning(e)
			continue
		case e.State == Placing:
			// The address's pin may exist. Tidy finds that out.
		case e.Pinning:
			e.State, e.Sticky, e.Pinning = Placing, true, false // The pin may exist in this case too.
		case e.Sticky:
			e.State = Retained
		default:
			l.startCoolDown(&e, max(minCoolDown, l.coolDown))
			e.Unsearched = l.searches && slices.Contains(sandboxes, UnknownSandbox)
		}
		l.journal.set(e)
	}
	l.mu.Unlock()
	slices.SortFunc(released, compareByAddr)
	l.journal.flushOrPostpone()
	return released
}

// Entries returns all journal entries, sorted by address.
func (l *Lessee) Entries() []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(maps.Values(l.journal.entries), compareByAddr)
}

// Where returns the entries that match, sorted by address, without copying the others. match runs under the
// lessee's lock, so it must not call the lessee.
func (l *Lessee) Where(match func(*Entry) bool) (matching []Entry) { return l.journal.where(match) }

// OfPod returns the entries of the pod with this UID, sorted by address.
func (l *Lessee) OfPod(uid string) []Entry {
	return l.Where(func(e *Entry) bool { return e.Owner.PodUID == uid })
}

// Used returns how many addresses of a pool have an entry in the journal.
func (l *Lessee) Used(p Pool) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr := range l.journal.entries {
		if p.Ranges.Contains(addr) {
			n++
		}
	}
	return n
}

// Has reports whether the journal assigns the address to the sandbox.
func (l *Lessee) Has(s Sandbox, addr netip.Addr) bool {
	e := l.journal.get(addr)
	return e.State == Assigned && e.Owner.Interface == s.Owner.Interface && e.hasSandbox(s.Container)
}
