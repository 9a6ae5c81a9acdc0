package host

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// These are the recommended sysctl values, which [TuneSysctls] sets.
const (
	// looseRPFilter is the rp_filter mode that accepts a source address if any interface has a route to it.
	looseRPFilter = 2
	// recommendedNeighbourTableEntries is the recommended limit (gc_thresh3) of the neighbour table of each
	// IP family.
	recommendedNeighbourTableEntries = 28160
)

// SysctlProblem describes a kernel setting that makes pods on an underlay network lose packets. The settings are
// read from /proc. A setting that is missing there yields no finding, which happens on nodes that are
// themselves containers.
type SysctlProblem struct {
	// Reason is the reason of the Kubernetes event that reports the finding.
	Reason string
	// Message names the setting, its consequence and a better value.
	Message string
	// Setting is the name of the sysctl. It identifies the problem, whose Message may have changing figures.
	Setting string
}

// FindSysctlProblems returns the node's kernel settings that can make pods lose packets. proc is the directory
// /proc, and isPoolSubnet reports whether a subnet belongs to a pool.
func FindSysctlProblems(proc fs.FS, interfaces []Interface, isPoolSubnet func(netip.Prefix) bool) []SysctlProblem {
	return slices.Concat(checkNeighbourTables(proc), checkForwarding(proc), checkRPFilter(proc, interfaces, isPoolSubnet))
}

// checkForwarding returns a finding if IPv4 forwarding is off. The reference plugin ptp turns it on, but a
// file in /etc/sysctl.d may turn it off again.
func checkForwarding(proc fs.FS) []SysctlProblem {
	if text, err := fs.ReadFile(proc, "sys/net/ipv4/ip_forward"); err != nil || strings.TrimSpace(string(text)) != "0" {
		return nil
	}
	return []SysctlProblem{{"ForwardingOff", "this node forwards no packets, so its pods reach neither services nor pods behind it: " +
		"set net.ipv4.ip_forward=1 on the node, and look in /etc/sysctl.d for what sets it to 0", "net.ipv4.ip_forward"}}
}

// checkRPFilter looks for an interface whose strict rp_filter drops packets from underlay pods. If the node
// has an address in the pods' subnet, it routes to the pods through that interface. A strict filter on a
// second interface then drops the packets that pods of other nodes send to the second interface's address.
// The node-network container prevents that, except for NodePorts, on the interface with the default route.
// The kernel uses the higher of the interface's value and the value for "all" (ip-sysctl.rst).
func checkRPFilter(proc fs.FS, interfaces []Interface, isPoolSubnet func(netip.Prefix) bool) []SysctlProblem {
	all := readSysctl(proc, "sys/net/ipv4/conf/all/rp_filter")
	for _, on := range interfaces {
		network, ok := findUnderlaySubnet(on, isPoolSubnet)
		if !ok {
			continue
		}
		for _, other := range interfaces {
			addr, ok := findAddressOutside(other, network)
			if !ok || isContainerLink(other.Name) || max(all, readSysctl(proc, "sys/net/ipv4/conf/"+other.Name+"/rp_filter")) != 1 {
				continue
			}
			return []SysctlProblem{{"StrictReversePathFilter", fmt.Sprintf(
				"this node has an address in %s on %s, and a strict rp_filter on %s: it drops what pods of this network on other nodes send to a NodePort of %s. "+
					"If they need that, or do not reach the address at all, set net.ipv4.conf.all.rp_filter=%d on the node, or spiderpoolAgent.tuneSysctlConfig=true in the chart",
				network, on.Name, other.Name, addr, looseRPFilter), "net.ipv4.conf." + other.Name + ".rp_filter"}}
		}
	}
	return nil
}

