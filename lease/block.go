package lease

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Size is the number of addresses in a block. It never changes in the life of a
// cluster, because the names of the blocks depend on it, and overlapping pools share
// blocks by name.
const Size = 16

// Node identifies a node by its UID. A Node object that was deleted and created again
// under its old name is another node, so the name is for information only.
type Node struct {
	Name string
	UID  string
}

// Lease is a node's right to assign some of a block's addresses.
type Lease struct {
	Node  Node
	Addrs Set
}

// Pin keeps an address for one owner, such as a StatefulSet pod's name or a virtual machine, even while no
// pod of that owner runs.
type Pin struct {
	Addr     netip.Addr
	Identity Identity
	// Releasing marks a pin that is about to be removed: removal takes two updates, and the first sets this
	// field. A node that still needs the pin clears the mark before it answers an ADD.
	Releasing bool
	// Bearers are the pods that may use the address. They are recorded only if their names differ from
	// the name in Identity, as for the pods of a virtual machine.
	Bearers Bearers
}

// Block is the state of one IPBlock. The zero Block is not valid: start from
// [NewBlock]. Its methods change only the copy in memory, which a [Cluster] then
// stores.
type Block struct {
	prefix netip.Prefix
	// Version is the resourceVersion of the state, empty for a block that does not
	// exist yet.
	Version string
	// Leases holds at most one lease per node UID. No lease is empty, and no address is in two leases.
	Leases []Lease
	// Pins holds at most one pin per address. A pinned address may be
	// unleased: pins survive their node.
	Pins []Pin
	// Namings and Formers hold at most one element per address, in the order of the addresses.
	Namings []Naming
	Formers []Former
}

// BlockOf returns the prefix of the block that addr belongs to.
func BlockOf(addr netip.Addr) netip.Prefix {
	p, err := addr.Unmap().WithZone("").Prefix(addr.Unmap().BitLen() - 4)
	if err != nil {
		return netip.Prefix{} // Only the zero Addr has no prefix.
	}
	return p
}

// NewBlock returns the block at prefix without leases and pins. The prefix
// must be one that [BlockOf] returns.
func NewBlock(prefix netip.Prefix) (Block, error) {
	if !prefix.IsValid() || prefix != BlockOf(prefix.Addr()) {
		return Block{}, fmt.Errorf("%s is not a block: want an aligned IPv4 /28 or IPv6 /124", prefix)
	}
	return Block{prefix: prefix}, nil
}

// EmptyBlockOf returns the block that addr belongs to, without leases and pins.
func EmptyBlockOf(addr netip.Addr) Block { return Block{prefix: BlockOf(addr)} }

// Prefix returns the addresses the block covers.
func (b *Block) Prefix() netip.Prefix { return b.prefix }

// Name returns the name of the block's object, see [Name].
func (b *Block) Name() string { return Name(b.prefix) }

// Name returns the name of the IPBlock object for the block at prefix, such as "10.6.168.96-28". Each block
// has exactly one name, which is a DNS-1123 subdomain. An IPv6 name has all eight groups, as in
// "fd00-0000-0000-0000-0000-0000-0000-0010-124", because a name may neither contain "::" nor depend on how
// someone shortens an address.
func Name(prefix netip.Prefix) string {
	text := prefix.Addr().String()
	if prefix.Addr().Is6() {
		text = strings.ReplaceAll(prefix.Addr().StringExpanded(), ":", "-")
	}
	return text + "-" + strconv.Itoa(prefix.Bits())
}

// ParseName is the inverse of [Name]. It refuses every string that Name does
// not return.
func ParseName(name string) (netip.Prefix, error) {
	addr, length := name, ""
	if i := strings.LastIndex(name, "-"); i >= 0 {
		addr, length = name[:i], name[i+1:]
	}
	if strings.Count(addr, "-") == 7 {
		addr = strings.ReplaceAll(addr, "-", ":")
	}
	prefix, err := netip.ParsePrefix(addr + "/" + length)
	if err != nil || prefix != BlockOf(prefix.Addr()) || Name(prefix) != name {
		return netip.Prefix{}, fmt.Errorf("%q is not the name of a block, like 10.6.168.96-28", name)
	}
	return prefix, nil
}

