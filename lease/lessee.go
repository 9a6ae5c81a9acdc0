package lease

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
)

// Lessee is one node's side of the protocol: it claims and yields leases and
// assigns the leased addresses to the pods of its node. All methods may be called
// from many goroutines. No lock is held during a request to the cluster or a write
// to disk.
//
// These methods get a pod its addresses, or wait for them. A call may return
// addresses that the pod has already; "new" says whether it may also assign one
// that neither the pod nor its identity has.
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
	node     Node
	cluster  Cluster
	now      func() time.Time
	coolDown time.Duration

	// mu guards all fields below, except the locks and yields.
	mu sync.Mutex
	// started is set when the leases of this node are known. Before that only
	// requests that the journal answers succeed. startedAt is the version at which
	// the leases were read.
	started   bool
	startedAt string
	// trustedUntil is until when new assignments are allowed without contact to
	// the cluster, see [Lessee.Trust].
	trustedUntil time.Time

	entries map[netip.Addr]Entry
	journal journalWriter
	blocks  map[netip.Prefix]cachedBlock
	updates map[netip.Prefix][]*blockChange
	// busy has the addresses that a call is about to assign.
	busy map[netip.Addr]bool
	// freed is when an address became free: the one that has been free for the
	// longest is picked first.
	freed      map[netip.Addr]time.Time
	search     search
	queue      waitQueue
	placements placements
	changes    Changes

	// identities has a lock for each name of an identity or a pod.
	identities keyLock[Identity]
	// adoptions has a lock for each identity whose addresses Adopt pins or Tidy settles.
	// No ADD waits for it.
	adoptions keyLock[Identity]
	// yields holds one token while a call of finishYields runs.
	yields chan struct{}
}

// Config is the configuration of a [Lessee].
type Config struct {
	Node    Node
	Cluster Cluster
	Disk    Disk
	// Now is the node's wall clock.
	Now func() time.Time
	// CoolDown is how long an address rests between two pods.
	CoolDown time.Duration
}

// New returns a Lessee with the entries of the journal. It can answer for pods in
// the journal at once, and for new ones after [Lessee.Start].
func New(c Config) (*Lessee, error) {
	entries, err := c.Disk.Load()
	if err != nil {
		return nil, fmt.Errorf("load the journal: %w", err)
	}
	l := &Lessee{
		node: c.Node, cluster: c.Cluster, now: c.Now, coolDown: c.CoolDown,
		entries:    map[netip.Addr]Entry{},
		journal:    journalWriter{disk: c.Disk, dirty: map[netip.Addr]bool{}},
		blocks:     map[netip.Prefix]cachedBlock{},
		updates:    map[netip.Prefix][]*blockChange{},
		busy:       map[netip.Addr]bool{},
		freed:      map[netip.Addr]time.Time{},
		search:     newSearch(),
		queue:      waitQueue{freed: make(chan struct{})},
		placements: placements{endpoints: map[string]Endpoint{}},
		yields:     make(chan struct{}, 1),
	}
	for _, e := range entries {
		l.entries[e.Addr] = e
	}
	return l, nil
}

// Pool is a pool of addresses, as far as the protocol needs it.
type Pool struct {
	Name string
	// IPv6 is the family of the pool.
	IPv6 bool
	// Ranges are the addresses to assign, empty if all are reserved.
	Ranges *netipx.IPSet
	// Plenty is how many addresses a claim may take beyond those that pods wait
	// for: a whole block if the pool has many left, 0 if it has few.
	Plenty int
	// LeasedOut is set if every address is leased by some node, by a report that
	// may be stale. No address is claimed from the pool while a later one has any.
	LeasedOut bool
	// Unsurveyed is set until it is known which addresses of the pool pods had before
	// any node leased them. No address is claimed from the pool, and no identity gets a
	// first one ([ErrUnsurveyed]).
	Unsurveyed bool
	// Detail returns the [Entry.Detail] of an address of this pool.
	Detail func(netip.Addr) json.RawMessage
}

