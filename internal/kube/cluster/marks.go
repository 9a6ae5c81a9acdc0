package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// blockLabelCache caches the labels of each block at the resourceVersion last seen. A merge patch must name each
// label that it removes, and a [lease.Block] does not carry labels.
type blockLabelCache struct {
	mu      sync.Mutex
	byBlock map[string]blockLabels
}

// blockLabels holds the decoded labels of one block at one resourceVersion.
type blockLabels struct {
	version string
	// lessees maps the UID of each node that leases addresses of the block to the value of that node's label.
	lessees map[string]string
	routed  lease.Set
	// former has the keys of the labels for former holders.
	former []string
}

// hasFreeAddressesLabel marks an IPBlock that has addresses left for a node to lease. The value names the block's
// region, the larger prefix around it ([lease.RegionOf]), in the format of [lease.Name]. A block without the
// label may have free addresses too, but a list by label does not find it.
const hasFreeAddressesLabel = "room.holdfast.dev/region"

// formerLabel returns the key of the label of the blocks that remember an identity. A name is too long for a key.
func formerLabel(id lease.Identity) string {
	return v1alpha1.FormerLabelPrefix + application.Hash(id.WithoutInterface().String())[:32]
}

func (m *blockLabelCache) put(stored *v1alpha1.IPBlock) {
	seen := blockLabels{version: stored.ResourceVersion, routed: ipblock.RoutedAddressesFromLabels(stored.Labels), lessees: map[string]string{}}
	for label, value := range stored.Labels {
		if uid, ok := strings.CutPrefix(label, v1alpha1.LesseeLabelPrefix); ok {
			seen.lessees[uid] = value
		} else if strings.HasPrefix(label, v1alpha1.FormerLabelPrefix) {
			seen.former = append(seen.former, label)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byBlock == nil {
		m.byBlock = map[string]blockLabels{}
	}
	m.byBlock[stored.Name] = seen
}

func (m *blockLabelCache) forget(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.byBlock, name)
}

// get returns the cached labels of a block, and whether they belong to the given resourceVersion.
func (m *blockLabelCache) get(name, version string) (blockLabels, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	seen, ok := m.byBlock[name]
	return seen, ok && seen.version == version
}

// fetchLabelPatch returns the merge patch for a block's labels. It first fetches the current labels unless
// they are cached for the block's version. Its errors tell the caller that the update had no effect.
func (c *Client) fetchLabelPatch(ctx context.Context, b *lease.Block) (map[string]*string, error) {
	if b.Version == "" { // A new block has no labels.
		return c.buildLabelPatch(b, blockLabels{}), nil
	}
	was, known := c.labelCache.get(b.Name(), b.Version)
	if !known {
		var stored v1alpha1.IPBlock
		switch err := c.blockClient(b.Name()).read(ctx, &stored); {
		case errors.Is(err, lease.ErrNotFound):
			return nil, fmt.Errorf("update block %s: %w: it is gone", b.Name(), lease.ErrConflict)
		case err != nil:
			return nil, fmt.Errorf("update block %s: %w: it was not sent: %w", b.Name(), lease.ErrRefused, err)
		}
		c.labelCache.put(&stored)
		if was, known = c.labelCache.get(b.Name(), b.Version); !known {
			return nil, fmt.Errorf("update block %s: %w: it has version %s, not %s",
				b.Name(), lease.ErrConflict, stored.ResourceVersion, b.Version)
		}
	}
	return c.buildLabelPatch(b, was), nil
}

// buildLabelPatch returns the merge patch that turns a block's current labels into those that b needs: one for each
// node that has a lease in b and for each former holder, and those for free and for routed addresses.
func (c *Client) buildLabelPatch(b *lease.Block, current blockLabels) map[string]*string {
	labels := map[string]*string{hasFreeAddressesLabel: nil}
	if b.Claimable() != 0 {
		labels[hasFreeAddressesLabel] = new(lease.Name(lease.RegionOf(b.Prefix())))
	}
	for _, label := range current.former {
		labels[label] = nil
	}
	for _, f := range b.Formers {
		labels[formerLabel(f.Identity)] = new("")
	}
	for uid := range current.lessees {
		labels[v1alpha1.LesseeLabelPrefix+uid] = nil
	}
	for _, l := range b.Leases {
		value := current.lessees[l.Node.UID]
		if c.routes.Via != nil {
			if via, own := c.routes.Via(b.Prefix(), l.Node.UID); own {
				value = ipblock.EncodeNextHopLabel(via)
			}
		}
		labels[v1alpha1.LesseeLabelPrefix+l.Node.UID] = &value
	}
	if c.routes.Routed != nil {
		labels[v1alpha1.RoutedLabel] = ipblock.EncodeRoutedLabel(c.routes.Routed(b, current.routed))
	}
	return labels
}