// Addr returns the address at the offset.
func (b *Block) Addr(offset int) netip.Addr {
	bytes := b.prefix.Addr().AsSlice()
	bytes[len(bytes)-1] |= byte(offset)
	addr, _ := netip.AddrFromSlice(bytes)
	return addr
}

// Offset returns the index of addr in its block.
func Offset(addr netip.Addr) int {
	bytes := addr.AsSlice()
	return int(bytes[len(bytes)-1] & (Size - 1))
}

// LeasedTo returns the addresses that the node with this UID leases.
func (b *Block) LeasedTo(nodeUID string) Set {
	for _, l := range b.Leases {
		if l.Node.UID == nodeUID {
			return l.Addrs
		}
	}
	return 0
}

// IsLeasedTo reports whether a node has the lease of addr.
func (b *Block) IsLeasedTo(nodeUID string, addr netip.Addr) bool {
	return b.LeasedTo(nodeUID).Has(Offset(addr))
}

// Leased returns the addresses that are leased to any node.
func (b *Block) Leased() Set {
	var s Set
	for _, l := range b.Leases {
		s |= l.Addrs
	}
	return s
}

// Pinned returns the addresses that carry a pin.
func (b *Block) Pinned() Set {
	var s Set
	for _, p := range b.Pins {
		s |= SetOf(p.Addr)
	}
	return s
}

// Vacant returns the addresses that are neither leased nor pinned.
func (b *Block) Vacant() Set { return WholeBlock &^ b.Leased() &^ b.Pinned() }

// Claimable returns the vacant addresses that no workload names, which any node may claim.
func (b *Block) Claimable() Set { return b.Vacant() &^ b.Named() }

// Empty reports whether the block records nothing.
func (b *Block) Empty() bool { return len(b.Leases)+len(b.Pins)+len(b.Namings)+len(b.Formers) == 0 }

// PinAt returns the pin of addr.
func (b *Block) PinAt(addr netip.Addr) (Pin, bool) {
	for _, p := range b.Pins {
		if p.Addr == addr {
			return p, true
		}
	}
	return Pin{}, false
}

// IsPinnedTo reports whether addr has a pin of the identity.
func (b *Block) IsPinnedTo(addr netip.Addr, id Identity) bool {
	pin, ok := b.PinAt(addr)
	return ok && pin.Identity.Same(id)
}

// LesseeOf returns the node that leases addr.
func (b *Block) LesseeOf(addr netip.Addr) (Node, bool) {
	for _, l := range b.Leases {
		if l.Addrs.Has(Offset(addr)) {
			return l.Node, true
		}
	}
	return Node{}, false
}

// Clone returns a copy that shares nothing with b.
func (b *Block) Clone() Block {
	c := *b
	c.Leases = slices.Clone(b.Leases)
	c.Pins = slices.Clone(b.Pins)
	c.Namings = slices.Clone(b.Namings)
	c.Formers = slices.Clone(b.Formers)
	return c
}

// Equal reports whether b and c are equal except for their versions.
func (b *Block) Equal(c *Block) bool {
	return b.prefix == c.prefix && slices.Equal(b.Leases, c.Leases) && slices.Equal(b.Pins, c.Pins) &&
		slices.Equal(b.Namings, c.Namings) && slices.Equal(b.Formers, c.Formers)
}

// Claim leases the claimable addresses among want to the node, and returns them.
func (b *Block) Claim(node Node, want Set) Set {
	got := want & b.Claimable()
	b.AddToLease(node, got)
	return got
}

// Choose leases addr to the node for a pod that asks for it as a static address, and reports whether that
// succeeded. unused says that the address is not in use on this node. If the address is in use here or leased
// to another node, Choose pins it to the pod instead, so that no other pod gets it next. Choose changes
// nothing if the address is pinned to someone else.
func (b *Block) Choose(node Node, addr netip.Addr, pod Identity, unused bool) bool {
	pin, pinned := b.PinAt(addr)
	lessee, leased := b.LesseeOf(addr)
	leasedElsewhere := leased && lessee.UID != node.UID
	switch {
	case pinned && pin.Identity != pod:
		return false
	case leasedElsewhere || !unused:
		b.grant(PinRequest{Addr: addr, Holder: pod.Holder(), Rank: RankWanted})
		return false
	case pinned:
		return b.TakeOver(node, addr, pod) == nil
	}
	b.AddToLease(node, SetOf(addr))
	return true
}