// Request asks for the addresses of one interface of one pod: one address for
// each element of Families, from its first pool that has one.
type Request struct {
	Owner     Owner
	Container string
	// Netns is where the caller sees the network namespace of the sandbox, empty if it
	// does not see it. The entry keeps it for the caller ([Entry.Netns]).
	Netns     string
	Namespace string
	Pod       string
	Network   string
	// Sticky is set for a pod with an identity, such as a StatefulSet's. OwnerKind
	// and OwnerName are written to the endpoint.
	Sticky bool
	// Kind is the kind of the identity ([Identity]). If it is set, Pod is the
	// identity's name and Bearer is the pod's.
	Kind      string
	Bearer    string
	OwnerKind string
	OwnerName string
	// EndsWith is that of the identity's endpoint ([Endpoint]).
	EndsWith Reference
	Families [][]Pool
	// Renew returns the present [Entry.Detail] of an address that the pod's identity had
	// before, from its stored one: gateway and routes may have changed since. Each new
	// sandbox gets it. Nil keeps the stored one.
	Renew func(addr netip.Addr, stored json.RawMessage) json.RawMessage
	// Fits reports whether an address that the endpoint of a StatefulSet's pod names can be
	// used on this node. It is asked only if the pod comes from another node. If not, the
	// identity gives the address up and gets another one. Nil keeps every address.
	Fits func(addr netip.Addr, stored json.RawMessage) bool
	// Match reports how well an address that the identity has matches the interface (match.go). It must
	// not call the lessee. With nil, each interface keeps its own addresses.
	Match func(Kept) Match
	// Unsurveyed reports whether a survey may still pin an address that the identity's endpoint
	// names. The request then fails with [ErrUnsurveyed] where it would get another address.
	Unsurveyed func(stored json.RawMessage) bool
	// OnlyFrom makes an identity give up an address that is in none of the pools.
	// Without it an identity keeps its address, whatever the pools are.
	//
	// Deprecated: Let Match return [NoMatch] for such an address.
	OnlyFrom bool
	// Chosen are the addresses that the pod asks for by themselves, at most one of each family.
	// Each is in one of the pools of its family. The pod gets this address or, while it is taken,
	// none ([*TakenError]). An identity that has another address keeps it, unless OnlyChosen is
	// set.
	Chosen     []netip.Addr
	OnlyChosen bool
	// HeldFor is an identity of [KindPod] that the chosen addresses may be pinned to for this pod and
	// its successors. With the zero value it is the pod itself.
	HeldFor Identity
	// PlaceAhead lets [Lessee.Prepare] assign an identity its first addresses. Set it only if
	// the pod's ADD will ask for these pools.
	PlaceAhead bool
	// pinning and ahead are [Entry.Pinning] and [Entry.Ahead] of the addresses that the
	// request assigns.
	pinning, ahead bool
	// unnamed are chosen addresses that are pinned to the identity, although its endpoint lacks them.
	unnamed []EndpointAddress
}

func (r *Request) identity() Identity {
	return Identity{Namespace: r.Namespace, Pod: r.Pod, Interface: r.Owner.Interface, Kind: r.Kind}
}

// entry returns the journal entry of an address assigned by this request.
func (r *Request) entry(addr netip.Addr, state State, since time.Time, detail json.RawMessage) Entry {
	return Entry{
		Addr: addr, State: state, Since: since,
		Owner: r.Owner, Container: r.Container, Namespace: r.Namespace, Pod: r.Pod,
		Kind: r.Kind, Bearer: r.Bearer, EndsWith: r.EndsWith, Network: r.Network, Sticky: r.Sticky, Detail: detail,
		Pinning: r.pinning, Ahead: r.ahead, Netns: withNetns(nil, r.Container, r.Netns),
	}
}

// ExhaustedError means that no address is left in any of the pools.
type ExhaustedError struct {
	Pools []string
}

// Error names the pools. Programs match its words, which are those of Spiderpool's error.
func (e *ExhaustedError) Error() string {
	return fmt.Sprintf("all IP addresses used out in pools %q", e.Pools)
}

// The reasons why the node makes no new assignments for now.
var (
	// ErrNotStarted: the node's leases are not known yet.
	ErrNotStarted = errors.New("the agent has not read this node's leases yet")
	// ErrCutOff: the node has had no contact to the cluster for so long that its
	// leases may have been ended.
	ErrCutOff = errors.New("the API server has been out of reach for too long to assign new addresses")
)

