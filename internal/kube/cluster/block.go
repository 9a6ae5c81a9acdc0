package cluster

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// BlockSelectorForNode returns the label selector for the IPBlocks in which the node with this UID leases
// addresses.
func BlockSelectorForNode(nodeUID string) string { return v1alpha1.LesseeLabelPrefix + nodeUID }

func (c *Client) blockClient(name string) objectClient {
	return objectClient{client: c.crdClients.IPBlocks().GetClient(), resource: "ipblocks", name: name, description: "block " + name}
}

// Block implements [lease.Cluster] by a quorum read of the IPBlock.
func (c *Client) Block(ctx context.Context, name string) (lease.Block, error) {
	var stored v1alpha1.IPBlock
	if err := c.blockClient(name).read(ctx, &stored); err != nil {
		return lease.Block{}, err
	}
	return c.FromIPBlock(&stored)
}

// FromIPBlock decodes an IPBlock and caches its labels. It returns an error if the block is invalid or being
// deleted, because no address may be assigned from such a block. Callers should also pass the IPBlocks from a
// watch to FromIPBlock: the cached labels save [Client.PutBlock] a read. FromIPBlock keeps no reference to
// stored.
func (c *Client) FromIPBlock(stored *v1alpha1.IPBlock) (lease.Block, error) {
	if stored.DeletionTimestamp != nil {
		return lease.Block{}, beingDeletedError("block "+stored.Name, "ipblock", stored)
	}
	b, err := ipblock.Decode(stored)
	if err != nil {
		return lease.Block{}, fmt.Errorf("invalid IPBlock %s, its addresses are not used until it is corrected: %w", stored.Name, err)
	}
	c.labelCache.put(stored)
	return b, nil
}

// PutBlock implements [lease.Cluster]. It creates the IPBlock if b has no version, and patches it otherwise.
func (c *Client) PutBlock(ctx context.Context, b lease.Block) (lease.Block, error) {
	if !b.Prefix().IsValid() {
		return lease.Block{}, fmt.Errorf("put a block without prefix: %w", lease.ErrRefused)
	}
	if err := b.Validate(); err != nil {
		return lease.Block{}, fmt.Errorf("put block: %w: %w", lease.ErrRefused, err)
	}
	var stored v1alpha1.IPBlock
	err := c.putBlock(ctx, b, &stored)
	if err != nil {
		return lease.Block{}, err
	}
	return c.FromIPBlock(&stored)
}

// blockSpecPatch is an IPBlockSpec for a merge patch. It encodes empty values, because the patch
// leaves omitted ones unchanged.
type blockSpecPatch struct {
	CIDR    string            `json:"cidr"`
	Leases  []v1alpha1.Lease  `json:"leases"`
	Pins    []v1alpha1.Pin    `json:"pins"`
	Summary blockSummaryPatch `json:"summary"`
}

type blockSummaryPatch struct {
	Free   int32  `json:"free"`
	Leases string `json:"leases"`
	Pins   string `json:"pins"`
}

func newBlockSpecPatch(s v1alpha1.IPBlockSpec) blockSpecPatch {
	return blockSpecPatch{CIDR: s.CIDR, Leases: s.Leases, Pins: s.Pins, Summary: blockSummaryPatch(s.Summary)}
}

func (c *Client) putBlock(ctx context.Context, b lease.Block, stored *v1alpha1.IPBlock) error {
	spec := ipblock.Encode(&b)
	if b.Version == "" {
		labels := map[string]string{}
		for label, value := range c.buildLabelPatch(&b, blockLabels{}) {
			if value != nil {
				labels[label] = *value
			}
		}
		return c.blockClient(b.Name()).create(ctx, &v1alpha1.IPBlock{
			ObjectMeta: metav1.ObjectMeta{Name: b.Name(), Labels: labels, Annotations: newWriteNonceAnnotation()},
			Spec:       spec,
		}, stored)
	}
	labels, err := c.fetchLabelPatch(ctx, &b)
	if err != nil {
		return err
	}
	return c.blockClient(b.Name()).update(ctx, mergePatch{
		Metadata: patchMeta{ResourceVersion: b.Version, Labels: labels, Annotations: newWriteNonceAnnotation()},
		Spec:     newBlockSpecPatch(spec),
	}, stored)
}

// DeleteBlock implements [lease.Cluster]. It deletes the IPBlock only if it still has b's version.
func (c *Client) DeleteBlock(ctx context.Context, b lease.Block) error {
	if b.Version == "" {
		return fmt.Errorf("delete block %s: %w: the block has no version", b.Name(), lease.ErrRefused)
	}
	if err := c.blockClient(b.Name()).remove(ctx, b.Version); err != nil {
		return err
	}
	c.labelCache.forget(b.Name())
	return nil
}
