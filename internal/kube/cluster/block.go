package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/cenkalti/backoff/v4"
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
	labels, err := c.fetchLabelPatch(ctx, &b)
	if err != nil {
		return lease.Block{}, err
	}
	spec := ipblock.Encode(&b)
	var stored v1alpha1.IPBlock
	if b.Version == "" {
		meta := metav1.ObjectMeta{Name: b.Name(), Labels: map[string]string{}, Annotations: newWriteNonceAnnotation()}
		for label, value := range labels {
			if value != nil {
				meta.Labels[label] = *value
			}
		}
		err = c.blockClient(b.Name()).create(ctx, &v1alpha1.IPBlock{ObjectMeta: meta, Spec: spec}, &stored)
	} else {
		err = c.blockClient(b.Name()).update(ctx, mergePatch{
			Metadata: patchMeta{ResourceVersion: b.Version, Labels: labels, Annotations: newWriteNonceAnnotation()},
			Spec: blockSpecPatch{
				CIDR: spec.CIDR, Leases: spec.Leases, Pins: spec.Pins, Named: spec.Named, Former: spec.Former, Summary: blockSummaryPatch(spec.Summary),
			},
		}, &stored)
	}
	if err != nil {
		return lease.Block{}, err
	}
	return c.FromIPBlock(&stored)
}

// blockSpecPatch is an IPBlockSpec for a merge patch. It encodes empty values, because the patch
// leaves omitted ones unchanged.
type blockSpecPatch struct {
	CIDR    string                  `json:"cidr"`
	Leases  []v1alpha1.Lease        `json:"leases"`
	Pins    []v1alpha1.Pin          `json:"pins"`
	Named   []v1alpha1.NamedAddress `json:"named"`
	Former  []v1alpha1.FormerPin    `json:"former"`
	Summary blockSummaryPatch       `json:"summary"`
}

type blockSummaryPatch struct {
	Free   int32  `json:"free"`
	Leases string `json:"leases"`
	Pins   string `json:"pins"`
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

// Roomy implements [lease.Cluster]. It lists the blocks that are labelled as having free addresses, within
// the given regions (prefixes that span many blocks). The API server answers the single request from its
// cache.
func (c *Client) Roomy(ctx context.Context, regions []netip.Prefix) ([]lease.Block, error) {
	var names []string
	for _, r := range regions {
		names = append(names, lease.Name(r))
	}
	list, err := c.crdClients.IPBlocks().List(ctx, metav1.ListOptions{
		LabelSelector: fmt.Sprintf("%s in (%s)", hasFreeAddressesLabel, strings.Join(names, ",")), ResourceVersion: "0",
	})
	if err != nil {
		return nil, fmt.Errorf("list blocks that have addresses left: %w", err)
	}
	return validBlocks(list), nil
}

// Remembering implements [lease.Cluster]. The list is a quorum read, because the name may return at once.
func (c *Client) Remembering(ctx context.Context, id lease.Identity) ([]lease.Block, error) {
	list, err := c.crdClients.IPBlocks().List(ctx, metav1.ListOptions{LabelSelector: formerLabel(id)})
	if err != nil {
		return nil, fmt.Errorf("list the blocks with former addresses of %s: %w", id.Holder(), err)
	}
	return validBlocks(list), nil
}

// validBlocks skips the invalid blocks of a list. It caches no labels, because the caller reads a block again before it
// leases addresses from it.
func validBlocks(list *v1alpha1.IPBlockList) (valid []lease.Block) {
	for i := range list.Items {
		if b, err := ipblock.Decode(&list.Items[i]); err == nil && list.Items[i].DeletionTimestamp == nil {
			valid = append(valid, b)
		}
	}
	return valid
}

// UpdateBlock reads a block, applies edit, and writes the block back. It retries for up to a minute, unless
// the API server refuses the write. edit returns false if there is nothing to write.
func UpdateBlock(ctx context.Context, c lease.Cluster, prefix netip.Prefix, edit func(*lease.Block) bool) error {
	return backoff.Retry(func() error {
		b, err := c.Block(ctx, lease.Name(prefix))
		if errors.Is(err, lease.ErrNotFound) {
			b, err = lease.NewBlock(prefix)
		}
		if err != nil {
			return err
		}
		if !edit(&b) {
			return nil
		}
		if _, err = c.PutBlock(ctx, b); errors.Is(err, lease.ErrRefused) {
			return backoff.Permanent(err)
		}
		return err
	}, backoff.WithContext(backoff.NewExponentialBackOff(backoff.WithMaxElapsedTime(time.Minute)), ctx))
}

// LesseeName returns the name of the node that leases an address, for advice. It is empty if the block cannot be read,
// so it never shows that the address is free.
func LesseeName(ctx context.Context, c *Client, addr netip.Addr) string {
	b, err := c.Block(ctx, lease.Name(lease.BlockOf(addr)))
	if err != nil {
		return ""
	}
	node, _ := b.LesseeOf(addr)
	return node.Name
}
