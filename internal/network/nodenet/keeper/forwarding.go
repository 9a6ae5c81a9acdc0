package keeper

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
)

const maxSysctlsInMessage = 3

func (c *nodeChecker) sysctlPath(name string) string {
	return filepath.Join(c.ProcDir, "sys/net", name)
}

// readSysctl returns the value of a sysctl, or "" if the kernel has no such setting.
func (c *nodeChecker) readSysctl(name string) string {
	text, _ := os.ReadFile(c.sysctlPath(name))
	return strings.TrimSpace(string(text))
}

// checkForwarding reports if the node does not forward the packets of its pods in an IP family. If the node
// has pods of the routed network, their plugin has turned forwarding on, and checkForwarding turns it on again.
func (c *nodeChecker) checkForwarding(family int, readRoutes func() (*podRouting, error)) ([]finding, error) {
	if c.ProcDir == "" {
		return nil, nil
	}
	version, global := "IPv4", "ipv4/ip_forward"
	if family == netlink.FAMILY_V6 {
		version, global = "IPv6", "ipv6/conf/all/forwarding"
	}
	isOff := c.readSysctl(global) == "0"
	var links []string
	// In IPv6, the setting of an interface does not decide whether its packets are forwarded.
	if !isOff && family == netlink.FAMILY_V4 {
		links = c.listLinksWithoutForwarding()
	}
	if !isOff && len(links) == 0 {
		return nil, nil
	}
	routes, err := readRoutes()
	if err != nil || len(routes.local) == 0 {
		return nil, err
	}
	// In a cluster with only IPv4, pods use their IPv6 addresses on the underlay alone. Forwarding would do harm
	// there, because a node that forwards ignores router advertisements.
	if family == netlink.FAMILY_V6 && !routes.hasRoutedPods && !c.clusterHasIPv6.Load() {
		return nil, nil
	}
	off := []string{global}
	if !isOff {
		off = c.forwardingSysctlsPodsNeed(links, routes)
	}
	if len(off) == 0 {
		return nil, nil
	}
	names := describeSysctls(off)
	problem := fmt.Sprintf("this node does not forward the %s packets of its pods: set %s on the node, and look in /etc/sysctl.d for what sets 0", version, names)
	if !routes.hasRoutedPods {
		return []finding{{problem, true}}, nil
	}
	for _, name := range off {
		// An interface disappears with its pod at any time.
		if err := os.WriteFile(c.sysctlPath(name), []byte("1"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return []finding{{fmt.Sprintf("%s. Holdfast could not set it: %v", problem, errors.Unwrap(err)), true}}, nil
		}
	}
	c.recordRepair(global, finding{fmt.Sprintf("another program had turned the forwarding of %s off, so that pods lost each other, "+
		"and Holdfast set %s again: look in /etc/sysctl.d for what sets 0", version, names), true})
	return nil, nil
}

// listLinksWithoutForwarding returns the names of the interfaces whose IPv4 packets are not forwarded.
func (c *nodeChecker) listLinksWithoutForwarding() (names []string) {
	entries, _ := os.ReadDir(c.sysctlPath("ipv4/conf"))
	for _, entry := range entries {
		if c.readSysctl("ipv4/conf/"+entry.Name()+"/forwarding") == "0" {
			names = append(names, entry.Name())
		}
	}
	return names
}

// forwardingSysctlsPodsNeed returns the forwarding sysctls of the named interfaces by which packets from or
// to pods enter the node. The name "default" stands for the interfaces of future pods.
func (c *nodeChecker) forwardingSysctlsPodsNeed(names []string, routes *podRouting) (sysctls []string) {
	used := slices.Clone(routes.uplinks)
	for _, r := range routes.local {
		used = append(used, linksOf(r)...)
	}
	for _, name := range names {
		link, err := c.kernel.LinkByName(name)
		// The packets of a bridge's port enter by the bridge.
		isUsed := err == nil && link.Attrs().MasterIndex == 0 && slices.Contains(used, link.Attrs().Index)
		if isUsed || name == "default" {
			sysctls = append(sysctls, "ipv4/conf/"+name+"/forwarding")
		}
	}
	return sysctls
}

// describeSysctls returns the first few sysctls with the value 1, as sysctl(8) takes them.
func describeSysctls(paths []string) string {
	var names []string
	for _, path := range paths[:min(len(paths), maxSysctlsInMessage)] {
		// A dot in an interface's name becomes a slash.
		names = append(names, "net."+strings.NewReplacer("/", ".", ".", "/").Replace(path)+"=1")
	}
	if len(paths) > len(names) {
		return strings.Join(names, ", ") + " and the same for further interfaces"
	}
	return strings.Join(names, ", ")
}
