package forecast

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// judgeStaticAddresses finds what no single CNI ADD can see: an address that two interfaces ask for, and one of a plain list
// that none asks for.
func judgeStaticAddresses(pod *selection.Pod, all []*Interface) (found []Finding) {
	askedBy, shared, isKnown := map[netip.Addr]string{}, map[netip.Addr]bool{}, true
	for _, i := range all {
		if i.Network.HasOtherIPAM() {
			continue
		}
		if i.Input.Pools == nil || i.Err != nil && i.isCertain() {
			return nil
		}
		for _, addr := range i.Input.ShareOfPlainList() {
			shared[addr] = true
		}
		isKnown = isKnown && (i.isCertain() || i.Network.Name == "")
		for _, s := range i.Selected.Chosen {
			if first, twice := askedBy[s.Addr]; twice && i.isCertain() {
				found = append(found, SameAddressTwice(pod.Object.Name, first, i.Input.Interface, s.Addr))
			} else if i.isCertain() {
				askedBy[s.Addr] = i.Input.Interface
			}
		}
	}
	if isFirstOpen := !all[0].isCertain() && !all[0].Network.HasOtherIPAM(); isFirstOpen && len(shared) > 0 {
		return found // The nodes' network may take the rest.
	}
	static, _ := selection.StaticAddressesByInterface(pod.Object.Annotations)
	list := static[selection.AnyInterface]
	if n := slices.IndexFunc(list, func(addr netip.Addr) bool { return !shared[addr] }); n >= 0 && isKnown && len(all) > 1 {
		found = append(found, Finding{
			Reason: NoEffect, MayComeLater: true,
			Cause: fmt.Sprintf("no interface gets %s of annotation %s, because none of the pod's networks has it in its pools", list[n], selection.AddressesAnnotation),
			Cure:  fmt.Sprintf(`name its pool in a network, or name the interface, as in {"net1":["%s"]}`, list[n]),
		})
	}
	return found
}

// SameAddressTwice is the finding for two interfaces of a pod that ask for one address.
func SameAddressTwice(pod, first, second string, addr netip.Addr) Finding {
	return Finding{
		Reason: NoAddress, Pod: pod, Interface: second, Cause: fmt.Sprintf("%s and %s both ask for %s", first, second, addr),
		Cure: fmt.Sprintf(`name it for one interface, as in %s: '{"%s":["%s"]}'`, selection.AddressesAnnotation, first, addr),
	}
}
