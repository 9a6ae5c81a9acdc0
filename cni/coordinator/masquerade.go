package coordinator

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// When a pod connects to a service, the node forwards the request to a backend, and the reply must come back
// through the node. A backend on the pod's own network would reply to the pod directly, from an address that
// the pod has not connected to. kube-proxy prevents that by masquerading requests from outside the cluster's
// pod network, but not if the pod network in kubeadm's settings is the underlay or is missing.
//
// A pod of the cluster's own network on another node would also reply directly, because its
// node is on the underlay, too. The first node then sees only one direction of the connection,
// and kube-proxy drops the packets as invalid.
//
// So the node has this table:
//
//	table ip holdfast {
//		set pods { type ipv4_addr; elements = { 10.6.168.101, ... } }
//		set marking { type ipv4_addr; elements = { 10.6.168.101, ... } }
//		chain postrouting {
//			type nat hook postrouting priority srcnat + 10
//			ct status & dnat != 0 ip saddr @pods ip daddr != @marking masquerade
//			oifname "veth*" return    (and other interfaces of pods on the node)
//			ip saddr @pods ip daddr != @pods masquerade
//		}
//	}
//
// The IPv6 table is the same. The set "pods" contains the pod addresses to which the coordinator has added
// routes, and the table is removed when that set is empty. kube-proxy's own rules run first. The set "marking"
// contains the addresses of pods in mode underlay. Requests to these backends keep their source, because the
// pods mark their replies and send them to the node anyway (connmark.go).
const (
	masqueradedPodsSetName = "pods"
	markingPodsSetName     = "marking"
	masqueradeChainName    = "postrouting"

	// ctStatusDNAT is the kernel's IPS_DST_NAT.
	ctStatusDNAT = 1 << 5
	// masqueradePriority makes the chain run after the usual source NAT chains (srcnat, priority 100).
	masqueradePriority = 110
)

// headerAddressLayout returns the offsets and the length of the addresses in an IP header (RFC 791, section
// 3.1, and RFC 8200, section 3), and their nftables type.
func headerAddressLayout(f ipFamily) (source, destination, length uint32, keyType nftables.SetDatatype) {
	if f == ipv4 {
		return 12, 16, 4, nftables.TypeIPAddr
	}
	return 8, 24, 16, nftables.TypeIP6Addr
}

