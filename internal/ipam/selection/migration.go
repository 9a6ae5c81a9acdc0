package selection

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// KubeVirt plugs, unplugs and moves the interfaces of a running virtual machine, mostly by a live migration. The
// machine's pods still have the annotations with which the machine started.

// mayHaveOutdatedAnnotations reports whether the pod's networks may have changed since the pod's annotations on
// pools and addresses were written.
func (p *Pod) mayHaveOutdatedAnnotations() bool {
	isRunningMachine := p.Machine != "" && p.Object.Status.PodIP != ""
	return isRunningMachine || p.takesOverOwnGuest()
}

// takesOverOwnGuest reports whether the pod is the target of a live migration within one virtual machine.
func (p *Pod) takesOverOwnGuest() bool { return p.Machine != "" && p.isMigratingGuest() }

// networkPoolsIfAnnotationsOutdated returns the pools of an IP version that the configuration of the interface's
// network names. These pools take precedence over outdated annotations. The result is nil unless the pod
// is the target of a live migration, and its virtual machine keeps its addresses.
func (in *Input) networkPoolsIfAnnotationsOutdated(version int64) (names []string, pools []*v2beta1.SpiderIPPool) {
	if !in.Decoded.takesOverOwnGuest() || !in.Decoded.Identity.Traits().SharesAddresses {
		return nil, nil
	}
	if names = in.DefaultIPv4; version == 6 {
		names = in.DefaultIPv6
	}
	if checkPoolNames(names) != nil {
		return nil, nil
	}
	pools, _ = in.resolvePoolNames("", version, names) // Names that cannot be resolved reveal no subnet.
	return names, pools
}

// isAddressOfFormerNetwork reports whether an outdated annotation names an address outside the subnets of the
// interface's network.
func (in *Input) isAddressOfFormerNetwork(addr netip.Addr) bool {
	_, pools := in.networkPoolsIfAnnotationsOutdated(IPVersionOf(addr))
	return len(pools) > 0 && !anySubnetOverlaps(pools, netip.PrefixFrom(addr, addr.BitLen()))
}

// replacePoolsOfFormerNetwork returns the pools of the interface's network if an outdated annotation names only
// pools outside that network's subnets. Otherwise it returns the annotated names.
func (in *Input) replacePoolsOfFormerNetwork(version int64, annotated []string) []string {
	names, pools := in.networkPoolsIfAnnotationsOutdated(version)
	if len(pools) == 0 || len(annotated) == 0 {
		return annotated
	}
	resolved, _ := in.resolvePoolNames("", version, annotated) // The former network's pool may be deleted by now.
	for _, p := range resolved {
		if subnet, err := p.Spec.Prefix(); err == nil && anySubnetOverlaps(pools, subnet) {
			return annotated
		}
	}
	return names
}

func anySubnetOverlaps(pools []*v2beta1.SpiderIPPool, prefix netip.Prefix) bool {
	return slices.ContainsFunc(pools, func(p *v2beta1.SpiderIPPool) bool {
		subnet, err := p.Spec.Prefix()
		return err == nil && subnet.Overlaps(prefix)
	})
}

// AnnotatesAddress reports whether the pod's [AddressesAnnotation] lists the address.
func (p *Pod) AnnotatesAddress(addr netip.Addr) bool {
	for _, addrs := range p.staticAddresses.value {
		if slices.Contains(addrs, addr) {
			return true
		}
	}
	return false
}

// InterfaceNameAfterMigration returns the name that an interface of the previous pod has in this pod. A live
// migration replaces the names net1, net2 and so on, which older versions of KubeVirt gave to a machine's
// interfaces, by hashed names ([KubeVirtInterfaceName]) in the same order. All other names stay.
func (p *Pod) InterfaceNameAfterMigration(previous string) string {
	if p.Machine == "" || !p.IsMigrationTarget {
		return previous
	}
	position := 0
	for _, n := range p.secondaryNetworks.value {
		if digits, isHashed := strings.CutPrefix(n.Interface, hashedInterfacePrefix); !isHashed || len(digits) != hashedInterfaceDigits {
			continue // The element is for a binding plugin.
		}
		if position++; previous == OrdinalInterfaceName(position) {
			return n.Interface
		}
	}
	return previous
}
