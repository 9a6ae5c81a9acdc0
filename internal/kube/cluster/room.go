package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// freeRegionLabel marks a block that has addresses left to claim. Its value is the block's region, named like
// a block ([lease.Name]). A block without the label may have free addresses too, but only a search finds it.
const freeRegionLabel = "room.holdfast.dev/region"

// freeRegionLabelValue returns the value of freeRegionLabel for a block, or nil if no address is left to
// claim.
func freeRegionLabelValue(b *lease.Block) *string {
	if b.Claimable() == 0 {
		return nil
	}
	region := lease.Name(lease.RegionOf(b.Prefix()))
	return &region
}

// Roomy implements [lease.Cluster]. It lists the blocks in these regions that are labelled as having free
// addresses, by one request that the API server answers from its cache.
func (c *Client) Roomy(ctx context.Context, regions []netip.Prefix) ([]lease.Block, error) {
	var names []string
	for _, r := range regions {
		names = append(names, lease.Name(r))
	}
	list, err := c.crdClients.IPBlocks().List(ctx, metav1.ListOptions{
		LabelSelector: fmt.Sprintf("%s in (%s)", freeRegionLabel, strings.Join(names, ",")), ResourceVersion: "0",
	})
	if err != nil {
		return nil, fmt.Errorf("list blocks that have addresses left: %w", err)
	}
	var roomy []lease.Block
	for i := range list.Items {
		// Invalid blocks are skipped. The labels, which may be old, are not cached: the caller reads
		// the block again before it claims.
		b, err := ipblock.Decode(&list.Items[i])
		if err == nil && list.Items[i].DeletionTimestamp == nil {
			roomy = append(roomy, b)
		}
	}
	return roomy, nil
}
