package host

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Values that the administrator can have set ([Tune]).
const (
	// loose is the rp_filter that accepts a source address that any interface reaches.
	loose = 2
	// neighbours is the number of neighbours that a node can have, of each family.
	neighbours = 28160
)

// Finding is a kernel setting with which pods on an underlay network lose packets. The settings are
// files below /proc. Some kernels, such as those of nodes that are containers, show only a part of
// them: a setting that is not there is passed over.
type Finding struct {
	// Reason is the reason of the event.
	Reason string
	// Message names the setting, its consequence and a better value.
	Message string
}

// Look returns the findings on a node. proc is the directory /proc, and underlay reports whether a
// network has a pool.
func Look(proc fs.FS, interfaces []Interface, underlay func(netip.Prefix) bool) []Finding {
	found := append(neighbourTables(proc), forwarding(proc)...)
	if f, ok := strictFilter(proc, interfaces, underlay); ok {
		found = append(found, f)
	}
	return found
}

// forwarding looks whether the node forwards packets. The reference plugin ptp switches that on, and a file in
// /etc/sysctl.d may switch it off again.
func forwarding(proc fs.FS) []Finding {
	if text, err := fs.ReadFile(proc, "sys/net/ipv4/ip_forward"); err != nil || strings.TrimSpace(string(text)) != "0" {
		return nil
	}
	return []Finding{{"ForwardingOff", "this node forwards no packets, so its pods reach neither services nor pods behind it: " +
		"set net.ipv4.ip_forward=1 on the node, and look in /etc/sysctl.d for what sets it to 0"}}
}

// strictFilter looks for an interface that drops packets of underlay pods. If the node has an
// address in the pods' network, it reaches them there. A strict filter on another interface then
// drops what pods of other nodes send to the address of that interface. The kernel uses the higher
// one of the values of the interface and of all interfaces (ip-sysctl.rst).
func strictFilter(proc fs.FS, interfaces []Interface, underlay func(netip.Prefix) bool) (Finding, bool) {
	all := number(proc, "sys/net/ipv4/conf/all/rp_filter")
	for _, on := range interfaces {
		network, ok := shared(on, underlay)
		if !ok {
			continue
		}
		for _, other := range interfaces {
			addr, ok := own(other, network)
			if !ok || max(all, number(proc, "sys/net/ipv4/conf/"+other.Name+"/rp_filter")) != 1 {
				continue
			}
			return Finding{"StrictReversePathFilter", fmt.Sprintf(
				"this node has an address in %s on %s, and a strict rp_filter on %s: it drops what pods of this network on other nodes send to %s, "+
					"such as requests for a NodePort or the API server: set net.ipv4.conf.all.rp_filter=%d on the node, or spiderpoolAgent.tuneSysctlConfig=true in the chart",
				network, on.Name, other.Name, addr, loose)}, true
		}
	}
	return Finding{}, false
}

// shared returns the network of an interface that is also one of pods.
func shared(i Interface, underlay func(netip.Prefix) bool) (netip.Prefix, bool) {
	for _, a := range i.Addrs {
		if a.Addr().Is4() && !a.IsSingleIP() && underlay(a.Masked()) {
			return a.Masked(), true
		}
	}
	return netip.Prefix{}, false
}

// own returns an address of an interface in another network than the given one.
func own(i Interface, network netip.Prefix) (netip.Addr, bool) {
	for _, a := range i.Addrs {
		if a.Addr().Is4() && !a.IsSingleIP() && a.Addr().IsGlobalUnicast() && !network.Overlaps(a.Masked()) {
			return a.Addr(), true
		}
	}
	return netip.Addr{}, false
}

// neighbourTables looks for tables that are full, or nine tenths full.
func neighbourTables(proc fs.FS) []Finding {
	var found []Finding
	for _, table := range []struct{ family, counts string }{{"ipv4", "net/stat/arp_cache"}, {"ipv6", "net/stat/ndisc_cache"}} {
		limit := number(proc, "sys/net/"+table.family+"/neigh/default/gc_thresh3")
		entries, full := usage(proc, table.counts)
		if limit == 0 || entries*10 < limit*9 && full == 0 || limit >= neighbours {
			continue
		}
		found = append(found, Finding{"FewNeighbours", fmt.Sprintf(
			"this node knows %d %s neighbours of %d that it can have, and was out of room %d times since it booted: pods lose each other then: "+
				"set net.%s.neigh.default.gc_thresh3=%d on the node, or spiderpoolAgent.tuneSysctlConfig=true in the chart",
			entries, strings.Replace(table.family, "ip", "IP", 1), limit, full, table.family, neighbours)})
	}
	return found
}

// usage returns the entries of a neighbour table, and how often it was full. The file has a line of
// names and one for each processor, in hexadecimal. The number of entries is the same in all.
func usage(proc fs.FS, path string) (entries, full int) {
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
				full += int(n)
			}
		}
	}
	return entries, full
}

// number returns the value of a setting, or 0 if the node does not have it.
func number(proc fs.FS, path string) int {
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

// Tune changes the settings of a node, if they can lose packets, and returns the changed ones. proc
// is the path of /proc.
func Tune(proc string) ([]string, error) {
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
	if filters, err := fs.Glob(files, "sys/net/ipv4/conf/*/rp_filter"); err == nil {
		for _, path := range filters {
			if number(files, path) == 1 {
				set("sys/net/ipv4/conf/all/rp_filter", loose)
				break
			}
		}
	}
	for _, family := range []string{"ipv4", "ipv6"} {
		path := "sys/net/" + family + "/neigh/default/gc_thresh3"
		if limit := number(files, path); limit > 0 && limit < neighbours {
			set(path, neighbours)
		}
	}
	return changed, failed
}