// routedPodAddrs returns the sorted pod addresses of one IP family to which the coordinator's routes lead.
func routedPodAddrs(routes []route, f ipFamily) (addrs []netip.Addr) {
	for _, r := range routes {
		if r.isToPod() && r.family() == f {
			addrs = append(addrs, r.destination.Addr())
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return slices.Compact(addrs)
}

// markingPodAddrs returns the routed pod addresses of one IP family that are behind a veth pair of the
// coordinator. The result is sorted.
func markingPodAddrs(node *netnsSnapshot, f ipFamily) []netip.Addr {
	return routedPodAddrs(slices.DeleteFunc(node.podRoutes(), func(r route) bool {
		dev := node.link(r.dev)
		return dev == nil || !strings.HasPrefix(dev.alias, vethAliasPrefix)
	}), f)
}

// syncMasquerade updates the node's nftables sets of pod addresses to match its routes, and reports whether
// it changed anything. The caller holds the node's exclusive lock.
func (ns *netnsHandle) syncMasquerade(node *netnsSnapshot) (changed bool, err error) {
	conn, err := ns.nftables()
	if err != nil {
		return false, err
	}
	defer conn.close()
	for _, f := range ipFamilies() {
		wanted, marking := routedPodAddrs(node.routes, f), markingPodAddrs(node, f)
		existing, err := listAddrsInSet(conn, f, masqueradedPodsSetName)
		if err != nil {
			return false, err
		}
		existingMarking, err := listAddrsInSet(conn, f, markingPodsSetName)
		if err != nil {
			return false, err
		}
		if slices.Equal(wanted, existing) && slices.Equal(marking, existingMarking) {
			continue
		}
		changed = true
		if err := replaceMasqueradeTable(conn, f, wanted, marking); err != nil {
			return false, err
		}
	}
	return changed, conn.commit()
}

// listAddrsInSet returns the sorted pod addresses in a set of the node's nftables table for an IP family. It
// returns nil if the masquerade chain lacks a rule, so that the caller rebuilds the table.
func listAddrsInSet(conn *nftConn, f ipFamily, name string) ([]netip.Addr, error) {
	if !hasMasqueradeChain(conn, f) {
		return nil, nil
	}
	return conn.listElements(podSet(f, name))
}

// hasMasqueradeChain reports whether the masquerade chain of an IP family has all its rules.
func hasMasqueradeChain(conn *nftConn, f ipFamily) bool {
	rules, err := conn.GetRules(nftTableFor(f), &nftables.Chain{Name: masqueradeChainName})
	return err == nil && len(rules) == len(podLinkNamePrefixes())+2
}

func podSet(f ipFamily, name string) *nftables.Set {
	_, _, _, keyType := headerAddressLayout(f)
	return &nftables.Set{Table: nftTableFor(f), Name: name, KeyType: keyType}
}

// hasMasqueradeTables reports whether the node has a whole nftables table for each IP family of its routes to a pod.
func hasMasqueradeTables(conn *nftConn, toPod []route) bool {
	for _, f := range ipFamilies() {
		if len(routedPodAddrs(toPod, f)) > 0 && !hasMasqueradeChain(conn, f) {
			return false
		}
	}
	return true
}

// masqueradePod adds the addresses of one pod to the node's sets, in one transaction. The snapshot holds the node's
// routes to that pod, and their interface. The caller holds the node's lock, which may be shared.
func (ns *netnsHandle) masqueradePod(conn *nftConn, toPod *netnsSnapshot) error {
	for _, f := range ipFamilies() {
		if err := queuePodAddrs(conn, f, routedPodAddrs(toPod.routes, f), markingPodAddrs(toPod, f)); err != nil {
			return fmt.Errorf("list the pod in nftables: %w", err)
		}
	}
	return ns.commitOrRebuildMasquerade(conn)
}

// queuePodAddrs queues the changes of masqueradePod for one IP family.
func queuePodAddrs(conn *nftConn, f ipFamily, routed, marking []netip.Addr) error {
	markingSet := podSet(f, markingPodsSetName)
	var stale []netip.Addr
	for _, addr := range routed {
		if slices.Contains(marking, addr) {
			continue
		}
		// An earlier pod in mode underlay may have had the address, and ended without a DEL.
		isListed, err := conn.hasElement(markingSet, addr)
		if err != nil {
			return err
		}
		if isListed {
			stale = append(stale, addr)
		}
	}
	return errors.Join(conn.addElements(podSet(f, masqueradedPodsSetName), routed),
		conn.addElements(markingSet, marking), conn.deleteElements(markingSet, stale))
}

// commitOrRebuildMasquerade commits the queued changes of the node's sets. If a firewall has removed a table
// meanwhile, the function takes the node's exclusive lock and rebuilds the tables for all pods.
func (ns *netnsHandle) commitOrRebuildMasquerade(conn *nftConn) error {
	if err := conn.commit(); !errors.Is(err, unix.ENOENT) {
		return err
	}
	if err := netns.Lock(ns.netns); err != nil {
		return err
	}
	return ns.syncMasqueradeAndRules()
}

// pruneMasquerade removes the addresses to which the node has no route from its sets, and removes a table with the
// last address. The snapshot holds all routes of the coordinator. The caller holds the node's exclusive lock.
func (ns *netnsHandle) pruneMasquerade(conn *nftConn, node *netnsSnapshot) error {
	for _, f := range ipFamilies() {
		routed := routedPodAddrs(node.routes, f)
		if len(routed) == 0 {
			if err := conn.deleteTableIfPresent(nftTableFor(f)); err != nil {
				return err
			}
			continue
		}
		for _, set := range []*nftables.Set{podSet(f, masqueradedPodsSetName), podSet(f, markingPodsSetName)} {
			listed, err := conn.listElements(set)
			if err != nil {
				return err
			}
			if err := conn.deleteElements(set, slices.DeleteFunc(listed, func(a netip.Addr) bool {
				_, isRouted := slices.BinarySearchFunc(routed, a, netip.Addr.Compare)
				return isRouted
			})); err != nil {
				return fmt.Errorf("remove a pod from nftables: %w", err)
			}
		}
	}
	return ns.commitOrRebuildMasquerade(conn)
}

// replaceMasqueradeTable rebuilds the nftables table that masquerades the pod addresses addrs, or removes the
// table if addrs is empty. The changes are only queued on conn, and the caller commits them.
func replaceMasqueradeTable(conn *nftConn, f ipFamily, addrs, marking []netip.Addr) error {
	table := nftTableFor(f)
	if err := conn.deleteTableIfPresent(table); err != nil || len(addrs) == 0 {
		return err
	}
	conn.AddTable(table)
	source, destination, length, _ := headerAddressLayout(f)
	pods, markingPods := podSet(f, masqueradedPodsSetName), podSet(f, markingPodsSetName)
	if err := errors.Join(conn.AddSet(pods, toSetElements(addrs)), conn.AddSet(markingPods, toSetElements(marking))); err != nil {
		return fmt.Errorf("list the pods in nftables: %w", err)
	}
	chain := conn.AddChain(&nftables.Chain{
		Table: table, Name: masqueradeChainName, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityRef(masqueradePriority),
	})
	add := func(exprs ...expr.Any) { conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: exprs}) }
	masqueradeUnlessTo := func(exempt *nftables.Set) []expr.Any {
		return []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: source, Len: length},
			&expr.Lookup{SourceRegister: 1, SetName: pods.Name, SetID: pods.ID},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: destination, Len: length},
			&expr.Lookup{SourceRegister: 1, SetName: exempt.Name, SetID: exempt.ID, Invert: true},
			&expr.Masq{},
		}
	}
	add(append(nftMatchConnectionBit(expr.CtKeySTATUS, ctStatusDNAT), masqueradeUnlessTo(markingPods)...)...)
	for _, prefix := range podLinkNamePrefixes() {
		toLocalPod := nftMatchEqual(&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1}, []byte(prefix))
		add(append(toLocalPod, &expr.Verdict{Kind: expr.VerdictReturn})...)
	}
	add(masqueradeUnlessTo(pods)...)
	return nil
}

