package forecast

import (
	"fmt"
	"net"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// FixedMAC is a MAC address that a pod or its network names for an interface.
type FixedMAC struct {
	Interface string
	MAC       net.HardwareAddr
	Network   Network
	// IsOfNetwork is set if the network's configuration has the address, and the pod names none.
	IsOfNetwork bool
}

// FixedMACs returns the MAC addresses that a new pod is certain to have. That of a virtual machine's pod is left out,
// because it passes to the guest.
func (f *Facts) FixedMACs(stored *corev1.Pod) (all []FixedMAC) {
	pod := selection.DecodePod(stored, f.Keeping)
	names, err := f.Interfaces(pod)
	if err != nil || len(names) > bounded.PlacedInterfaces || stored.Spec.HostNetwork || pod.Machine != "" {
		return nil
	}
	for _, name := range names {
		in := selection.Input{Pod: stored, Decoded: pod, Interface: name, ClusterNetwork: f.Settings.ClusterNetwork}
		if in.CheckNetwork(f.Settings.SharedNamespaces) != nil {
			continue // A tenant learns nothing about that network.
		}
		network := NetworkOf(pod, name, f.Settings.ClusterNetwork)
		m := FixedMAC{Interface: name, MAC: pod.NamedMAC(name), Network: f.Networks[network]}
		if m.Network.Name = network; m.MAC == nil {
			m.MAC, m.IsOfNetwork = m.Network.MAC, true
		}
		if m.MAC != nil {
			all = append(all, m)
		}
	}
	return all
}

// SharesLinkWith reports whether two networks are known to be on one link. A MAC address may repeat in another VLAN.
func (n *Network) SharesLinkWith(other *Network) bool {
	return n.Name == other.Name || n.Config.Link != "" && n.Config.Link == other.Config.Link
}

// SharedWith is the finding for a MAC address that something else has on the same link.
func (m *FixedMAC) SharedWith(other string) Finding {
	return m.shared(fmt.Sprintf("%s would share the MAC address %s with %s", m.Interface, m.MAC, other), "name another mac")
}

func (m *FixedMAC) shared(cause, cure string) Finding {
	if m.IsOfNetwork {
		cure = fmt.Sprintf(`remove "mac" from network %s`, m.Network.Name)
	}
	return Finding{Reason: SharedMAC, Interface: m.Interface, Cause: cause + ", and a switch sends its frames to only one of them", Cure: cure}
}

// judgeMACsOfPod finds the MAC addresses that an interface cannot have.
func judgeMACsOfPod(all []FixedMAC) (found []Finding) {
	for i, m := range all {
		twin := slices.IndexFunc(all[:i], func(other FixedMAC) bool {
			return slices.Equal(other.MAC, m.MAC) && other.Network.SharesLinkWith(&m.Network)
		})
		cannot := Finding{Reason: InvalidAnnotation, Interface: m.Interface, Cause: fmt.Sprintf("%s cannot have the MAC address %s", m.Interface, m.MAC)}
		switch {
		case m.Network.HasPlugin("ipvlan") && !m.IsOfNetwork:
			cannot.Cause, cannot.Cure = cannot.Cause+", because an ipvlan interface has that of its node", "remove the key mac, or use macvlan"
			found = append(found, cannot)
		case m.MAC[0]&1 != 0:
			cannot.Cause, cannot.Cure = cannot.Cause+", which is that of a group", "use an even first byte, like 02"
			found = append(found, cannot)
		case twin >= 0:
			found = append(found, m.SharedWith(all[twin].Interface))
		}
	}
	return found
}

// judgeMACs finds the MAC addresses that several pods of the workload have at a time. If its update hangs, the further
// pod gets no network.
func (w *Workload) judgeMACs(all []FixedMAC, updateHangs bool) (found []Finding) {
	for _, m := range all {
		switch update := rollingUpdate(w.Kind, w.Name); {
		case w.Replicas > 1:
			found = append(found, m.shared(fmt.Sprintf("all %d pods of %s would share the MAC address %s", w.Replicas, w, m.MAC),
				"remove the key mac. For a lasting MAC address in each pod, set the network's coordinator.podMACPrefix"))
		case w.Surges && !updateHangs:
			m.IsOfNetwork = false // The strategy is the simpler cure.
			found = append(found, m.shared(fmt.Sprintf("%s, so two pods would share the MAC address %s", update.Cause, m.MAC), update.Cure))
		}
	}
	return found
}
