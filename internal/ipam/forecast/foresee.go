package forecast

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
)

// Interface is the forecast for one interface of a pod.
type Interface struct {
	Input selection.Input
	// Network is unknown if it is closed to the pod's namespace.
	Network Network
	// Selected has the pools, also if only the network or the IPAMClaim is the cause of Err.
	Selected selection.SelectedPools
	// Err says why the interface gets no new address. IsFinal is set if a kept address does not help it either.
	Err     error
	IsFinal bool
}

// Interfaces returns the names of the interfaces that a pod gets from Multus, followed by its NICs. It fails if
// Multus would.
func (f *Facts) Interfaces(pod *selection.Pod) ([]string, error) {
	if err := pod.CheckNetworkAnnotations(); err != nil {
		return nil, err
	}
	names, err := pod.Interfaces()
	for _, nic := range f.NICs {
		names = append(names, nic.Name)
	}
	return names, err
}

// Foresee selects the pools of an interface as the agent of the node will. With a nil node, it selects those of any node.
func (f *Facts) Foresee(pod *selection.Pod, ifname string, node *corev1.Node) *Interface {
	a, errClaim := f.AttachmentOf(pod, ifname)
	i := &Interface{Input: f.Gather(pod, node, &a), Network: a.Network, IsFinal: true}
	if len(i.Input.Config.Ranges) > 0 && selection.HasRuntimeAddresses(&i.Input) {
		i.Input.Config.Ranges = i.Input.Config.Ranges.WithoutStatic()
	}
	if i.Err = i.Input.CheckNetwork(f.Settings.SharedNamespaces); i.Err != nil {
		i.Network = Network{Name: i.Network.Name} // A tenant learns nothing about it.
		return i
	}
	if i.Network.HasOtherIPAM() {
		return i
	}
	if f.Pools == nil {
		if !hasPlainList(pod.Object) {
			i.Selected.Chosen, i.Err = i.Input.Choices()
		}
	} else if i.Selected, i.Err = selection.SelectByVersion(i.Input); len(i.Selected.Unserved) > 0 {
		i.Err = i.Selected.Unserved[0].Err
	}
	switch n := &i.Network; {
	case n.Missing:
		namespace, name, _ := strings.Cut(n.Name, "/")
		i.Err = MissingNetwork(namespace, name)
	case n.Invalid != "":
		i.Err = errors.New("network " + cmp.Or(n.Name, "of the nodes") + ": " + n.Invalid)
	case errClaim != nil:
		i.Err = errClaim
	default:
		i.IsFinal = false
	}
	return i
}

// AttachmentOf returns what the plugin will send for an interface, and the interface's IPAMClaim. The error is that of
// [CheckIPAMClaim].
func (f *Facts) AttachmentOf(pod *selection.Pod, ifname string) (a Attachment, err error) {
	if i := slices.IndexFunc(f.NICs, func(nic Attachment) bool { return nic.Name == ifname }); i >= 0 {
		return f.NICs[i], nil
	}
	a = Attachment{Name: ifname, Network: f.Networks[NetworkOf(pod, ifname, f.Settings.ClusterNetwork)]}
	if a.Addresses = parseAddresses(pod.AddressesInCNIArgs(ifname)); len(a.Addresses) == 0 {
		a.Addresses = parseAddresses(a.Network.StaticAddresses)
	}
	if c := f.ipamClaimOf(pod, &a); c != nil {
		a.IPAMClaim, err = CheckIPAMClaim(c, pod, ifname, a.Network.Config.Name, f.Keeping.Machines)
	}
	return a, err
}

// ipamClaimOf returns the IPAMClaim of an interface, or nil. KubeVirt's ipam-extensions add their reference only after
// Holdfast's webhook has seen the pod, so a machine's IPAMClaim is also found by its name.
func (f *Facts) ipamClaimOf(pod *selection.Pod, a *Attachment) *ipamclaim.IPAMClaim {
	name, refers := pod.IPAMClaims[a.Name]
	if mayBeGenerated := refers || a.Network.AllowsPersistentIPs; name != "" || !mayBeGenerated {
		return f.IPAMClaims[name]
	}
	for _, c := range f.IPAMClaims {
		if pod.IsIPAMClaimNamedAfterInterface(c.Name, a.Name) {
			return c
		}
	}
	return nil
}

// CheckIPAMClaim returns what an interface gets from its IPAMClaim. network is the name in its CNI configuration, or empty
// if that is unknown. An IPAMClaim of another network is an error, unless it was generated for the pod's machine and
// machines keep their addresses anyway: the ipam-extensions do not update it when the machine changes its network.
func CheckIPAMClaim(c *ipamclaim.IPAMClaim, pod *selection.Pod, ifname, network string, machinesKeepAddresses bool) (none selection.IPAMClaim, err error) {
	if network == "" || c.Spec.Network == network {
		return selection.IPAMClaim{Name: c.Name, IPs: c.Status.IPs}, nil
	}
	if owner := c.OwningMachine(); owner != nil && owner.Name == pod.Machine && machinesKeepAddresses {
		return none, nil
	}
	return none, &Finding{
		Cause: fmt.Sprintf("IPAMClaim %s is for network %q (spec.network), and interface %s is in %q", c.Name, c.Spec.Network, ifname, network),
		Cure:  "remove the claim's finalizers and delete it, and the next claim gets an address of this network",
	}
}

// parseAddresses returns the valid addresses of a list, without their prefix lengths.
func parseAddresses(texts []string) (addrs []netip.Addr) {
	for _, text := range texts {
		text, _, _ = strings.Cut(strings.TrimSpace(text), "/")
		if addr, err := netip.ParseAddr(text); err == nil {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
