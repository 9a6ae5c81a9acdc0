package lessee

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Lessee is one node's side of the protocol: it claims and yields leases and
// assigns the leased addresses to the pods of its node. All methods may be called
// from many goroutines. No lock is held during a request to the cluster or a write
// to disk. Calls for one identity run one at a time, and so do take-overs in one block.
// [Lessee.Release] never waits for another call. Concurrent calls share block updates, claims and journal writes.
//
// The following methods get a pod its addresses, or wait for them. Only a [Round] may assign an address that neither
// the pod nor a predecessor has had.
//
//	method   caller                                                asks the cluster
//	Recall   ADD, first                                            never
//	Begin    ADD, if Recall returned none; and the watch, when an  if it has to
//	         identity's pod is bound
//	Forget   the watch, when a pod is gone                         never
//	GiveUp   the watch, when a pod will not ask any more           never
//	Await    ADD, after a round found no address: puts the pod in  never
//	         the queue
//	Freed    ADD, before a round writes: tells when to try again   never
//	Adopt    the writer of endpoints, when a StatefulSet has       if it has to
//	         adopted the pod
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
		endpoints: endpointCache{cluster: c.Cluster, byPodUID: map[string]lease.Endpoint{}, formers: map[string][]lease.Former{}},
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
