package selection

import (
	"net/netip"

	"github.com/holdfast-ipam/holdfast/lease"
)

// OverridePool makes [Select] use one pool for the IP version of an address, instead of the pools that are
// named for the interface. The pool's own rules still apply. An empty name changes nothing.
func (in *Input) OverridePool(replaced netip.Addr, pool string) {
	switch {
	case pool == "":
	case replaced.Is4():
		in.overrideIPv4 = pool
	default:
		in.overrideIPv6 = pool
	}
}

func (in *Input) applyPoolOverrides(named poolNameList) poolNameList {
	const overrideSource = "kubectl holdfast renumber --pool"
	if in.overrideIPv4 != "" {
		named.ipv4, named.source = []string{in.overrideIPv4}, overrideSource
	}
	if in.overrideIPv6 != "" {
		named.ipv6, named.source = []string{in.overrideIPv6}, overrideSource
	}
	return named
}

// RenumberAdvice returns a clause that tells how to free an address that h keeps, with a leading semicolon. It returns
// "" if no restart would free the address.
func RenumberAdvice(h lease.Holder, addr netip.Addr) string {
	if h.Kind != lease.HolderPodName && h.Kind != lease.HolderMachine {
		return ""
	}
	return "; to give its holder another address at the next restart, run: " + RenumberCommand(h.Namespace, addr)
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