// Trust allows new assignments until the given time. The caller has read its own
// Node from the cluster and found it valid; until is half a hold-down after the
// start of that read.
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

// Acquire returns one address for each family of the request. The assignment is
// on disk when it returns. The same owner gets the same addresses again, whatever
// happened in between. If one family gets no address, none is kept.
//
// Errors: [*ExhaustedError]; [*TakenError]; [ErrSearching]; [ErrNotStarted]; [ErrCutOff]; those of
// [Cluster] and [Disk]. Each of them may be retried, but for [ErrInvalid].
func (l *Lessee) Acquire(ctx context.Context, r Request) ([]Entry, error) {
	done, err := l.begin(ctx, &r)
	if err != nil {
		return nil, err
	}
	defer done()
	if err := l.dropMisplaced(ctx, &r); err != nil {
		return nil, err
	}
	got, missing := l.owned(&r)
	defer l.unreserve(got)
	if len(missing) > 0 {
		if err := l.Ready(); err != nil {
			return nil, err
		}
	}
	switch {
	case len(missing) == 0:
		return l.assign(&r, got)
	case r.Sticky:
		return l.place(ctx, &r, got, missing)
	}
	picked, err := l.pick(ctx, &r, missing)
	if err != nil {
		return nil, err
	}
	defer l.unreserve(picked)
	for _, e := range picked {
		if r.HeldFor != (Identity{}) {
			break // the pin keeps the address for the pod's successors too
		}
		if err := l.unhold(ctx, &r, e.Addr); err != nil {
			return nil, err
		}
	}
	return l.assign(&r, slices.Concat(got, picked))
}

// Recall returns the addresses that the journal has for the owner of a request,
// and assigns them to the request's sandbox, durably. It never asks the cluster,
// so it works while the API server is unreachable and before [Lessee.Start]. The
// request needs no pools.
//
// Recall returns nil if the journal may not have all addresses of the owner. Call
// [Lessee.Acquire] then. The cases are:
//   - the sandbox of an address is unknown ([Entry.SandboxUnknown]);
//   - [Lessee.Prepare] has assigned an address, by the pools known at that time;
//   - one family is still being placed;
//   - the lease of an address is gone;
//   - a retained address does not match the interface any more.
func (l *Lessee) Recall(ctx context.Context, r Request) ([]Entry, error) {
	if r.Owner.PodUID == "" {
		return nil, nil
	}
	l.restoreIdentity(&r)
	done, err := l.lockIdentity(ctx, r.identity())
	if err != nil {
		return nil, err
	}
	defer done()
	got := l.recalled(&r)
	defer l.unreserve(got)
	if len(got) == 0 {
		return nil, nil
	}
	r.Sticky, r.EndsWith = got[0].Sticky, got[0].EndsWith
	if slices.ContainsFunc(got, func(e Entry) bool { return e.adoptionEnded() }) {
		r.Sticky, r.pinning = false, true // the next Adopt finishes the work
	}
	return l.assign(&r, got)
}

// restoreIdentity completes a request that names only the pod: the journal knows
// the identity of a pod that has another name than its identity.
func (l *Lessee) restoreIdentity(r *Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		if e.Owner == r.Owner && e.Kind != "" {
			r.Pod, r.Kind, r.Bearer = e.Pod, e.Kind, e.Bearer
			return
		}
	}
}

// recalled returns the addresses of the owner of a request and marks them busy, if
// the journal is certain to have all of them.
func (l *Lessee) recalled(r *Request) (got []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries {
		if e.Owner != r.Owner {
			continue
		}
		if e.State != Retained && !e.Answered() && !e.adoptionEnded() || l.isMoved(&e) || e.State == Retained && r.match(e.kept()) != SamePlace {
			return nil
		}
		got = append(got, e)
	}
	if slices.ContainsFunc(got, func(e Entry) bool { return e.Together > len(got) }) {
		return nil
	}
	for _, e := range got {
		l.busy[e.Addr] = true
	}
	return got
}

