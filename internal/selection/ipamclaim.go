package selection

import (
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
)

// IPAMClaim is the claim that owns the addresses of an interface, with its status.ips.
type IPAMClaim struct {
	Name string
	IPs  []string
}

// IPAMClaims returns the names of the claims that a pod refers to, by interface. A claim serves one
// interface, and KubeVirt's ipam-extensions give the same reference to all interfaces of a machine in one
// network. It then belongs to the interface that it is named after, or to the first one. The others get an
// empty name.
func IPAMClaims(pod *corev1.Pod) map[string]string {
	if !identity.NamesIPAMClaim(pod) {
		return nil
	}
	networks, _ := (&Input{Pod: pod}).furtherNetworks() // Multus refuses an invalid annotation
	names, served := map[string]string{}, map[string]string{}
	for _, n := range networks {
		if n.IPAMClaim == "" {
			continue
		}
		names[n.Interface] = ""
		if served[n.IPAMClaim] == "" || IsNamedAfter(n.IPAMClaim, pod, n.Interface) {
			served[n.IPAMClaim] = n.Interface
		}
	}
	for name, ifname := range served {
		names[ifname] = name
	}
	return names
}

// IsNamedAfter reports whether a claim is called MACHINE.NETWORK for an interface of a virtual machine's pod.
func IsNamedAfter(claim string, pod *corev1.Pod, ifname string) bool {
	machine, _ := identity.MachineOf(pod)
	network, ok := strings.CutPrefix(claim, machine+".")
	return ok && MachineInterface(strings.ReplaceAll(network, ".", "_")) == ifname // a claim has a dot for each underscore
}

// claimedAddresses returns the addresses of the interface's IPAMClaim.
func (in *Input) claimedAddresses() ([]Choice, error) {
	if in.IPAMClaim.Name == "" {
		return nil, nil
	}
	if others, _ := in.multusAddresses(); len(others) > 0 {
		return nil, &InputError{Where: ofPod(networksAnnotation), Reason: "the element of " + in.Interface + " has both ips and ipam-claim-reference: remove one"}
	}
	choices, err := parseChoices("status.ips of IPAMClaim "+in.IPAMClaim.Name, in.IPAMClaim.IPs)
	for i := range choices {
		choices[i].Binding = true
	}
	return choices, err
}