// Yield removes the addresses in give from the node's lease, and returns the removed addresses. It skips
// addresses that the node does not lease. It also skips pinned addresses, unless the pin is for an individual
// pod or an IPAMClaim.
func (b *Block) Yield(nodeUID string, give Set) Set {
	gone := give & b.Yieldable(nodeUID)
	b.RemoveFromLease(nodeUID, gone)
	return gone
}

// Yieldable returns the addresses whose lease the node may end once its journal shows them as unused.
func (b *Block) Yieldable(nodeUID string) Set {
	addrs := b.LeasedTo(nodeUID)
	for _, p := range b.Pins {
		if !p.Holder().IsPodOrIPAMClaim() {
			addrs &^= SetOf(p.Addr)
		}
	}
	return addrs
}

// Fence ends the lease of a node that is gone, and returns the addresses that are no longer leased. The
// addresses in held stay leased, because pods on that node still have them. Fence removes a pin only if its
// address loses the lease, and the pin is for an external host or the node's own interface.
func (b *Block) Fence(nodeUID string, held map[netip.Addr]bool) Set {
	gone := b.LeasedTo(nodeUID)
	for offset := range gone.Offsets() {
		if held[b.Addr(offset)] {
			gone &^= singleOffset(offset)
		}
	}
	b.RemoveFromLease(nodeUID, gone)
	b.Pins = slices.DeleteFunc(b.Pins, func(p Pin) bool { return p.Holder().EndsWithLease() && gone.Has(Offset(p.Addr)) })
	return gone
}

// ErrNotPinned means that a change to a block expects an address to be pinned to a certain owner, but it is
// not.
var ErrNotPinned = errors.New("the address is not pinned to this identity")

// ErrNotLeased means that a change to a block names a node that does not lease the address.
var ErrNotLeased = errors.New("the address is not leased to this node")

// Pin pins addr to the owner id. It fails with [ErrNotLeased] unless the node leases the address, and with
// [ErrNotPinned] if the address is pinned to another owner. If the pin exists already, Pin clears
// [Pin.Releasing].
func (b *Block) Pin(nodeUID string, addr netip.Addr, id Identity) error {
	if !b.IsLeasedTo(nodeUID, addr) {
		return fmt.Errorf("pin %s for %s: %w", addr, id, ErrNotLeased)
	}
	if err := id.Validate(); err != nil {
		return fmt.Errorf("pin %s: %w", addr, err)
	}
	for i := range b.Pins {
		if b.Pins[i].Addr != addr {
			continue
		}
		if !b.Pins[i].Identity.Same(id) {
			return fmt.Errorf("pin %s for %s: pinned to %s: %w", addr, id, b.Pins[i].Identity, ErrNotPinned)
		}
		b.Pins[i].Releasing = false
		return nil
	}
	b.addPin(addr, id)
	return nil
}

// Hold pins an address to id, which already uses the address although no node has assigned it. If a node
// leases the address, that node ends the lease once the address is free there. Hold reports false and changes
// nothing if the address is already pinned, or id is not valid.
func (b *Block) Hold(addr netip.Addr, id Identity) bool {
	if _, pinned := b.PinAt(addr); pinned || id.Validate() != nil {
		return false
	}
	b.addPin(addr, id)
	return true
}

func (b *Block) addPin(addr netip.Addr, id Identity) {
	b.Pins = append(b.Pins, Pin{Addr: addr, Identity: id})
	slices.SortFunc(b.Pins, func(x, y Pin) int { return x.Addr.Compare(y.Addr) })
}

// Drop removes, in one step, the pin of an address that an individual pod or an external host no longer uses.
// Such a pin need not be marked as releasing first, because no node confirms it or takes it over for a later
// pod. Drop fails with [ErrNotPinned] for a pin that outlives its pods ([Holder.OutlivesPod]).
func (b *Block) Drop(addr netip.Addr, id Identity) error {
	if id.Holder().OutlivesPod() {
		return fmt.Errorf("drop the pin of %s for %s: the identity is no single pod: %w", addr, id, ErrNotPinned)
	}
	if err := b.MarkReleasing(addr, id); err != nil {
		return err
	}
	return b.Unpin(addr, id)
}

