package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// marks caches the labels of each block, at the version last seen. A merge patch removes
// a label only by its name, and a [lease.Block] has no labels.
type marks struct {
	mu      sync.Mutex
	byBlock map[string]mark
}

type mark struct {
	version string
	// lessees are the values of their labels by UID.
	lessees map[string]string
	routed  lease.Set
}

func (m *marks) see(stored *v1alpha1.IPBlock) {
	seen := mark{version: stored.ResourceVersion, routed: ipblock.Routed(stored.Labels), lessees: map[string]string{}}
	for label, value := range stored.Labels {
		if uid, ok := strings.CutPrefix(label, v1alpha1.LesseeLabelPrefix); ok {
			seen.lessees[uid] = value
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byBlock == nil {
		m.byBlock = map[string]mark{}
	}
	m.byBlock[stored.Name] = seen
}

func (m *marks) forget(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.byBlock, name)
}

// at returns the labels of a block at the version.
func (m *marks) at(name, version string) (mark, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	seen, ok := m.byBlock[name]
	return seen, ok && seen.version == version
}

// notSent marks the error of a read that an update needed: the update was
// never sent.
func notSent(err error, b *lease.Block) error {
	if errors.Is(err, lease.ErrNotFound) {
		return fmt.Errorf("update block %s: %w: it is gone", b.Name(), lease.ErrConflict)
	}
	return fmt.Errorf("update block %s: %w: it was not sent: %w", b.Name(), lease.ErrRefused, err)
}

// labelChange returns the patch of a block's labels. If the labels at the block's version are not
// cached, it reads them.
func (c *Client) labelChange(ctx context.Context, b *lease.Block) (map[string]*string, error) {
	was, known := c.marks.at(b.Name(), b.Version)
	if !known {
		var stored v1alpha1.IPBlock
		if err := c.block(b.Name()).read(ctx, &stored); err != nil {
			return nil, notSent(err, b)
		}
		c.marks.see(&stored)
		if was, known = c.marks.at(b.Name(), b.Version); !known {
			return nil, fmt.Errorf("update block %s: %w: it has version %s, not %s", b.Name(), lease.ErrConflict, stored.ResourceVersion, b.Version)
		}
	}
	return c.labels(b, was), nil
}

// labels returns the labels of a block from the earlier ones: a value for each lessee, nil for each
// former one, the label of blocks with free addresses, and that of routed ones.
func (c *Client) labels(b *lease.Block, was mark) map[string]*string {
	labels := map[string]*string{roomLabel: room(b)}
	for uid := range was.lessees {
		labels[v1alpha1.LesseeLabelPrefix+uid] = nil
	}
	for _, l := range b.Leases {
		value := was.lessees[l.Node.UID]
		if c.routes.Via != nil {
			if via, own := c.routes.Via(b.Prefix(), l.Node.UID); own {
				value = ipblock.EncodeVia(via)
			}
		}
		labels[v1alpha1.LesseeLabelPrefix+l.Node.UID] = &value
	}
	if c.routes.Routed != nil {
		labels[v1alpha1.RoutedLabel] = ipblock.EncodeRouted(c.routes.Routed(b, was.routed))
	}
	return labels
}