func toSetElements(addrs []netip.Addr) []nftables.SetElement {
	elements := make([]nftables.SetElement, len(addrs))
	for i, addr := range addrs {
		elements[i].Key = addr.AsSlice()
	}
	return elements
}

// podLinkNamePrefixes returns the name prefixes of node interfaces that lead to local pods, including pods of
// other network plugins. These pods reply through the node, so requests to them need no masquerading.
func podLinkNamePrefixes() []string {
	return []string{"veth", "cali", "lxc", "cni", "cbr", "docker", "eni", "azv", "gke"}
}

// describeUnmasqueradedPodAddrs describes the planned pod addresses that the node's masquerade set lacks.
func (d *namespacePlan) describeUnmasqueradedPodAddrs(node *netnsHandle) ([]string, error) {
	conn, err := node.nftables()
	if err != nil {
		return nil, err
	}
	defer conn.close()
	var missing []string
	for _, f := range ipFamilies() {
		existing, err := listAddrsInSet(conn, f, masqueradedPodsSetName)
		if err != nil {
			return nil, err
		}
		for _, addr := range routedPodAddrs(d.routes, f) {
			if !slices.Contains(existing, addr) {
				missing = append(missing, fmt.Sprintf("%s in the set %s of nftables' table %s", addr, masqueradedPodsSetName, nftTableName))
			}
		}
	}
	return missing, nil
}
