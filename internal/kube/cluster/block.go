package cluster

import (
	"context"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// LesseeSelector selects the blocks in which the node has a lease.
func LesseeSelector(nodeUID string) string { return v1alpha1.LesseeLabelPrefix + nodeUID }

func (c *Client) block(name string) object {
	return object{client: c.kinds.IPBlocks().GetClient(), resource: "ipblocks", name: name, what: "block " + name}
}

// Block is a method of [lease.Cluster].
func (c *Client) Block(ctx context.Context, name string) (lease.Block, error) {
	var stored v1alpha1.IPBlock
	if err := c.block(name).read(ctx, &stored); err != nil {
		return lease.Block{}, err
	}
	return c.FromIPBlock(&stored)
}

// FromIPBlock decodes an IPBlock. It returns an error if the block is invalid or being
// deleted: then nothing may be assigned from it. Objects from a watch are decoded here too,
// so that [Client.PutBlock] knows their labels without another read. The object is not kept.
func (c *Client) FromIPBlock(stored *v1alpha1.IPBlock) (lease.Block, error) {
	if stored.DeletionTimestamp != nil {
		return lease.Block{}, errDeleting("block "+stored.Name, "ipblock", stored)
	}
	b, err := ipblock.Decode(stored)
	if err != nil {
		return lease.Block{}, fmt.Errorf("invalid IPBlock %s, its addresses are not used until it is corrected: %w", stored.Name, err)
	}
	c.marks.see(stored)
	return b, nil
}

// PutBlock is a method of [lease.Cluster].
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

// patchSpec is an IPBlockSpec for a merge patch. It encodes empty values, because the patch
// leaves omitted ones unchanged.
type patchSpec struct {
	CIDR    string           `json:"cidr"`
	Leases  []v1alpha1.Lease `json:"leases"`
	Pins    []v1alpha1.Pin   `json:"pins"`
	Summary patchSummary     `json:"summary"`
}

type patchSummary struct {
	Free   int32  `json:"free"`
	Leases string `json:"leases"`
	Pins   string `json:"pins"`
}

func patchSpecOf(s v1alpha1.IPBlockSpec) patchSpec {
	return patchSpec{CIDR: s.CIDR, Leases: s.Leases, Pins: s.Pins, Summary: patchSummary(s.Summary)}
}

func (c *Client) putBlock(ctx context.Context, b lease.Block, stored *v1alpha1.IPBlock) error {
	spec := ipblock.Encode(&b)
	if b.Version == "" {
		labels := map[string]string{}
		for label, value := range c.labels(&b, mark{}) {
			if value != nil {
				labels[label] = *value
			}
		}
		return c.block(b.Name()).create(ctx, &v1alpha1.IPBlock{
			ObjectMeta: metav1.ObjectMeta{Name: b.Name(), Labels: labels, Annotations: writeMark()},
			Spec:       spec,
		}, stored)
	}
	labels, err := c.labelChange(ctx, &b)
	if err != nil {
		return err
	}
	return c.block(b.Name()).update(ctx, patch{
		Metadata: patchMeta{ResourceVersion: b.Version, Labels: labels, Annotations: writeMark()},
		Spec:     patchSpecOf(spec),
	}, stored)
}

// DeleteBlock is a method of [lease.Cluster].
func (c *Client) DeleteBlock(ctx context.Context, b lease.Block) error {
	if b.Version == "" {
		return fmt.Errorf("delete block %s: %w: the block has no version", b.Name(), lease.ErrRefused)
	}
	if err := c.block(b.Name()).remove(ctx, b.Version); err != nil {
		return err
	}
	c.marks.forget(b.Name())
	return nil
}
