package firewall

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
)

const (
	// firstInterface is the interface for which vethName, the link to the node, stands in.
	firstInterface, vethName = "eth0", "veth0"
	// beforeDNAT and afterSNAT are where a pod's own translations, as by a service mesh, do not show.
	beforeDNAT, afterSNAT = -140, 110
	// afterIPVS is where the input hook no longer sees the connections to Services.
	afterIPVS = 200
	// maxNameLength leaves room for a prefix and an ID in the name of a chain.
	maxNameLength = 200
)

// state is all that the agent has sent.
type state struct {
	sets     map[string]*rules.Set
	policies map[string]*rules.Policy
	node     rules.Node
}

// planner builds one table from the state.
type planner struct {
	*state
	table
}

func (s *state) newPlanner() planner {
	return planner{s, table{map[string]*chain{}, map[string]*set{}}}
}

// podTable returns the table of a sandbox.
func (s *state) podTable(interfaces []rules.Interface) table {
	if !slices.ContainsFunc(interfaces, rules.Interface.IsIsolated) {
		return table{}
	}
	p := s.newPlanner()
	in, out := p.hook("ingress", nftables.ChainHookPrerouting, beforeDNAT), p.hook("egress", nftables.ChainHookPostrouting, afterSNAT)
	out.add(interfaceIs(expr.MetaKeyOIFNAME, "lo"), accept())
	var own []netip.Addr
	for _, i := range interfaces {
		own = append(own, i.Addrs...)
		if i.Isolation[rules.Ingress].Isolated {
			arrives := interfaceIs(expr.MetaKeyIIFNAME, i.Name)
			for _, f := range families() {
				in.add(arrives, p.inAddrs(f, f.addr(f.source), "node", s.node.Addrs), accept())
				if s.isKnownToOtherNodes(i) {
					in.add(arrives, p.inSet(f, f.addr(f.source), rules.NodesSet, ofAddrs), accept())
				}
			}
			in.add(arrives, verdict(expr.VerdictGoto, p.judge(rules.Ingress, i.Isolation[rules.Ingress].Policies)))
		}
		if i.Isolation[rules.Egress].Isolated {
			judged := verdict(expr.VerdictGoto, p.judge(rules.Egress, i.Isolation[rules.Egress].Policies))
			out.add(interfaceIs(expr.MetaKeyOIFNAME, i.Name), judged)
			for _, f := range families() {
				out.add(p.inAddrs(f, f.addr(f.source), "of."+rules.ID(i.Name), i.Addrs), p.inRanges(f, f.addr(f.destination), s.node.PodNetworks), judged)
			}
		}
	}
	// The node knows a pod by its addresses, so no other source may leave for it.
	if slices.ContainsFunc(interfaces, func(i rules.Interface) bool { return i.Name == firstInterface && i.Isolation[rules.Egress].Isolated }) {
		toNode := interfaceIs(expr.MetaKeyOIFNAME, vethName)
		for _, f := range families() {
			out.add(toNode, p.inAddrs(f, f.addr(f.source), "own", own), accept())
		}
		out.add(toNode, drop())
	}
	return p.table
}

// isKnownToOtherNodes reports whether the controller has told all nodes that an interface is isolated, and by no policy
// that no longer selects it. Until then they would pass on, under their own addresses, what the pod must not get.
func (s *state) isKnownToOtherNodes(i rules.Interface) bool {
	isOutdated := func(id string) bool {
		p := s.policies[id]
		return p != nil && len(p.Rules[rules.Ingress]) > 0 && !slices.Contains(i.Isolation[rules.Ingress].Policies, id)
	}
	for _, addr := range i.Addrs {
		if g := s.sets[rules.IsolatedPrefix+i.Namespace].GroupOf(addr); g == nil || slices.ContainsFunc(g.Policies, isOutdated) {
			return false
		}
	}
	return len(i.Addrs) > 0
}

