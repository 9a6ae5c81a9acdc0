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

// roomLabel is the label of a block that has addresses to claim. Its value is the block's
// region, named like a block ([lease.Name]). A block without the label may have some too; it
// is found by searching.
const roomLabel = "room.holdfast.dev/region"

// room returns the value of roomLabel for a block, nil if no address is left to claim.
func room(b *lease.Block) *string {
	if b.Claimable() == 0 {
		return nil
	}
	region := lease.Name(lease.RegionOf(b.Prefix()))
	return &region
}

// Roomy is a method of [lease.Cluster]: one list, which the API server answers
// from its cache.
func (c *Client) Roomy(ctx context.Context, regions []netip.Prefix) ([]lease.Block, error) {
	var names []string
	for _, r := range regions {
		names = append(names, lease.Name(r))
	}
	list, err := c.kinds.IPBlocks().List(ctx, metav1.ListOptions{
		LabelSelector: fmt.Sprintf("%s in (%s)", roomLabel, strings.Join(names, ",")), ResourceVersion: "0",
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
