package selection

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/lease"
)

// Renumbering holds the addresses of a pod that `kubectl holdfast renumber` has asked to replace.
type Renumbering struct {
	// Refused lists the addresses that the interface does not get.
	Refused []netip.Addr
	// LastResort lists the addresses that the interface gets only if no other one is kept for it. A replacement
	// may exist already, while a node's journal still retains the old address.
	LastResort []netip.Addr
	// Replacing is set while the interface asks for new addresses in place of its own.
	Replacing bool

	poolIPv4, poolIPv6 string
}

// OverridePool makes [Select] use one pool for the IP version of an address, instead of the pools that are
// named for the interface. The pool's own rules still apply. An empty name changes nothing.
func (n *Renumbering) OverridePool(replaced netip.Addr, pool string) {
	switch {
	case pool == "":
	case replaced.Is4():
		n.poolIPv4 = pool
	default:
		n.poolIPv6 = pool
	}
}

// And returns the sum of two renumberings.
func (n Renumbering) And(other Renumbering) Renumbering {
	return Renumbering{
		Refused: slices.Concat(n.Refused, other.Refused), LastResort: slices.Concat(n.LastResort, other.LastResort),
		Replacing: n.Replacing || other.Replacing, poolIPv4: cmp.Or(n.poolIPv4, other.poolIPv4), poolIPv6: cmp.Or(n.poolIPv6, other.poolIPv6),
	}
}

func (in *Input) replacementReason(addr netip.Addr) string {
	if slices.Contains(in.Renumbering.Refused, addr) {
		return "has a request to renumber " + addr.String()
	}
	return ""
}

func (in *Input) applyPoolOverrides(named poolNameList) poolNameList {
	const overrideSource = "kubectl holdfast renumber --pool"
	if pool := in.Renumbering.poolIPv4; pool != "" {
		named.ipv4, named.source = []string{pool}, overrideSource
	}
	if pool := in.Renumbering.poolIPv6; pool != "" {
		named.ipv6, named.source = []string{pool}, overrideSource
	}
	return named
}

// RenumberAdvice returns a clause that tells a namespace how to free an address that h keeps, with a leading semicolon.
// It returns "" if no restart would free the address, or if the holder is another namespace's business.
func RenumberAdvice(namespace string, h lease.Holder, addr netip.Addr) string {
	if h.Kind != lease.HolderPodName && h.Kind != lease.HolderMachine || h.Namespace != namespace {
		return ""
	}
	return "; if that pod will not return, kubectl holdfast show " + addr.String() + " says how to release it; " + HowToRenumber(namespace, addr)
}

// HowToRenumber says how the holder of an address gets another one. The command refuses a static address, and needs the
// right to change pools.
func HowToRenumber(namespace string, addr netip.Addr) string {
	return "to give its holder another address at the next restart, name one in the annotation " + AddressesAnnotation +
		" of its pods, or if they name none, have an administrator run: " + RenumberCommand(namespace, addr)
}

// RenumberCommand returns the command line that renumbers some addresses of one namespace, for the advice in events
// and refusals.
func RenumberCommand(namespace string, addrs ...netip.Addr) string {
	line := "kubectl holdfast renumber"
	for _, addr := range addrs {
		line += " " + addr.String()
	}
	return line + " -n " + namespace
}
