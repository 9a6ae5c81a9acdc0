package sim

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Some pods ask for a static address of their first interface: single pods for any, and in some
// runs the pods of the StatefulSet db for theirs by ordinal. Others may have it, or its node may.

// choose creates a pod that asks for a static address.
func (h *sim) choose() {
	if h.statelessPods() >= simStateless {
		return
	}
	h.created++
	h.count("address chosen")
	h.create(&simPod{
		name: fmt.Sprintf("one-%d", h.created), v4: true, interfaces: []string{simFirst}, networks: inNet(false),
		static: []netip.Addr{simStatic(h.random.IntN(7))},
	})
}

// simStatic returns one of the addresses that the pool four always has.
func simStatic(n int) netip.Addr { return netip.MustParseAddr(fmt.Sprintf("10.0.0.%d", 12+n)) }

// choices returns the addresses that a StatefulSet's pods ask for, by ordinal.
func (h *sim) choices(s *simSet) (static []netip.Addr) {
	if s.name != "db" || h.seed%3 > 0 {
		return s.names
	}
	for i := range 2 * simReplicas {
		static = append(static, simStatic(i))
	}
	return static
}

// choice returns the address that a pod asks for.
func (p *simPod) choice() (addr netip.Addr, ok bool) {
	if len(p.static) == 0 {
		return netip.Addr{}, false
	}
	if !p.sticky() {
		return p.static[0], true
	}
	return p.static[p.ordinal()], true
}

func (p *simPod) ordinal() (n int) {
	if _, err := fmt.Sscanf(p.name, p.set.name+"-%d", &n); err != nil {
		panic(err)
	}
	return n
}

// choosing is the annotation of a pod that asks for static addresses.
func (p *simPod) choosing() (key, value string) {
	text, err := json.Marshal(map[string][]netip.Addr{"eth0": p.static})
	if err != nil {
		panic(err)
	}
	return selection.AddressesAnnotation, string(text)
}

// checkChoice fails if a pod was answered with another address than that it asks for.
func (h *sim) checkChoice(p *simPod, ifname string, got *cni.AddResult) {
	if want, ok := p.choice(); ok && ifname == "eth0" && !slices.Contains(addressesIn(got), want) {
		h.failOrCount("%s asked for %s and got %v", p.name, want, addressesIn(got))
	}
}

// sandboxAddrs returns the addresses of a pod's sandbox by interface, nil for none.
func (p *simPod) sandboxAddrs() map[string][]netip.Addr {
	if p.sandbox == nil {
		return nil
	}
	return p.sandbox.addrs
}

// isAwaited reports whether another pod waits for an address of the pod: then it is pinned to that one.
func isAwaited(p *simPod, blocks map[netip.Prefix]lease.Block) bool {
	for _, addrs := range p.sandbox.addrs {
		for _, addr := range addrs {
			b := blocks[lease.BlockOf(addr)]
			if pin, ok := b.PinAt(addr); ok && pin.Identity.Kind == lease.KindPod && pin.Identity.Pod != p.name {
				return true
			}
		}
	}
	return false
}
