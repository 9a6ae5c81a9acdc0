package policy

import (
	"net/netip"

	"go4.org/netipx"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

// Set is the form in which an AddressSet is cached. Nothing changes it after [DecodeSet].
type Set struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	rules.Set
	// Peers is the selector of a set whose addresses have rights as peers, and otherwise nil.
	Peers *Matcher
}

// NewSetCache returns a cache of all AddressSets.
func NewSetCache(kinds *crds.Clients) watch.Informer[*Set] {
	return watch.NewDecodingInformer(kinds.AddressSets(), &v1alpha1.AddressSet{}, DecodeSet, watch.Options[*Set]{})
}

// DecodeSet returns the cached form of a set, without its invalid items.
func DecodeSet(stored *v1alpha1.AddressSet) *Set {
	s := &Set{Name: stored.Name, ResourceVersion: stored.ResourceVersion}
	if selector := stored.Spec.Selector; selector != nil && selector.Port == "" {
		s.Peers = new(NewMatcher(*selector))
	}
	for _, g := range stored.Spec.Groups {
		group := rules.Group{Port: uint16(g.Port), Policies: g.Policies, Ranges: make([]netipx.IPRange, 0, len(g.Addresses))}
		for _, text := range g.Addresses {
			if addr, err := netip.ParseAddr(text); err == nil {
				group.Ranges = append(group.Ranges, netipx.IPRangeFrom(addr, addr))
			} else if r, err := netipx.ParseIPRange(text); err == nil {
				group.Ranges = append(group.Ranges, r)
			}
		}
		s.Groups = append(s.Groups, group)
	}
	return s
}

// DeepCopyObject implements [runtime.Object].
func (s *Set) DeepCopyObject() runtime.Object {
	c := *s
	s.DeepCopyInto(&c.ObjectMeta)
	return &c
}

// EncodeGroups returns groups as they are stored. It leaves out the addresses beyond [bounded.SetBytes].
func EncodeGroups(groups []rules.Group) (stored []v1alpha1.AddressGroup, isWhole bool) {
	const groupBytes, itemBytes, idBytes = 48, 3, 19 // These are the costs in JSON.
	size := 0
	for _, g := range groups {
		group := v1alpha1.AddressGroup{Port: int32(g.Port), Policies: g.Policies}
		size += groupBytes + idBytes*len(g.Policies)
		for _, r := range g.Ranges {
			text := r.From().String()
			if r.From() != r.To() {
				text = r.String()
			}
			if size += len(text) + itemBytes; size <= bounded.SetBytes {
				group.Addresses = append(group.Addresses, text)
			}
		}
		if len(group.Addresses) > 0 {
			stored = append(stored, group)
		}
	}
	return stored, size <= bounded.SetBytes
}
