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
	// reconnect is the pause before the sender connects again.
	reconnect = time.Second
	// silent is how many attempts may fail before the log says so: both containers start at the same
	// time.
	silent = 30
	// ask is how often the sender asks for a report without a change. It also finds out whether the
	// container has started anew.
	ask = 2 * time.Second
)

// Sender tells the container of the node's network the settings for running pods and the routes of a
// [Table].
type Sender struct {
	wake chan struct{}

	mu sync.Mutex
	// cluster are the settings, nil until they are known, and news is set when they have changed.
	cluster *cni.Coordination
	news    bool
	table   *Table
	// complete is set when the table has all blocks, and begun when the container has been told all
	// routes: it removes the others.
	complete, begun bool
	// changed are the blocks that have changed since their routes were sent, with these routes.
	changed map[netip.Prefix][]nodenet.Route
}

// NewSender returns the sender of a node without blocks.
func NewSender(nodeUID string) *Sender {
	return &Sender{wake: make(chan struct{}, 1), table: NewTable(nodeUID), changed: map[netip.Prefix][]nodenet.Route{}}
}

// SetCluster sets the settings that running pods follow.
func (s *Sender) SetCluster(c *cni.Coordination) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !reflect.DeepEqual(s.cluster, c) { // the container looks into all pods
		s.cluster, s.news = c, true
		clock.Wake(s.wake)
	}
}

// Complete says that the table has all blocks.
func (s *Sender) Complete() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.complete = true
	clock.Wake(s.wake)
}

// alter changes the table, as far as the routes of these blocks depend on it. The caller holds s.mu.
func (s *Sender) alter(blocks []netip.Prefix, change func()) {
	news := false
	for _, prefix := range blocks {
		if _, known := s.changed[prefix]; !known {
			s.changed[prefix], news = s.table.Routes(prefix), true
		}
	}
	change()
	if news {
		clock.Wake(s.wake)
	}
}

// PutBlock stores a block with its routed addresses. via returns the address by which others reach a
// lessee, or the zero Addr.
func (s *Sender) PutBlock(b *lease.Block, routed lease.Set, via func(nodeUID string) netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(b.Prefix(), newBlock(b, routed, via, s.table.blocks[b.Prefix()]))
}

// put stores a block. The caller holds s.mu.
func (s *Sender) put(prefix netip.Prefix, is block) {
	if was := s.table.blocks[prefix]; !is.equal(was) {
		s.alter(s.table.concerned(prefix, was, is), func() { s.table.put(prefix, is) })
	}
}

// RemoveBlock forgets a block.
func (s *Sender) RemoveBlock(prefix netip.Prefix) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.put(prefix, block{})
}

// KeepBlocks forgets all blocks but these.
func (s *Sender) KeepBlocks(left map[netip.Prefix]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for prefix := range s.table.blocks {
		if !left[prefix] {
			s.put(prefix, block{})
		}
	}
}

// SetPools sets the networks whose addresses may have routes.
func (s *Sender) SetPools(pools *netipx.IPSet) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.table.pools.Equal(pools) {
		s.alter(slices.Collect(maps.Keys(s.table.blocks)), func() { s.table.pools = pools })
	}
}

// View calls f with the table, which f must not keep.
func (s *Sender) View(f func(*Table)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.table)
}

// Run tells the container at the socket all settings and routes, and then each change, until ctx ends. pods
// returns the pods of the node. Run passes on the container's reports: the last one, if they come faster
// than they are read.
func (s *Sender) Run(ctx context.Context, socket string, pods func() []nodenet.Pod, reports chan nodenet.Report, log *slog.Logger) error {
	for failures := 1; ; failures++ {
		err := s.talk(ctx, socket, pods, func(r nodenet.Report) {
			failures = 0
			select {
			case <-reports:
			default:
			}
			reports <- r
		})
		if failures == silent {
			log.Warn("the node's network is not kept in place", "outcome", "retry", "err", err)
		}
		if !clock.Sleep(ctx, reconnect, nil) {
			return nil
		}
	}
}

// talk is Run for one connection.
func (s *Sender) talk(ctx context.Context, socket string, pods func() []nodenet.Pod, heard func(nodenet.Report)) error {
	client, err := nodenet.Dial(ctx, socket)
	if err != nil {
		return err
	}
	defer client.Close()
	s.mu.Lock()
	s.news, s.begun = true, false
	s.mu.Unlock()
	next := s.next()
	for next.Pods = pods(); ; next = s.next() {
		report, err := client.Send(ctx, next)
		if err != nil {
			return err
		}
		heard(report)
		if !clock.Sleep(ctx, ask, s.wake) {
			return ctx.Err()
		}
	}
}

// next returns the changes that the container has not been told yet.
func (s *Sender) next() (c nodenet.Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.news {
		c.Cluster, s.news = s.cluster, false
	}
	switch {
	case !s.complete:
		return c
	case s.begun:
		for prefix, was := range s.changed {
			put, remove := change(was, s.table.Routes(prefix))
			c.Put, c.Remove = append(c.Put, put...), append(c.Remove, remove...)
		}
	default:
		c.Whole, s.begun = true, true
		for prefix := range s.table.blocks {
			c.Put = append(c.Put, s.table.Routes(prefix)...)
		}
	}
	clear(s.changed)
	return c
}
