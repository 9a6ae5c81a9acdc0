package routing

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/nodenet"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// reconnectDelay is the delay before the agent connects to the nodenet container again.
	reconnectDelay = time.Second
	// failuresBeforeWarning is how many connection attempts must fail before a warning is logged. Early
	// failures are normal, because the agent and the nodenet container start at the same time.
	failuresBeforeWarning = 30
	// pollPeriod is how often the agent asks the nodenet container for its current problems when there is no
	// change to send. The poll also detects a restart of that container.
	pollPeriod = 2 * time.Second
)

// Sender sends the coordinator settings for running pods, and the routes of a [Table], to the nodenet
// container.
type Sender struct {
	wake chan struct{}

	mu sync.Mutex
	// settings holds the coordinator settings, nil until they are known. settingsUnsent is set while they
	// still have to be sent.
	settings       *cni.Coordination
	settingsUnsent bool
	table          *Table
	// tableComplete is set once the table holds all blocks. fullTableSent is set once all routes have been
	// sent on the current connection, which makes the nodenet container remove any other routes.
	tableComplete, fullTableSent bool
	// lastSentRoutes has an entry for each block with unsent changes. The entry holds the block's routes as
	// they were last sent to the nodenet container.
	lastSentRoutes map[netip.Prefix][]nodenet.Route
}

// NewSender returns a Sender for a node. Its routing table is empty at first.
func NewSender(nodeUID string) *Sender {
	return &Sender{wake: make(chan struct{}, 1), table: NewTable(nodeUID), lastSentRoutes: map[netip.Prefix][]nodenet.Route{}}
}

// SetCoordination sets the cluster-wide coordinator settings that apply to running pods.
func (s *Sender) SetCoordination(c *cni.Coordination) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Unchanged settings are not sent again, because each update makes the nodenet container visit every pod.
	if !reflect.DeepEqual(s.settings, c) {
		s.settings, s.settingsUnsent = c, true
		clock.Wake(s.wake)
	}
}

// MarkTableComplete records that the routing table has received every IPBlock whose addresses need routes. No
// routes are sent to the nodenet container before this call.
func (s *Sender) MarkTableComplete() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tableComplete = true
	clock.Wake(s.wake)
}

// updateTable remembers the current routes of the affected blocks and then calls change, so that only the
// difference is sent later. The caller holds s.mu.
func (s *Sender) updateTable(blocks []netip.Prefix, change func()) {
	newlyChanged := false
	for _, prefix := range blocks {
		if _, known := s.lastSentRoutes[prefix]; !known {
			s.lastSentRoutes[prefix], newlyChanged = s.table.Routes(prefix), true
		}
	}
	change()
	if newlyChanged {
		clock.Wake(s.wake)
	}
}

// PutBlock stores a block in the routing table. routed holds the block's addresses that need routes. via
// returns the next-hop address of a node with a lease in the block, or the zero Addr if it is unknown.
func (s *Sender) PutBlock(b *lease.Block, routed lease.Set, via func(nodeUID string) netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(b.Prefix(), newBlock(b, routed, via, s.table.blocks[b.Prefix()]))
}

// put stores a block. The caller holds s.mu.
func (s *Sender) put(prefix netip.Prefix, updated block) {
	if was := s.table.blocks[prefix]; !updated.equal(was) {
		s.updateTable(s.table.affectedBlocks(prefix, was, updated), func() { s.table.put(prefix, updated) })
	}
}

// RemoveBlock removes a block and its routes from the routing table.
func (s *Sender) RemoveBlock(prefix netip.Prefix) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(prefix, block{})
}

// KeepBlocks removes every block that is not in keep from the routing table.
func (s *Sender) KeepBlocks(keep map[netip.Prefix]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for prefix := range s.table.blocks {
		if !keep[prefix] {
			s.put(prefix, block{})
		}
	}
}

// SetPools sets the subnets whose addresses may get routes.
func (s *Sender) SetPools(pools *netipx.IPSet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.table.pools.Equal(pools) {
		s.updateTable(slices.Collect(maps.Keys(s.table.blocks)), func() { s.table.pools = pools })
	}
}

// WithTable calls f with the locked table. f must not keep a reference to it.
func (s *Sender) WithTable(f func(*Table)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.table)
}

// Run connects to the nodenet container's socket and sends all settings and routes, and then each change,
// until ctx ends. pods returns the node's pods. Run forwards the container's reports to reports, and replaces
// an unread report with the newer one.
func (s *Sender) Run(ctx context.Context, socket string, pods func() []nodenet.Pod, reports chan nodenet.Report, log *slog.Logger) error {
	for failures := 1; ; failures++ {
		err := s.runConnection(ctx, socket, pods, func(r nodenet.Report) {
			failures = 0
			select {
			case <-reports:
			default:
			}
			reports <- r
		})
		if failures == failuresBeforeWarning {
			log.Warn("the node's network is not kept in place", "outcome", "retry", "err", err)
		}
		if !clock.Sleep(ctx, reconnectDelay, nil) {
			return nil
		}
	}
}

// runConnection does the work of [Sender.Run] on one connection, until the connection fails or ctx ends.
func (s *Sender) runConnection(ctx context.Context, socket string, pods func() []nodenet.Pod, onReport func(nodenet.Report)) error {
	client, err := nodenet.Dial(ctx, socket)
	if err != nil {
		return err
	}
	defer client.Close()
	s.mu.Lock()
	s.settingsUnsent, s.fullTableSent = true, false
	s.mu.Unlock()
	next := s.takePendingChange()
	for next.Pods = pods(); ; next = s.takePendingChange() {
		report, err := client.Send(ctx, next)
		if err != nil {
			return err
		}
		onReport(report)
		if !clock.Sleep(ctx, pollPeriod, s.wake) {
			return ctx.Err()
		}
	}
}

// takePendingChange returns the changes that have not been sent yet, and marks them as sent.
func (s *Sender) takePendingChange() (c nodenet.Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.settingsUnsent {
		c.Cluster, s.settingsUnsent = s.settings, false
	}
	switch {
	case !s.tableComplete:
		return c
	case s.fullTableSent:
		for prefix, was := range s.lastSentRoutes {
			put, remove := diffRoutes(was, s.table.Routes(prefix))
			c.Put, c.Remove = append(c.Put, put...), append(c.Remove, remove...)
		}
	default:
		c.Whole, s.fullTableSent = true, true
		for prefix := range s.table.blocks {
			c.Put = append(c.Put, s.table.Routes(prefix)...)
		}
	}
	clear(s.lastSentRoutes)
	return c
}