// isContainerLink reports whether an interface's name shows a bridge for the node's own containers. No
// packets from other nodes arrive on such an interface.
func isContainerLink(name string) bool {
	return slices.ContainsFunc([]string{"cni", "cbr", "docker", "kube-bridge", "virbr"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// findUnderlaySubnet returns an IPv4 subnet of the interface that underlay pods use too.
func findUnderlaySubnet(i Interface, isPoolSubnet func(netip.Prefix) bool) (netip.Prefix, bool) {
	for _, a := range i.Addrs {
		if a.Addr().Is4() && !a.IsSingleIP() && isPoolSubnet(a.Masked()) {
			return a.Masked(), true
		}
	}
	return netip.Prefix{}, false
}

// findAddressOutside returns an IPv4 address of the interface whose subnet does not overlap network.
func findAddressOutside(i Interface, network netip.Prefix) (netip.Addr, bool) {
	for _, a := range i.Addrs {
		if a.Addr().Is4() && !a.IsSingleIP() && a.Addr().IsGlobalUnicast() && !network.Overlaps(a.Masked()) {
			return a.Addr(), true
		}
	}
	return netip.Addr{}, false
}

// checkNeighbourTables returns a finding for each neighbour table that has overflowed or is 90 % full, unless
// its limit is already at least recommendedNeighbourTableEntries.
func checkNeighbourTables(proc fs.FS) []SysctlProblem {
	var found []SysctlProblem
	for _, table := range []struct{ family, statsFile string }{{"ipv4", "net/stat/arp_cache"}, {"ipv6", "net/stat/ndisc_cache"}} {
		limit := readSysctl(proc, "sys/net/"+table.family+"/neigh/default/gc_thresh3")
		entries, full := readNeighbourStats(proc, table.statsFile)
		hasRoom := entries*10 < limit*9 && full == 0
		if limit == 0 || hasRoom || limit >= recommendedNeighbourTableEntries {
			continue
		}
		found = append(found, SysctlProblem{"FewNeighbours", fmt.Sprintf(
			"this node knows %d %s neighbours of %d that it can have, and was out of room %d times since it booted: pods lose each other then: "+
				"set net.%s.neigh.default.gc_thresh3=%d on the node, or spiderpoolAgent.tuneSysctlConfig=true in the chart",
			entries, strings.Replace(table.family, "ip", "IP", 1), limit, full, table.family, recommendedNeighbourTableEntries),
			"net." + table.family + ".neigh.default.gc_thresh3"})
	}
	return found
}

// readNeighbourStats returns the number of entries in a neighbour table, and how often the table was full.
// The file has a header line and one line of hexadecimal values per CPU. Every line repeats the number of
// entries.
func readNeighbourStats(proc fs.FS, path string) (entries, timesFull int) {
	text, err := fs.ReadFile(proc, path)
	if err != nil {
		return 0, 0
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	names := strings.Fields(lines[0])
	for _, line := range lines[1:] {
		for i, value := range strings.Fields(line) {
			n, err := strconv.ParseInt(value, 16, 64)
			switch {
			case err != nil || i >= len(names):
			case names[i] == "entries":
				entries = int(n)
			case names[i] == "table_fulls":
				timesFull += int(n)
			}
		}
	}
	return entries, timesFull
}

// readSysctl returns the integer value of a sysctl, or 0 if it cannot be read.
func readSysctl(proc fs.FS, path string) int {
	text, err := fs.ReadFile(proc, path)
	if err != nil {
		return 0
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return 0
	}
	return n
}

// TuneSysctls corrects the node's sysctls that can make pods lose packets, and returns the changes as
// "name=value". proc is the path of /proc.
func TuneSysctls(proc string) ([]string, error) {
	var changed []string
	var failed error
	set := func(path string, value int) {
		if err := os.WriteFile(filepath.Join(proc, path), []byte(strconv.Itoa(value)), 0o644); err != nil {
			failed = errors.Join(failed, fmt.Errorf("change a kernel setting: %w", err))
			return
		}
		name := strings.ReplaceAll(strings.TrimPrefix(path, "sys/"), "/", ".")
		changed = append(changed, fmt.Sprintf("%s=%d", name, value))
	}
	files := os.DirFS(proc)
	isLoose := readSysctl(files, "sys/net/ipv4/conf/all/rp_filter") == looseRPFilter
	isStrict := func(path string) bool { return readSysctl(files, path) == 1 }
	if filters, err := fs.Glob(files, "sys/net/ipv4/conf/*/rp_filter"); err == nil && !isLoose && slices.ContainsFunc(filters, isStrict) {
		set("sys/net/ipv4/conf/all/rp_filter", looseRPFilter)
	}
	for _, family := range []string{"ipv4", "ipv6"} {
		path := "sys/net/" + family + "/neigh/default/gc_thresh3"
		if limit := readSysctl(files, path); limit > 0 && limit < recommendedNeighbourTableEntries {
			set(path, recommendedNeighbourTableEntries)
		}
	}
	return changed, failed
}
