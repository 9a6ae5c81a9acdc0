package selection

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// IPAMClaim holds the name and the status.ips of the IPAMClaim that owns an interface's addresses.
type IPAMClaim struct {
	Name string
	IPs  []string
}

// IPAMClaimNamesByInterface maps a pod's interfaces to the names of the IPAMClaims that they refer to. An
// IPAMClaim serves only one interface. However, KubeVirt's ipam-extensions put the same reference on all
// interfaces that a virtual machine has in one network. The IPAMClaim then goes to the interface that it is
// named after, or else to the first of them. The other interfaces map to an empty name.
func IPAMClaimNamesByInterface(pod *corev1.Pod) map[string]string {
	if !identity.RefersToIPAMClaim(pod) {
		return nil
	}
	return decodePodNetworks(pod).IPAMClaims
}

func (p *Pod) ipamClaimNamesByInterface() map[string]string {
	names, served := map[string]string{}, map[string]string{}
	for _, n := range p.secondaryNetworks.value { // Multus rejects an invalid annotation.
		if n.IPAMClaim == "" {
			continue
		}
		names[n.Interface] = ""
		if served[n.IPAMClaim] == "" || p.IsIPAMClaimNamedAfterInterface(n.IPAMClaim, n.Interface) {
			served[n.IPAMClaim] = n.Interface
		}
	}
	for name, ifname := range served {
		names[ifname] = name
	}
	return names
}

// IsIPAMClaimNamedAfterInterface reports whether an IPAMClaim is named after the pod's virtual machine and
// the network on interface ifname. A caller that has already decoded the pod uses
// [Pod.IsIPAMClaimNamedAfterInterface].
func IsIPAMClaimNamedAfterInterface(ipamClaim string, pod *corev1.Pod, ifname string) bool {
	return decodePodNetworks(pod).IsIPAMClaimNamedAfterInterface(ipamClaim, ifname)
}

// IsIPAMClaimNamedAfterInterface reports whether an IPAMClaim's name is MACHINE.NETWORK, where MACHINE is the
// pod's virtual machine and NETWORK is the machine's network on the interface ifname. It
// does not recognize a network whose name mixes upper and lower case.
func (p *Pod) IsIPAMClaimNamedAfterInterface(ipamClaim, ifname string) bool {
	network, ok := strings.CutPrefix(ipamClaim, p.Machine+".")
	// An IPAMClaim's name is in lower case, and has a dot for each underscore in the network's name.
	network = strings.ReplaceAll(network, ".", "_")
	isNamed := KubeVirtInterfaceName(network) == ifname || KubeVirtInterfaceName(strings.ToUpper(network)) == ifname
	return ok && isNamed
}

// SharesIPAMClaimReference reports whether another interface of the pod refers to the same IPAMClaim as ifname.
func (p *Pod) SharesIPAMClaimReference(ifname string) bool {
	networks := p.secondaryNetworks.value
	i := slices.IndexFunc(networks, func(n multusNetwork) bool { return n.Interface == ifname && n.IPAMClaim != "" })
	return i >= 0 && slices.ContainsFunc(networks, func(n multusNetwork) bool { return n.Interface != ifname && n.IPAMClaim == networks[i].IPAMClaim })
}

func (in *Input) addressesFromIPAMClaim() ([]StaticAddress, error) {
	if in.IPAMClaim.Name == "" {
		return nil, nil
	}
	if others, _ := in.addressesFromMultus(); len(others) > 0 {
		return nil, &InputError{Where: describePodAnnotation(networksAnnotation), Reason: "the element of " + in.Interface + " has both ips and ipam-claim-reference: remove one"}
	}
	choices, err := parseStaticAddresses("status.ips of IPAMClaim "+in.IPAMClaim.Name, in.IPAMClaim.IPs)
	for i := range choices {
		choices[i].Binding = true
	}
	return choices, err
}
