package cni

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"syscall"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni/internal/podlink"
)

// linkWishes holds what the network and the pod say about an interface, besides its addresses.
type linkWishes struct {
	ipam   *ipamConfig
	ifName string
	// namedMAC is the result of [NamedMAC].
	namedMAC net.HardwareAddr
	// derivesMachineMAC is set if the pod of a virtual machine gets its [machineMAC].
	derivesMachineMAC bool
	// former has the routes that the network lists.
	former *formerSection
}

// settingsFor decides the settings of an interface with the addresses of an answer. The plugin's own probe takes the
// place of the kernel's duplicate address detection.
func (w *linkWishes) settingsFor(answer *AddResult) (s podlink.Settings, err error) {
	hasIPv6 := answer.hasIPv6()
	formsAddresses := *cmp.Or(w.ipam.SLAAC, new(w.ifName != firstInterface && !hasIPv6))
	s = podlink.Settings{NoSLAAC: !formsAddresses, NoDAD: hasIPv6, AnnouncesChanges: !answer.Machine, NoForwarding: !answer.KeepForwarding}
	isIPv6Default := func(r Route) bool {
		return r.Destination.Addr().Is6() && r.Destination.Bits() == 0 && r.isInMainTable()
	}
	routes := w.former.routesWith(answer)
	switch declared := slices.IndexFunc(routes, isIPv6Default); {
	case !hasIPv6 && !formsAddresses:
		s.RouterMetric = podlink.LastResort
	case declared >= 0:
		s.RouterMetric = podlink.BehindDeclared
		// An interface that forms addresses needs the advertisements, which an old kernel drops beside the declared route.
		s.MayLoseDefaultRoute = !formsAddresses && answer.losesToSBR(routes[declared])
	}
	s.MAC, err = w.macFor(answer)
	return s, err
}

func (w *linkWishes) macFor(answer *AddResult) (net.HardwareAddr, error) {
	first, text := answer.Addresses[0].Prefix.Addr(), w.ipam.MACPrefix
	if w.ipam.hasCoordinator() {
		text = cmp.Or(text, answer.MACPrefix)
	}
	prefix, err := ParseMACPrefix(text)
	switch {
	case w.namedMAC != nil:
		return w.namedMAC, nil
	case prefix != nil:
		return prefix.For(first), nil
	case w.derivesMachineMAC && answer.Machine:
		return machineMAC(first), err
	}
	return nil, err
}

// prepare makes an interface ready for the addresses of an answer.
func (w *linkWishes) prepare(link *podlink.Interface, answer *AddResult) error {
	settings, err := w.settingsFor(answer)
	if err != nil {
		return err
	}
	err = link.Prepare(settings)
	if errors.Is(err, podlink.ErrSharedMAC) {
		return &Error{
			Code: types.ErrInvalidNetworkConfig, Message: err.Error(),
			Details: "remove the pod's key mac and the network's podMACPrefix, or use macvlan",
		}
	}
	return cmp.Or(macInUseError(err), err)
}

// macInUseError explains the kernel's refusal of a second macvlan interface with one MAC address, whose words suggest
// an IP conflict. It returns nil for any other error.
func macInUseError(err error) error {
	if !errors.Is(err, syscall.EADDRINUSE) {
		return nil
	}
	return &Error{
		Code: types.ErrTryAgainLater, Message: "another interface on this node has the pod's MAC address: " + err.Error(),
		Details: "the pod starts when that one is gone; give each pod its own mac in the annotation k8s.v1.cni.cncf.io/networks",
	}
}

func (r *AddResult) hasIPv6() bool {
	return slices.ContainsFunc(r.Addresses, func(a Address) bool { return a.Prefix.Addr().Is6() })
}

// losesToSBR reports whether the plugin sbr would drop an IPv6 default route. It keeps one through the subnet of an
// address, and makes its own from an address's gateway.
func (r *AddResult) losesToSBR(route Route) bool {
	return route.Gateway.IsLinkLocalUnicast() && !slices.ContainsFunc(r.Addresses, func(a Address) bool { return a.Gateway.Is6() })
}