// begin is lockIdentity for a request that may get new addresses. It refuses an identity that no pin can have,
// before the journal has an entry that could never be settled.
func (l *Lessee) begin(ctx context.Context, r *Request) (done func(), err error) {
	if r.Sticky {
		if err := r.identity().Validate(); err != nil {
			return nil, err
		}
	}
	return l.lockIdentity(ctx, r.identity())
}

// lockIdentity waits until no other call is under way for any interface of a pod
// name, whichever pod has that name. The caller calls done at the end.
func (l *Lessee) lockIdentity(ctx context.Context, id Identity) (done func(), err error) {
	// If the runtime has given up, its DEL may have come already.
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("the request for the addresses of %s has ended: %w", id, err)
	}
	if done, err = l.identities.lock(ctx, id.name()); err != nil {
		return nil, fmt.Errorf("an earlier request for %s is still under way: %w", id, err)
	}
	return done, nil
}

// owned returns the owner's addresses by the journal, and the families in which it
// has none. It marks the addresses busy, so that a late DEL and the end of a
// cool-down do not free them meanwhile. For a known pod UID the journal suffices:
// a pinned address was confirmed before its entry was written, and a cooling one
// was this owner's.
func (l *Lessee) owned(r *Request) (got []Entry, missing [][]Pool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, pools := range r.Families {
		e, ok := l.ownedIn(r, pools)
		if i := slices.IndexFunc(pools, func(p Pool) bool { return p.Ranges.Contains(e.Addr) }); ok && i >= 0 && !e.PoolKnown() && e.SandboxUnknown() {
			e.Detail = pools[i].Detail(e.Addr)
		}
		if ok {
			l.busy[e.Addr] = true
			got = append(got, e)
		} else {
			missing = append(missing, pools)
		}
	}
	return got, missing
}

// ownedIn returns the owner's address in the family of pools. An address that it
// has goes before one that an earlier sandbox gave back and that cools down. If the
// pools have changed, there may be several of these. The caller holds l.mu.
func (l *Lessee) ownedIn(r *Request, pools []Pool) (best Entry, ok bool) {
	for _, e := range l.entries {
		if !l.ownedBy(&e, r, pools) {
			continue
		}
		better := rank(&e) < rank(&best) || e.State == best.State && isLater(&e, &best)
		if better || !ok {
			best, ok = e, true
		}
	}
	return best, ok
}

// ownedBy reports whether an entry serves the owner of a request for the family
// of pools.
func (l *Lessee) ownedBy(e *Entry, r *Request, pools []Pool) bool {
	switch {
	case e.Owner != r.Owner || !familyIs(pools, e.Addr):
		return false
	case l.isMoved(e):
		return false // another node has taken the lease: see [Lessee.Tidy]
	case !e.PoolKnown() && e.SandboxUnknown() && !(slices.Contains(r.Chosen, e.Addr) && inSome(pools, e.Addr)):
		return false // an ADD cannot be answered with it, unless the request tells its pool
	case e.State == Cooling:
		_, pinned := l.pinned(e.Addr) // since a restore of the cluster
		return !pinned && e.Sticky == r.Sticky && inSome(pools, e.Addr) && r.leavesRoomFor(e.Addr)
	case e.Prepared() && r.OnlyChosen && !r.leavesRoomFor(e.Addr):
		return false
	case (e.Prepared() && !e.Ahead || e.State == Retained) && r.match(e.kept()) != SamePlace:
		return false // another address may match better
	}
	return e.State == Assigned || e.State == Retained
}

// isMoved reports whether another node has taken the lease of an entry's address over. The
// caller holds l.mu.
func (l *Lessee) isMoved(e *Entry) bool {
	if !l.started {
		return e.Moved
	}
	return !l.leased(e.Addr)
}

// rank orders an owner's addresses by their state: one in use goes first.
func rank(e *Entry) int {
	return slices.Index([]State{Assigned, Retained, Cooling}, e.State)
}

// inSome reports whether one of the pools has the address.
func inSome(pools []Pool, addr netip.Addr) bool {
	return slices.ContainsFunc(pools, func(p Pool) bool { return p.Ranges.Contains(addr) })
}

func familyIs(pools []Pool, addr netip.Addr) bool {
	return len(pools) > 0 && pools[0].IPv6 == addr.Is6()
}