// nodeTable returns the table of the node.
func (s *state) nodeTable() table {
	p := s.newPlanner()
	judges := [2]map[netip.Addr]string{p.judgesOfIsolatedAddrs(), {}}
	var local, published []netip.Addr
	for _, interfaces := range s.node.Sandboxes {
		for _, i := range interfaces {
			if s.isKnownToOtherNodes(i) {
				published = append(published, i.Addrs...)
			}
			for _, addr := range i.Addrs {
				delete(judges[rules.Ingress], addr) // The node knows its own pods better than the controller does.
				for d, isolation := range i.Isolation {
					if isolation.Isolated {
						judges[d][addr], local = p.judge(rules.Direction(d), isolation.Policies), append(local, addr)
					}
				}
			}
		}
	}
	if len(judges[rules.Ingress])+len(judges[rules.Egress]) == 0 {
		return table{}
	}
	// These hooks lie between the translations of destination and source. What IPVS forwards passes the output hook.
	forwardIn, forwardOut := p.hook("forward-ingress", nftables.ChainHookForward, 0), p.hook("forward-egress", nftables.ChainHookForward, 0)
	outputIn, outputOut := p.hook("output-ingress", nftables.ChainHookOutput, 0), p.hook("output-egress", nftables.ChainHookOutput, 0)
	inputOut := p.hook("input-egress", nftables.ChainHookInput, afterIPVS)
	ingress, egress, pairs := byChain(judges[rules.Ingress]), byChain(judges[rules.Egress]), map[label][]netipx.IPRange{{}: rules.Ranges(local)}
	for _, f := range families() {
		source, destination := f.addr(f.source), f.addr(f.destination)
		toItself, toClustersPod := p.lookup(f, f.pair(), "itself", ofPairs, pairs), p.inRanges(f, destination, s.node.PodNetworks)

		outputIn.add(p.inAddrs(f, destination, "local", local), sourceIsLocal(), accept())
		// Another node has judged what it sends to the pod's own address, but not what it sends to a NodePort here.
		forwardIn.add(p.inAddrs(f, destination, "published", published), isUntranslated(), p.inSet(f, source, rules.NodesSet, ofAddrs), accept())
		for _, c := range []*chain{forwardIn, outputIn} {
			c.add(toItself, accept())
			c.add(p.lookup(f, destination, "ingress", ofChains, ingress))
		}

		// The pod judges these itself. Only it can tell a reply, because the request may have come over the LAN.
		forwardOut.add(toClustersPod, isUntranslated(), accept())
		forwardOut.add(toClustersPod, stateIs(expr.CtStateBitINVALID), accept())
		for _, c := range []*chain{forwardOut, outputOut, inputOut} {
			c.add(toItself, accept())
			c.add(p.lookup(f, source, "egress", ofChains, egress))
		}
	}
	return p.table
}

// judgesOfIsolatedAddrs returns the chain for each address in the cluster that is isolated for ingress.
func (p planner) judgesOfIsolatedAddrs() map[netip.Addr]string {
	judges := map[netip.Addr]string{}
	for _, name := range slices.Sorted(maps.Keys(p.state.sets)) {
		if !strings.HasPrefix(name, rules.IsolatedPrefix) {
			continue
		}
		for _, g := range p.state.sets[name].Groups {
			judge := p.judge(rules.Ingress, g.Policies)
			for addr := range addrsOf(g.Ranges) {
				judges[addr] = judge
			}
		}
	}
	return judges
}

func byChain(judges map[netip.Addr]string) map[label][]netipx.IPRange {
	addrs, members := map[string][]netip.Addr{}, map[label][]netipx.IPRange{}
	for addr, judge := range judges {
		addrs[judge] = append(addrs[judge], addr)
	}
	for judge := range addrs {
		members[label{chain: judge}] = rules.Ranges(addrs[judge])
	}
	return members
}

// hook adds a chain that the kernel calls. It passes known connections, neighbour discovery and multicast memberships.
func (p planner) hook(name string, hook *nftables.ChainHook, priority nftables.ChainPriority) *chain {
	const listenerQuery, redirect, listenerReport = 130, 137, 143
	c := &chain{hook: hook, priority: priority}
	c.add(stateIs(expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED), accept())
	c.add(icmpv6TypeIn(listenerQuery, redirect), accept())
	c.add(icmpv6TypeIn(listenerReport, listenerReport), accept())
	c.add(metaIs(expr.MetaKeyL4PROTO, unix.IPPROTO_IGMP), accept())
	p.chains[name] = c
	return c
}