// TakeOver moves the lease of a pinned address to the given node, and clears [Pin.Releasing]. Any other node
// loses its lease of the address. TakeOver fails with [ErrNotPinned] unless the address is pinned to id.
func (b *Block) TakeOver(node Node, addr netip.Addr, id Identity) error {
	if !b.IsPinnedTo(addr, id) {
		return fmt.Errorf("take %s over for %s: %w", addr, id, ErrNotPinned)
	}
	if from, leased := b.LesseeOf(addr); leased {
		b.RemoveFromLease(from.UID, SetOf(addr))
	}
	b.AddToLease(node, SetOf(addr))
	return b.Pin(node.UID, addr, id)
}

// MarkReleasing sets [Pin.Releasing], the first step of removing a pin. It fails with [ErrNotPinned] unless
// the address is pinned to id.
func (b *Block) MarkReleasing(addr netip.Addr, id Identity) error {
	return b.setPinReleasing(addr, id, true)
}

// Unmark clears [Pin.Releasing]. It fails with [ErrNotPinned] unless the address is pinned to id.
func (b *Block) Unmark(addr netip.Addr, id Identity) error {
	return b.setPinReleasing(addr, id, false)
}

func (b *Block) setPinReleasing(addr netip.Addr, id Identity, releasing bool) error {
	for i, p := range b.Pins {
		if p.Addr == addr && p.Identity.Same(id) {
			b.Pins[i].Releasing = releasing
			return nil
		}
	}
	return fmt.Errorf("%s for %s: %w", addr, id, ErrNotPinned)
}

// Unpin is the second step of removing a pin. It fails with [ErrNotPinned] unless the address is pinned to id
// and the pin is marked as releasing. The address stays leased to its node.
func (b *Block) Unpin(addr netip.Addr, id Identity) error {
	for i, p := range b.Pins {
		if p.Addr == addr && p.Identity.Same(id) && p.Releasing {
			b.Pins = slices.Delete(b.Pins, i, i+1)
			return nil
		}
	}
	return fmt.Errorf("unpin %s for %s: %w", addr, id, ErrNotPinned)
}

// AddToLease adds addresses to a node's lease.
func (b *Block) AddToLease(node Node, addrs Set) {
	if addrs == 0 {
		return
	}
	for i := range b.Leases {
		if b.Leases[i].Node.UID == node.UID {
			b.Leases[i].Addrs |= addrs
			return
		}
	}
	b.Leases = append(b.Leases, Lease{Node: node, Addrs: addrs})
	slices.SortFunc(b.Leases, func(x, y Lease) int { return strings.Compare(x.Node.UID, y.Node.UID) })
}

// RemoveFromLease removes addresses from a node's lease.
func (b *Block) RemoveFromLease(nodeUID string, addrs Set) {
	for i := range b.Leases {
		if b.Leases[i].Node.UID == nodeUID {
			b.Leases[i].Addrs &^= addrs
		}
	}
	b.Leases = slices.DeleteFunc(b.Leases, func(l Lease) bool { return l.Addrs == 0 })
}

// Validate returns an error if the block contradicts itself: two leases of one node, two
// lessees of one address, two pins of one address, or a pin outside of the block. Every
// block that is read from a cluster is validated first.
func (b *Block) Validate() error {
	var leased, pinned Set
	for i, l := range b.Leases {
		if l.Node.UID == "" || l.Addrs == 0 {
			return fmt.Errorf("block %s: lease %d (node %q) is empty or has no node UID", b.Name(), i, l.Node.Name)
		}
		if leased&l.Addrs != 0 {
			return fmt.Errorf("block %s: offsets %s are leased twice", b.Name(), leased&l.Addrs)
		}
		if b.LeasedTo(l.Node.UID) != l.Addrs {
			return fmt.Errorf("block %s: node %q has two leases", b.Name(), l.Node.Name)
		}
		leased |= l.Addrs
	}
	for _, p := range b.Pins {
		if !b.prefix.Contains(p.Addr) {
			return fmt.Errorf("block %s: pin of %s lies outside", b.Name(), p.Addr)
		}
		if pinned.Has(Offset(p.Addr)) {
			return fmt.Errorf("block %s: %s is pinned twice", b.Name(), p.Addr)
		}
		pinned |= SetOf(p.Addr)
	}
	return nil
}