// assign makes entries the owner's, durably. The sandboxes that have them already
// are read from the journal now, because a DEL may have come since the entries were
// looked up.
func (l *Lessee) assign(r *Request, entries []Entry) ([]Entry, error) {
	l.mu.Lock()
	for i, e := range entries {
		a := r.entry(e.Addr, Assigned, l.now(), e.Detail)
		if r.Container != "" {
			a.Together = len(entries)
		}
		old, ok := l.entries[e.Addr]
		a.Ended = old.Ended
		if r.Container == "" {
			a.Network = old.Network // the ADD compares it with its own
		}
		switch {
		case old.State == Cooling:
			a.Ended = old.Began // the sandbox of that DEL may still have the address
		case old.State == Retained:
			a.Ended = old.Since
		case old.State != Assigned:
		case old.Owner == r.Owner:
			a.Since, a.Sticky, a.Pinning = old.Since, old.Sticky, old.Pinning
			a.Others = old.without(a.Container)
			if a.Prepared() {
				a.Container, a.Others, a.Network, a.Together = old.Container, old.Others, old.Network, old.Together
			}
			a.Netns = withNetns(old.netnsOf(a.Sandboxes()), r.Container, r.Netns)
		default:
			// An earlier pod of the identity was deleted by force, and its sandbox may live on.
			a.Others = slices.DeleteFunc(old.without(a.Container), func(c string) bool { return old.Netns[c] == "" })
			a.Netns = withNetns(old.netnsOf(a.Others), r.Container, r.Netns)
		}
		if r.Renew != nil && r.Container != "" && !slices.Contains(old.Sandboxes(), r.Container) {
			a.Detail = r.Renew(e.Addr, e.Detail)
		}
		a.Ahead = a.Prepared() && (a.Ahead || old.Ahead)
		entries[i] = a
		if !ok || !sameEntry(&old, &a) {
			l.set(a)
		}
	}
	if r.Container != "" && r.Sticky {
		l.dropPrepared(r.Owner)
	}
	l.mu.Unlock()
	slices.SortFunc(entries, byAddr)
	return entries, l.flush()
}

// dropPrepared retains the addresses for their identity that were prepared for an
// owner and that its ADD did not ask for. The caller holds l.mu.
func (l *Lessee) dropPrepared(owner Owner) {
	for _, e := range l.entries {
		if e.Owner == owner && e.Prepared() {
			l.unprepare(e)
		}
	}
}

func sameEntry(x, y *Entry) bool {
	return x.State == y.State && x.Owner == y.Owner && x.Container == y.Container &&
		slices.Equal(x.Others, y.Others) && maps.Equal(x.Netns, y.Netns) && x.Sticky == y.Sticky && x.Moved == y.Moved && x.Together == y.Together
}

// unreserve marks addresses as not busy.
func (l *Lessee) unreserve(entries []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range entries {
		delete(l.busy, e.Addr)
	}
}

// Sandbox identifies a sandbox of an owner.
type Sandbox struct {
	Owner     Owner
	Container string
	// Rest is how long [Lessee.Release] keeps the addresses for the next sandbox of
	// the pod, if that is longer than the cool-down. Sticky addresses are always
	// kept.
	Rest time.Duration
}

// Release gives the addresses of a sandbox back, durably: sticky addresses are
// retained, others cool down. It never asks the cluster, and succeeds if the sandbox
// has no address. An address that another sandbox has by now, also one of the same
// pod, stays assigned.
//
// If several sandboxes of a pod have asked for an address, it stays assigned until
// each of them has given it back: an ADD may come late, so the lessee does not know
// which of them is alive. For the same reason an address with an [UnknownSandbox],
// or without a sandbox yet, stays until its pod is gone ([Lessee.ReleasePod]).
func (l *Lessee) Release(s Sandbox) ([]Entry, error) {
	return l.releaseIf(s.Rest, func(e *Entry, container string) bool {
		return e.Owner.Interface == s.Owner.Interface && isContainerID(container) && container == s.Container
	})
}

