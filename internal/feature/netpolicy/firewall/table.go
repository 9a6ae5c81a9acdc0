package firewall

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"go4.org/netipx"
	"golang.org/x/sys/unix"
)

// table is the content of the nftables table in one network namespace. It is empty if there is to be no table.
type table struct {
	chains map[string]*chain
	sets   map[string]*set
}

type chain struct {
	// hook is nil unless the kernel itself calls the chain.
	hook     *nftables.ChainHook
	priority nftables.ChainPriority
	rules    [][]expr.Any
}

// setKind says what the elements of a set are. The sets with one name are always of the same kind.
type setKind int

const (
	ofAddrs setKind = iota
	// ofRanges is a set that never changes, because its name follows from its content.
	ofRanges
	// ofPorts has an address and a port in each element, and ofPairs the same address twice.
	ofPorts
	ofPairs
	// ofChains maps addresses to chains.
	ofChains
)

// label is what the elements of a set have besides their address.
type label struct {
	port  uint16
	chain string
}

// set is a set of one IP version.
type set struct {
	family  family
	kind    setKind
	members map[label][]netipx.IPRange
}

// family is an IP version, with the offsets of the addresses in its header.
type family struct {
	suffix              string
	protocol            byte
	source, destination uint32
	keyType             nftables.SetDatatype
}

func families() []family {
	return []family{{"4", unix.NFPROTO_IPV4, 12, 16, nftables.TypeIPAddr}, {"6", unix.NFPROTO_IPV6, 8, 24, nftables.TypeIP6Addr}}
}

// of returns those of the sorted ranges that are of this IP version.
func (f family) of(ranges []netipx.IPRange) []netipx.IPRange {
	split, _ := slices.BinarySearchFunc(ranges, netip.IPv6Unspecified(), func(r netipx.IPRange, first netip.Addr) int { return r.From().Compare(first) })
	if f.protocol == unix.NFPROTO_IPV4 {
		return ranges[:split]
	}
	return ranges[split:]
}

// addr loads the address at an offset of the header.
func (f family) addr(offset uint32) []expr.Any {
	return []expr.Any{&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: f.keyType.Bytes}}
}

// nextRegister is the register behind an address, where the second part of a key goes.
func (f family) nextRegister() uint32 { return unix.NFT_REG32_00 + f.keyType.Bytes/4 }

func (f family) pair() []expr.Any {
	return append(f.addr(f.source), &expr.Payload{DestRegister: f.nextRegister(), Base: expr.PayloadBaseNetworkHeader, Offset: f.destination, Len: f.keyType.Bytes})
}

func destinationPort(register uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2}
}

func metaIs(key expr.MetaKey, value ...byte) []expr.Any {
	return []expr.Any{&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value}}
}

func interfaceIs(key expr.MetaKey, name string) []expr.Any {
	padded := make([]byte, unix.IFNAMSIZ)
	copy(padded, name)
	return metaIs(key, padded...)
}

func stateIs(bits uint32) []expr.Any { return connectionBits(expr.CtKeySTATE, bits, expr.CmpOpNeq) }

// isUntranslated matches if this namespace has not replaced the destination of a connection.
func isUntranslated() []expr.Any {
	const statusDNAT = 1 << 5
	return connectionBits(expr.CtKeySTATUS, statusDNAT, expr.CmpOpEq)
}

// connectionBits compares some bits of the packet's connection with zero.
func connectionBits(key expr.CtKey, bits uint32, op expr.CmpOp) []expr.Any {
	zero := make([]byte, 4)
	return []expr.Any{
		&expr.Ct{Key: key, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(bits), Xor: zero},
		&expr.Cmp{Op: op, Register: 1, Data: zero},
	}
}

// sourceIsLocal matches if the namespace itself has the packet's source address.
func sourceIsLocal() []expr.Any {
	return []expr.Any{
		&expr.Fib{Register: 1, FlagSADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(unix.RTN_LOCAL)},
	}
}

// icmpv6TypeIn matches a range of ICMPv6 types.
func icmpv6TypeIn(first, last byte) []expr.Any {
	return append(metaIs(expr.MetaKeyL4PROTO, unix.IPPROTO_ICMPV6),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Len: 1},
		&expr.Range{Op: expr.CmpOpEq, Register: 1, FromData: []byte{first}, ToData: []byte{last}})
}

func verdict(kind expr.VerdictKind, chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: kind, Chain: chain}}
}

func accept() []expr.Any { return verdict(expr.VerdictAccept, "") }
func drop() []expr.Any   { return verdict(expr.VerdictDrop, "") }

// add appends the rule that consists of these parts. A nil part is a condition that never holds, and leaves the rule out.
func (c *chain) add(parts ...[]expr.Any) {
	if !slices.ContainsFunc(parts, func(part []expr.Any) bool { return part == nil }) {
		c.rules = append(c.rules, slices.Concat(parts...))
	}
}

// lookup puts a set into the table, and returns the condition that it has the loaded key. That is nil for an empty set.
func (t table) lookup(f family, load []expr.Any, name string, kind setKind, members map[label][]netipx.IPRange) []expr.Any {
	name += "." + f.suffix
	if t.sets[name] == nil {
		s := &set{f, kind, map[label][]netipx.IPRange{}}
		for l, ranges := range members {
			if ranges = f.of(ranges); len(ranges) > 0 {
				s.members[l] = ranges
			}
		}
		if len(s.members) == 0 {
			return nil
		}
		t.sets[name] = s
	}
	return slices.Concat(metaIs(expr.MetaKeyNFPROTO, f.protocol), load,
		[]expr.Any{&expr.Lookup{SourceRegister: 1, SetName: name, IsDestRegSet: kind == ofChains}})
}

// equal reports whether two tables have the same content.
func (t table) equal(other table) bool {
	sameMembers := func(x, y *set) bool { return maps.EqualFunc(x.members, y.members, slices.Equal) }
	return maps.EqualFunc(t.sets, other.sets, sameMembers) && reflect.DeepEqual(t.chains, other.chains)
}
