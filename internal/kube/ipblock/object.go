package ipblock

import (
	"net/netip"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Object is the form in which an informer caches an IPBlock, decoded once on arrival. Its metadata is reduced
// to the name and the resourceVersion, so that it takes no more memory than the IPBlock.
type Object struct {
	metav1.TypeMeta
	metav1.ObjectMeta

	// Block is the decoded spec, or the zero Block if Err is set.
	Block lease.Block
	// Err explains why the IPBlock is invalid. No agent uses an invalid block's addresses until it is
	// corrected, so they count as taken.
	Err error
	// Routed are the addresses that are reached through the nodes of their pods.
	Routed lease.Set
}

// DecodeForCache decodes an IPBlock that a cache receives.
func DecodeForCache(stored *v1alpha1.IPBlock) *Object {
	o := &Object{Name: stored.Name, ResourceVersion: stored.ResourceVersion, Routed: RoutedAddressesFromLabels(stored.Labels)}
	if o.Block, o.Err = Decode(stored); o.Err != nil {
		o.Block = lease.Block{}
	}
	return o
}

// Invalidate marks a block that could not be decoded.
func (o *Object) Invalidate(reason error) { o.Err = reason }

// DeepCopyObject implements [runtime.Object].
func (o *Object) DeepCopyObject() runtime.Object {
	c := *o
	c.Block = o.Block.Clone()
	return &c
}

// Prefix returns the addresses of the block, even if its spec is invalid. It is the zero Prefix if the name is invalid too.
func (o *Object) Prefix() netip.Prefix {
	if o.Err == nil {
		return o.Block.Prefix()
	}
	prefix, _ := lease.ParseName(o.Name)
	return prefix
}

// Empty reports whether the block records nothing.
func (o *Object) Empty() bool { return o.Err == nil && o.Block.Empty() }

// Taken returns the block's addresses that no node can claim, because they are leased, pinned or named. If the IPBlock
// is invalid, all its addresses count as taken.
func (o *Object) Taken() lease.Set {
	if o.Err != nil {
		return lease.WholeBlock
	}
	return ^o.Block.Claimable()
}
