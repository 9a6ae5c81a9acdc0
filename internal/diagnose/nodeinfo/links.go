// Package nodeinfo describes the network of a node for people: its links, routes and CNI files. Only the reading
// needs Linux.
package nodeinfo

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

const shownNICs = 12

// Link is a network interface.
type Link struct {
	Name     string   `json:"name"`
	AltNames []string `json:"altNames,omitempty"`
	// Type is the kernel's kind of link, or "device" for hardware.
	Type  string `json:"type"`
	MAC   string `json:"mac,omitempty"`
	MTU   int    `json:"mtu"`
	State string `json:"state"`
	// Owner is the bond or bridge to which the link belongs.
	Owner     string         `json:"owner,omitempty"`
	Addresses []netip.Prefix `json:"addresses,omitempty"`
}

// Links are the interfaces of a network namespace.
type Links []Link

// Find returns the link with a name or an alternative name.
func (all Links) Find(name string) (Link, bool) {
	i := slices.IndexFunc(all, func(l Link) bool { return l.Name == name || slices.Contains(l.AltNames, name) })
	if i < 0 {
		return Link{}, false
	}
	return all[i], true
}

// DescribeNICs lists the links that could be a network's master, as in "ens192 (10.6.0.3/16), ens224". Those with
// an address come first.
func (all Links) DescribeNICs() string {
	nics := slices.DeleteFunc(slices.Clone(all), func(l Link) bool { return !l.isNIC() })
	slices.SortFunc(nics, func(x, y Link) int {
		return cmp.Or(min(len(y.Addresses), 1)-min(len(x.Addresses), 1), strings.Compare(x.Name, y.Name))
	})
	var names []string
	for _, l := range nics[:min(len(nics), shownNICs)] {
		names = append(names, l.describe())
	}
	if more := len(nics) - shownNICs; more > 0 {
		names = append(names, fmt.Sprintf("%d more", more))
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}

func (l *Link) describe() string {
	switch {
	case l.Owner != "":
		return l.Name + " (in " + l.Owner + ")"
	case len(l.Addresses) > 0:
		return l.Name + " (" + l.Addresses[0].String() + ")"
	case l.State == "down":
		return l.Name + " (down)"
	}
	return l.Name
}

// isNIC reports whether a link may lead off the node. The uplink of a node that is itself a container is a veth, so
// only the name shows whether a veth leads to a pod.
func (l *Link) isNIC() bool {
	if l.Type == "veth" {
		return !slices.ContainsFunc([]string{"veth", "cali", "lxc", "cilium_"}, func(prefix string) bool { return strings.HasPrefix(l.Name, prefix) })
	}
	return l.Name != "lo" && slices.Contains([]string{"device", "bond", "team", "vlan", "bridge", "openvswitch", "ipoib"}, l.Type)
}
