// Package ipblock decodes and encodes IPBlock objects. It is the only package that parses their strings: all
// other code works on [lease.Block].
package ipblock

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Encode returns the IPBlock spec for a block, which must pass [lease.Block.Validate].
func Encode(b *lease.Block) v1alpha1.IPBlockSpec {
	spec := v1alpha1.IPBlockSpec{
		CIDR:    b.Prefix().String(),
		Leases:  []v1alpha1.Lease{},
		Pins:    []v1alpha1.Pin{},
		Summary: v1alpha1.Summary{Free: int32(b.Claimable().Len())},
	}
	var leases, pins []string
	for _, l := range b.Leases {
		spec.Leases = append(spec.Leases, v1alpha1.Lease{
			Node: l.Node.Name, NodeUID: l.Node.UID, Addresses: formatRanges(b, l.Addrs, netip.Addr.String),
		})
		leases = append(leases, l.Node.Name+":"+strings.Join(formatRanges(b, l.Addrs, formatLastAddressGroup), ","))
	}
	for _, p := range b.Pins {
		pod := p.Identity.Namespace + "/" + p.Identity.Pod
		spec.Pins = append(spec.Pins, v1alpha1.Pin{
			Address: p.Addr.String(), Pod: pod, Interface: p.Identity.Interface, Kind: p.Identity.Kind, Releasing: p.Releasing,
			Bearers: string(p.Bearers),
		})
		pins = append(pins, formatLastAddressGroup(p.Addr)+"="+pod)
	}
	for _, n := range b.Namings {
		spec.Named = append(spec.Named, v1alpha1.NamedAddress{Address: n.Addr.String(), Kind: n.Workload.Kind, Workload: n.Workload.Holder().Key()})
	}
	for _, f := range b.Formers {
		spec.Former = append(spec.Former, v1alpha1.FormerPin{
			Address: f.Addr.String(), Pod: f.Identity.Namespace + "/" + f.Identity.Pod, Interface: f.Identity.Interface, Kind: f.Identity.Kind,
			Released: metav1.NewTime(f.Since),
		})
	}
	spec.Summary.Leases = strings.Join(leases, " ")
	spec.Summary.Pins = strings.Join(pins, " ")
	return spec
}

// formatRanges formats the addresses of the set, joining adjacent addresses as "first-last".
func formatRanges(b *lease.Block, set lease.Set, formatAddr func(netip.Addr) string) []string {
	var all []string
	for from := 0; from < lease.Size; from++ {
		if !set.Has(from) {
			continue
		}
		to := from
		for to+1 < lease.Size && set.Has(to+1) {
			to++
		}
		r := formatAddr(b.Addr(from))
		if to > from {
			r += "-" + formatAddr(b.Addr(to))
		}
		all = append(all, r)
		from = to
	}
	return all
}

// formatLastAddressGroup returns the last byte of an IPv4 address, or the last group of an IPv6 address.
func formatLastAddressGroup(addr netip.Addr) string {
	if addr.Is4() {
		return strconv.Itoa(int(addr.As4()[3]))
	}
	b := addr.As16()
	return strconv.FormatUint(uint64(b[14])<<8|uint64(b[15]), 16)
}

// Decode decodes and validates an IPBlock.
func Decode(stored *v1alpha1.IPBlock) (lease.Block, error) {
	prefix, err := lease.ParseName(stored.Name)
	if err != nil {
		return lease.Block{}, err
	}
	if stored.Spec.CIDR != prefix.String() {
		return lease.Block{}, fmt.Errorf("spec.cidr is %q, and the name says %s", stored.Spec.CIDR, prefix)
	}
	b, err := lease.NewBlock(prefix)
	if err != nil {
		return lease.Block{}, err
	}
	b.Version = stored.ResourceVersion
	for _, l := range stored.Spec.Leases {
		set, err := parseAddressRanges(prefix, l.Addresses)
		if err != nil {
			return lease.Block{}, fmt.Errorf("lease of node %s: %w", l.Node, err)
		}
		b.Leases = append(b.Leases, lease.Lease{Node: lease.Node{Name: l.Node, UID: l.NodeUID}, Addrs: set})
	}
	for _, p := range stored.Spec.Pins {
		pin, err := decodePin(p)
		if err != nil {
			return lease.Block{}, fmt.Errorf("pin of %q: %w", p.Address, err)
		}
		b.Pins = append(b.Pins, pin)
	}
	// These two lists prove no use of an address. So an element that a hand has spoilt is dropped, and the block stays valid.
	for _, n := range stored.Spec.Named {
		if addr, err := parseAddr(n.Address); err == nil && prefix.Contains(addr) {
			namespace, name, _ := strings.Cut(n.Workload, "/")
			b.Namings = append(b.Namings, lease.Naming{Addr: addr, Workload: lease.Workload{Kind: n.Kind, Namespace: namespace, Name: name}})
		}
	}
	for _, f := range stored.Spec.Former {
		if pin, err := decodePin(v1alpha1.Pin{Address: f.Address, Pod: f.Pod, Interface: f.Interface, Kind: f.Kind}); err == nil && prefix.Contains(pin.Addr) {
			b.Remember(pin, f.Released.Time)
		}
	}
	slices.SortFunc(b.Namings, func(x, y lease.Naming) int { return x.Addr.Compare(y.Addr) })
	slices.SortFunc(b.Leases, func(x, y lease.Lease) int { return strings.Compare(x.Node.UID, y.Node.UID) })
	slices.SortFunc(b.Pins, func(x, y lease.Pin) int { return x.Addr.Compare(y.Addr) })
	return b, b.Validate()
}

func decodePin(p v1alpha1.Pin) (lease.Pin, error) {
	addr, err := parseAddr(p.Address)
	if err != nil {
		return lease.Pin{}, err
	}
	namespace, pod, ok := strings.Cut(p.Pod, "/")
	if !ok || namespace == "" || pod == "" || p.Interface == "" {
		return lease.Pin{}, fmt.Errorf("pod %q, interface %q: want namespace/name and an interface", p.Pod, p.Interface)
	}
	return lease.Pin{
		Addr:      addr,
		Identity:  lease.Identity{Namespace: namespace, Pod: pod, Interface: p.Interface, Kind: p.Kind},
		Releasing: p.Releasing,
		Bearers:   lease.Bearers(p.Bearers),
	}, nil
}

// parseAddressRanges parses single addresses and ranges into a set. A duplicate address is an error.
func parseAddressRanges(prefix netip.Prefix, texts []string) (lease.Set, error) {
	var set lease.Set
	for _, text := range texts {
		first, last, isRange := strings.Cut(text, "-")
		if !isRange {
			last = first
		}
		from, err := parseAddr(first)
		if err != nil {
			return 0, err
		}
		to, err := parseAddr(last)
		if err != nil {
			return 0, err
		}
		if !prefix.Contains(from) || !prefix.Contains(to) || to.Less(from) {
			return 0, fmt.Errorf("%q is no range in %s", text, prefix)
		}
		for o := lease.Offset(from); o <= lease.Offset(to); o++ {
			if set.Has(o) {
				return 0, fmt.Errorf("%q names an address a second time", text)
			}
			set |= 1 << o
		}
	}
	return set, nil
}

func parseAddr(text string) (netip.Addr, error) {
	addr, err := netip.ParseAddr(text)
	if err == nil && addr.Zone() != "" {
		err = fmt.Errorf("%q: an address with a zone is not allowed", text)
	}
	return addr, err
}