// ReleaseInvalid gives back the addresses of all sandboxes of the network that are
// not valid (CNI spec, GC).
func (l *Lessee) ReleaseInvalid(network string, valid func(container, ifname string) bool) ([]Entry, error) {
	return l.releaseIf(0, func(e *Entry, container string) bool {
		return e.Network == network && isContainerID(container) && !valid(container, e.Owner.Interface)
	})
}

// ReleaseGone is ReleasePod for certain sandboxes of the pod, because the caller has seen
// that they are gone. An address that another sandbox has by now stays assigned.
func (l *Lessee) ReleaseGone(uid string, sandboxes []string) ([]Entry, error) {
	return l.releaseIf(0, func(e *Entry, container string) bool {
		return e.Owner.PodUID == uid && slices.Contains(sandboxes, container)
	})
}

// ReleasePod gives back all addresses of a pod that no longer exists. The caller
// has verified this by a quorum read: the name belongs to no pod, or to one with
// another UID.
func (l *Lessee) ReleasePod(uid string) ([]Entry, error) {
	return l.releaseIf(0, func(e *Entry, _ string) bool { return e.Owner.PodUID == uid })
}

// releaseIf removes the sandboxes that match from all entries, and gives back the
// addresses that no sandbox is left for. It returns their entries as they were
// before, by address.
func (l *Lessee) releaseIf(rest time.Duration, match func(e *Entry, container string) bool) ([]Entry, error) {
	l.mu.Lock()
	var released []Entry
	for _, e := range l.entries {
		if e.State != Assigned && e.State != Placing || e.GivenUp() {
			continue
		}
		sandboxes := append([]string{e.Container}, e.Others...)
		left := slices.DeleteFunc(slices.Clone(sandboxes), func(c string) bool { return match(&e, c) })
		if len(left) == len(sandboxes) {
			continue
		}
		if len(left) > 0 {
			e.Container, e.Others, e.Netns, e.Ended = left[0], left[1:], e.netnsOf(left), l.now()
			l.set(e)
			continue
		}
		// A later sandbox of the pod may be about to get the address. It is busy
		// then, so no other pod gets it.
		released = append(released, e)
		if len(e.Netns) < len(sandboxes) || l.now().Sub(e.Ended) < l.coolDown {
			e.Netns = nil // one of them, or one whose DEL has just come, cannot be seen
		}
		e.Since, e.Ended, e.Container, e.Others = l.now(), time.Time{}, "", nil
		switch {
		case e.Ahead:
			l.giveUp(e)
			continue
		case e.State == Placing:
			// Its pin may exist. Tidy settles that.
		case e.Pinning:
			e.State, e.Sticky, e.Pinning = Placing, true, false // the same
		case e.Sticky:
			e.State = Retained
		default:
			l.rest(&e, max(rest, l.coolDown))
		}
		l.set(e)
	}
	l.mu.Unlock()
	slices.SortFunc(released, byAddr)
	return released, l.flush()
}

// Entries returns the journal, by address.
func (l *Lessee) Entries() []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(maps.Values(l.entries), byAddr)
}

// Where returns the entries that match, by address, and copies no others. match runs under the
// lessee's lock, so it must not call the lessee.
func (l *Lessee) Where(match func(*Entry) bool) (found []Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var e Entry // one allocation, and not one for each entry
	for _, e = range l.entries {
		if match(&e) {
			found = append(found, e)
		}
	}
	slices.SortFunc(found, byAddr)
	return found
}

// OfPod returns the entries of the pod with a UID, by address.
func (l *Lessee) OfPod(uid string) []Entry {
	return l.Where(func(e *Entry) bool { return e.Owner.PodUID == uid })
}

// Used returns how many addresses of a pool have an entry in the journal.
func (l *Lessee) Used(p Pool) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for addr := range l.entries {
		if p.Ranges.Contains(addr) {
			n++
		}
	}
	return n
}

func byAddr(x, y Entry) int { return x.Addr.Compare(y.Addr) }

// Has reports whether the journal assigns the address to the sandbox.
func (l *Lessee) Has(s Sandbox, addr netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e, ok := l.entries[addr]
	return ok && e.State == Assigned && e.Owner.Interface == s.Owner.Interface &&
		(e.Container == s.Container || slices.Contains(e.Others, s.Container))
}