func prefixOf(d rules.Direction) string { return [...]string{"in/", "out/"}[d] }

// judge returns the name of the chain that accepts what one of the policies allows, and drops the rest.
func (p planner) judge(d rules.Direction, ids []string) string {
	name := prefixOf(d) + rules.ID(strings.Join(ids, ","))
	if p.chains[name] == nil {
		c := &chain{}
		for _, id := range ids {
			if policy := p.policies[id]; policy != nil {
				c.add(verdict(expr.VerdictJump, p.allow(d, id, policy)))
			}
		}
		c.add(drop())
		p.chains[name] = c
	}
	return name
}

// allow returns the name of the chain that accepts what a policy allows.
func (p planner) allow(d rules.Direction, id string, policy *rules.Policy) string {
	name := prefixOf(d) + policy.Name[:min(len(policy.Name), maxNameLength)] + "/" + id
	if p.chains[name] != nil {
		return name
	}
	c := &chain{}
	p.chains[name] = c
	for _, r := range policy.Rules[d] {
		for _, f := range families() {
			for _, peer := range p.peersOf(f, d, r) {
				for _, port := range p.portsOf(f, r) {
					c.add(peer, port, accept())
				}
			}
		}
	}
	return name
}

func (p planner) peersOf(f family, d rules.Direction, r rules.Rule) [][]expr.Any {
	if r.AnyPeer {
		return [][]expr.Any{metaIs(expr.MetaKeyNFPROTO, f.protocol)}
	}
	peer := f.addr([...]uint32{f.source, f.destination}[d])
	peers := [][]expr.Any{p.inRanges(f, peer, r.Blocks)}
	for _, name := range r.Sets {
		peers = append(peers, p.inSet(f, peer, name, ofAddrs))
	}
	return slices.DeleteFunc(peers, func(condition []expr.Any) bool { return condition == nil })
}

func (p planner) portsOf(f family, r rules.Rule) (ports [][]expr.Any) {
	if len(r.Ports) == 0 {
		return [][]expr.Any{{}}
	}
	for _, port := range r.Ports {
		protocol := metaIs(expr.MetaKeyL4PROTO, port.Protocol)
		if port.Set == "" {
			ports = append(ports, append(protocol, destinationPort(1), &expr.Range{
				Op: expr.CmpOpEq, Register: 1, FromData: binaryutil.BigEndian.PutUint16(port.First), ToData: binaryutil.BigEndian.PutUint16(port.Last),
			}))
		} else if named := p.inSet(f, append(f.addr(f.destination), destinationPort(f.nextRegister())), port.Set, ofPorts); named != nil {
			ports = append(ports, append(protocol, named...))
		}
	}
	return ports
}

// inSet returns the condition that one of the controller's sets has the loaded key.
func (p planner) inSet(f family, load []expr.Any, name string, kind setKind) []expr.Any {
	members := map[label][]netipx.IPRange{}
	if s := p.state.sets[name]; s != nil {
		for _, g := range s.Groups {
			members[label{port: g.Port}] = g.Ranges
		}
	}
	return p.lookup(f, load, name, kind, members)
}

func (p planner) inAddrs(f family, load []expr.Any, name string, addrs []netip.Addr) []expr.Any {
	return p.lookup(f, load, name, ofAddrs, map[label][]netipx.IPRange{{}: rules.Ranges(addrs)})
}

func (p planner) inRanges(f family, load []expr.Any, ranges []netipx.IPRange) []expr.Any {
	var text []byte
	for _, r := range ranges {
		text = append(r.AppendTo(text), ',')
	}
	return p.lookup(f, load, "block."+rules.ID(string(text)), ofRanges, map[label][]netipx.IPRange{{}: ranges})
}
