package coordinator

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/containernetworking/plugins/pkg/ns"
	"golang.org/x/sys/unix"

	kernel "github.com/holdfast-ipam/holdfast/cni/internal/sysctl"
)

// describeMissingConfig describes each part of the plan that is missing in the pod or on the node.
func (p *interfacePlan) describeMissingConfig(node, pod *netnsHandle) (all []string, err error) {
	if p.pair != nil {
		outer, inner, err := p.pair.findEnds(node, pod)
		if err != nil {
			return nil, err
		}
		if !areVethPeers(outer, inner) {
			// Without the pair, all its routes and neighbours are missing too.
			return []string{fmt.Sprintf("the veth pair of %s on the node and %s", p.pair.hostName, podVethName)}, nil
		}
	}
	inPod, err := p.pod.describeMissingConfig(pod)
	if err != nil {
		return nil, fmt.Errorf("read the network state of the pod: %w", err)
	}
	marks, err := missingReplyMarkRules(pod, p.pod.markFamilies)
	if err != nil {
		return nil, err
	}
	onNode, err := p.node.describeMissingConfig(node)
	if err != nil {
		return nil, fmt.Errorf("read the network state of the node: %w", err)
	}
	masquerade, err := p.node.describeUnmasqueradedPodAddrs(node)
	if err != nil {
		return nil, err
	}
	for _, what := range slices.Concat(inPod, marks) {
		all = append(all, what+" in the pod")
	}
	for _, what := range slices.Concat(onNode, masquerade) {
		all = append(all, what+" on the node")
	}

	nic, err := pod.LinkByName(p.nic)
	if err != nil {
		return nil, fmt.Errorf("find the interface %s: %w", p.nic, err)
	}
	attrs := nic.Attrs()
	if attrs.RawFlags&unix.IFF_UP == 0 {
		all = append(all, "the state up of "+p.nic)
	}
	if p.mac != nil && !slices.Equal(attrs.HardwareAddr, p.mac) {
		all = append(all, fmt.Sprintf("the MAC address %s (it has %s)", p.mac, attrs.HardwareAddr))
	}
	if p.txQueueLen > 0 && attrs.TxQLen != p.txQueueLen {
		all = append(all, fmt.Sprintf("a transmit queue of %d (it has %d)", p.txQueueLen, attrs.TxQLen))
	}
	return all, nil
}

func (d *namespacePlan) describeMissingConfig(in *netnsHandle) (all []string, err error) {
	now, err := in.readSnapshot()
	if err != nil {
		return nil, err
	}
	err = in.netns.Do(func(ns.NetNS) error {
		for _, s := range d.sysctls {
			value, err := kernel.Get(s.file)
			switch {
			case s.optional && errors.Is(err, fs.ErrNotExist):
			case err != nil:
				return err
			case value != s.value:
				all = append(all, fmt.Sprintf("net/%s = %s (it is %s)", s.file, s.value, value))
			}
		}
		return nil
	})
	for _, a := range d.addresses {
		l := now.link(a.dev)
		present := l != nil && slices.ContainsFunc(l.addrs, func(existing interfaceAddress) bool { return existing.prefix == a.prefix })
		if !present {
			all = append(all, fmt.Sprintf("the address %s on %s", a.prefix.Addr(), a.dev))
		}
	}
	// The gateways of routes are not compared. A planned gateway is the node's first address, which may have
	// changed since the ADD, and any address of the node works as the gateway.
	return append(all, d.missingRouting(now, route.sameDestinationAndDev)...), err
}

// missingRouting describes the planned neighbours, routes and rules that a network namespace lacks. The
// function routesMatch decides whether an existing route satisfies a planned one.
func (d *namespacePlan) missingRouting(now *netnsSnapshot, routesMatch func(planned, existing route) bool) (missing []string) {
	for _, n := range d.neighbours {
		if !slices.Contains(now.neighbours, n) {
			missing = append(missing, fmt.Sprintf("the neighbour %s on %s", n.addr, n.dev))
		}
	}
	for _, r := range d.routes {
		if !slices.ContainsFunc(now.routes, func(existing route) bool { return routesMatch(r, existing) }) {
			missing = append(missing, fmt.Sprintf("the route to %s through %s in table %d", r.destination, r.dev, r.table))
		}
	}
	for _, r := range d.rules {
		if !slices.ContainsFunc(now.rules, r.matches) {
			missing = append(missing, r.String())
		}
	}
	return missing
}

// String describes the rule like `ip rule`.
func (r routingRule) String() string {
	text := fmt.Sprintf("the rule %d of IPv%d", r.priority, r.family)
	if r.from.Bits() > 0 {
		text += " from " + r.from.Addr().String()
	}
	if r.mark != 0 {
		text += fmt.Sprintf(" fwmark %#x", r.mark)
	}
	return fmt.Sprintf("%s lookup %d", text, r.table)
}
