package trial

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/probe"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

// slowFollowSeconds is the time after which a gateway counts as slow to follow an address.
const slowFollowSeconds = 3

// Outcome is the result of one check.
type Outcome string

// These are the outcomes. NoPing is that of a gateway that is there, and ignores pings.
const (
	Works    Outcome = "ok"
	NoPing   Outcome = "no ping"
	Fails    Outcome = "FAILS"
	NotTried Outcome = "-"
)

// Report is the result of a trial.
type Report struct {
	Network   string `json:"network"`
	Interface string `json:"interface"`
	// Rows has an element for each address of each node.
	Rows     []Row     `json:"nodes"`
	Move     *Move     `json:"move,omitempty"`
	Failures []Failure `json:"failures"`
	// Notes say what was not tried, and why.
	Notes []string `json:"notes,omitempty"`
	// IsIncomplete is set if a pod could not be asked, or has not started for another reason than its network.
	IsIncomplete bool `json:"incomplete,omitempty"`
}

// Row has the outcomes for one address.
type Row struct {
	Node string `json:"node"`
	// Link describes the pod's interface, or is the Outcome of a pod without one.
	Link      string     `json:"link"`
	Address   netip.Addr `json:"address,omitzero"`
	Gateway   Outcome    `json:"gateway"`
	OtherNode Outcome    `json:"otherNode"`
	OwnNode   Outcome    `json:"ownNode"`
	Service   Outcome    `json:"service"`
	// WayIn is about this node as the client of a Service whose pod is in the network, and Source about the address that
	// other hosts see.
	WayIn  Outcome `json:"wayIn"`
	Source Outcome `json:"source"`
	// LargestPacket is 0 if it is not known. It should equal MTU, which is that of the pod's interface.
	LargestPacket int `json:"largestPacket,omitempty"`
	MTU           int `json:"mtu,omitempty"`
}

// Failure is something that does not work on some nodes.
type Failure struct {
	Nodes []string `json:"nodes"`
	diagnosis
}

type diagnosis struct {
	Problem string `json:"problem"`
	Cause   string `json:"likelyCause,omitempty"`
	// Ask is a request to the network team, and Do is what the cluster's administrator can do.
	Ask string `json:"askNetworkTeam,omitempty"`
	Do  string `json:"toDo,omitempty"`
}

type verdicts struct {
	Report
	plan *Plan
}

func judge(plan *Plan, seen []*observation, move *Move) *Report {
	v := &verdicts{Report{Network: plan.Network, Interface: plan.Interface, Move: move, Failures: []Failure{}}, plan}
	isJudged, skipped := map[string]bool{}, map[string][]string{}
	for _, o := range seen {
		if isJudged[o.node.Name] {
			continue
		}
		isJudged[o.node.Name] = true
		if v.judgeNode(o); o.notProbed != "" {
			skipped[o.notProbed] = append(skipped[o.notProbed], o.node.Name)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(plan.Skipped)) {
		why := strings.ReplaceAll(plan.Skipped[node], "node "+node, "the node")
		skipped[why] = append(skipped[why], node)
	}
	for _, why := range slices.Sorted(maps.Keys(skipped)) {
		v.note("not tried on %s: %s", JoinNames(skipped[why]), why)
	}
	v.judgeMove()
	return &v.Report
}

// JoinNames names the first few nodes, and counts the others.
func JoinNames(nodes []string) string { return holder.JoinFirstNames(nodes, shownNames) }

// fail records a failure. Nodes with the same diagnosis share one.
func (v *verdicts) fail(node string, d diagnosis) {
	i := slices.IndexFunc(v.Failures, func(f Failure) bool { return f.diagnosis == d })
	if i < 0 {
		i, v.Failures = len(v.Failures), append(v.Failures, Failure{diagnosis: d})
	}
	if f := &v.Failures[i]; !slices.Contains(f.Nodes, node) {
		f.Nodes = append(f.Nodes, node)
	}
}

func (v *verdicts) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(v.Notes, text) {
		v.Notes = append(v.Notes, text)
	}
}

func (v *verdicts) judgeNode(o *observation) {
	row := Row{Node: o.node.Name, Link: string(NotTried), Gateway: NotTried, OtherNode: NotTried, OwnNode: NotTried, Service: NotTried, WayIn: NotTried, Source: NotTried}
	switch {
	case o.notStarted != "":
		row.Link = string(Fails)
		v.fail(row.Node, diagnosis{Problem: "the pod does not start: " + o.notStarted})
	case o.notProbed != "":
		v.IsIncomplete = true
	}
	if !o.runs() {
		v.Rows = append(v.Rows, row)
		return
	}
	if row.Link, row.MTU = cmp.Or(v.plan.Plugin, o.link.Type), o.link.MTU; v.plan.Master != "" {
		row.Link += " on " + v.plan.Master
	}
	row.OwnNode, row.Service = v.judgeWayThroughNode(o)
	for _, a := range o.addresses {
		row.Address, row.Gateway = a.prefix.Addr(), v.judgeGateway(o, a)
		row.OtherNode, row.LargestPacket = v.judgePeers(o, a, row.Gateway), v.judgeSizes(o, a)
		row.WayIn, row.Source = v.judgeWayIn(o, a, row.Gateway), v.judgeSource(o, a)
		v.Rows = append(v.Rows, row)
	}
}

func (o *observation) pathTo(addr netip.Addr) (probe.Path, bool) {
	i := slices.IndexFunc(o.result.Paths, func(p probe.Path) bool { return p.To == addr })
	if i < 0 {
		return probe.Path{}, false
	}
	return o.result.Paths[i], true
}

// peerPath is the way to another pod, and that pod's own way to its gateway.
type peerPath struct {
	probe.Path
	peer       *observation
	toGateway  probe.Path
	hasGateway bool
}

// peerPaths returns the ways from an address to the other pods.
func (o *observation) peerPaths(a address) (paths []peerPath) {
	for _, path := range o.result.Paths {
		for _, peer := range o.peers {
			i := slices.IndexFunc(peer.addresses, func(other address) bool { return other.prefix.Addr() == path.To })
			if i >= 0 && path.From == a.prefix.Addr() {
				toGateway, hasGateway := peer.pathTo(peer.addresses[i].gateway)
				paths = append(paths, peerPath{path, peer, toGateway, hasGateway})
			}
		}
	}
	return paths
}

func (v *verdicts) judgeGateway(o *observation, a address) Outcome {
	switch path, ok := o.pathTo(a.gateway); {
	case !ok:
		v.note("pool %s has no gateway, so its pods reach only their own subnet", a.pool)
		return NotTried
	case path.Answers:
		return Works
	case path.Resolves:
		v.note("gateway %s is there, and ignores pings: the size of packets to it, and the move of an address, are not tried", a.gateway)
		return NoPing
	}
	v.fail(o.node.Name, v.diagnoseSilentGateway(o, a))
	return Fails
}

// diagnoseSilentGateway tells a wrong gateway, a wrong master, a filter and a missing VLAN apart, as far as the other
// pods and the node itself allow.
func (v *verdicts) diagnoseSilentGateway(o *observation, a address) diagnosis {
	d, subnet := diagnosis{Problem: fmt.Sprintf("gateway %s does not answer the pod", a.gateway)}, a.prefix.Masked()
	node, hasAddress := o.fromNode[a.gateway]
	reachesPods := slices.ContainsFunc(o.peerPaths(a), func(p peerPath) bool { return p.Answers && subnet.Contains(p.To) })
	isOnOtherLink := hasAddress && !node.isMaster && v.plan.Master != ""
	switch {
	case isOnOtherLink && node.findsGateway:
		d.Cause = fmt.Sprintf("the master is wrong. The node has %s on %s, and the network uses %s", subnet, node.link.Name, v.plan.Master)
		d.Do = fmt.Sprintf("make %s the network's master, or use a pool of the subnet that %s is in", node.link.Name, v.plan.Master)
	case node.findsGateway && reachesPods:
		d.Cause = "the gateway ignores the pods. It answers the node itself, and the pods reach each other"
		d.Ask = fmt.Sprintf("let the router accept the addresses of pool %s with any MAC address, also if they have no lease from DHCP (ARP inspection)", a.pool)
	case node.findsGateway:
		d.Cause, d.Ask, d.Do = v.describeFilter(a)
		d.Cause += ". The node itself reaches the gateway"
	case reachesPods || hasAddress:
		if d.Cause = fmt.Sprintf("spec.gateway of pool %s is wrong, or the router is down or not in this VLAN. ", a.pool); reachesPods {
			d.Cause += "The pods reach each other"
		} else {
			d.Cause += "The node itself does not reach it either"
		}
		d.Ask = fmt.Sprintf("which address the router has in %s, and whether the nodes' ports are in its VLAN", subnet)
	default:
		d.Cause, d.Ask, d.Do = v.describeFilter(a)
		d.Cause = fmt.Sprintf("the node's port is not in the VLAN of %s, or %s", subnet, d.Cause)
		d.Ask = fmt.Sprintf("put the port into that VLAN, tagged if the network has a vlanID, and %s", d.Ask)
	}
	return d
}

// describeFilter describes a switch that drops what a pod sends.
func (v *verdicts) describeFilter(a address) (cause, ask, do string) {
	port := "the node's port"
	if v.plan.Master != "" {
		port = "the port of " + v.plan.Master
	}
	if v.plan.Plugin == "ipvlan" {
		return "the switch or the hypervisor drops the pods' IP addresses",
			fmt.Sprintf("allow the addresses of pool %s on %s (IP source guard, ARP inspection, or OpenStack's allowed address pairs)", a.pool, port), ""
	}
	return "the switch or the hypervisor drops the pods' MAC addresses",
		fmt.Sprintf("allow a MAC address for each pod on %s (port security on a switch or in OpenStack, forged transmits and MAC learning in vSphere)", port),
		"if they cannot, use ipvlan, whose pods have the node's MAC address"
}

// judgePeers leaves out the pods that do not find their own gateway, because their nodes have the failure.
func (v *verdicts) judgePeers(o *observation, a address, gateway Outcome) Outcome {
	all := o.peerPaths(a)
	judged := slices.DeleteFunc(slices.Clone(all), func(p peerPath) bool { return p.hasGateway && !p.toGateway.Resolves && !p.Answers && gateway != Fails })
	var silent []string
	isDroppedLater := false
	for _, p := range judged {
		if !p.Answers {
			silent, isDroppedLater = append(silent, p.peer.node.Name), p.Resolves || !a.prefix.Contains(p.To)
		}
	}
	switch {
	case len(judged) == 0:
		v.note("the way from %s to another node is not tried, because no other node has a working pod for it", o.node.Name)
		return NotTried
	case len(silent) == 0:
		return Works
	case gateway == Fails: // That failure has the cause.
		return Fails
	}
	d := diagnosis{Problem: "the pod on " + JoinNames(silent) + " does not answer"}
	switch {
	case isDroppedLater:
		d.Cause = "an access list or a firewall drops packets between the pods"
		d.Ask = fmt.Sprintf("allow traffic between the addresses of pool %s. The trial uses UDP port %d", a.pool, probe.Port)
	case gateway == NotTried:
		d.Cause, d.Ask, d.Do = v.describeFilter(a)
		d.Cause, d.Ask = "the nodes' ports are not in one VLAN, or "+d.Cause, "put the ports into one VLAN, and "+d.Ask
	default:
		d.Cause = "the switch keeps the nodes' ports apart, as in a private VLAN. Both pods reach their gateway"
		d.Ask = "turn port isolation off for the nodes, and carry the VLAN on the links between their switches"
	}
	v.fail(o.node.Name, d)
	return Fails
}

// judgeSizes returns the size of the largest packet that passes on all ways. A way does not count if its other end has a
// lower limit towards its gateway than this end, because that node has the failure.
func (v *verdicts) judgeSizes(o *observation, a address) (largest int) {
	toGateway, _ := o.pathTo(a.gateway)
	largest, to := toGateway.Largest, "the gateway"
	for _, p := range o.peerPaths(a) {
		isLimitOfPeer := p.toGateway.Largest > 0 && p.toGateway.Largest < toGateway.Largest
		isLower := p.Largest < largest || largest == 0
		if p.Largest > 0 && isLower && !isLimitOfPeer {
			largest, to = p.Largest, "other nodes"
		}
	}
	if largest > 0 && largest < o.link.MTU {
		v.fail(o.node.Name, diagnosis{
			Problem: fmt.Sprintf("packets of more than %d bytes get lost on the way to %s, and the pod's MTU is %d", largest, to, o.link.MTU),
			Cause:   "a port, a link between switches or a tunnel has a lower MTU. Connections then begin, and hang when they carry data",
			Ask:     fmt.Sprintf("allow an MTU of %d on the whole way", o.link.MTU),
			Do:      fmt.Sprintf("if they cannot, set the network's mtu to %d", largest),
		})
	}
	return largest
}

// judgeWayThroughNode judges the two checks whose packets do not leave the node on the network's link.
func (v *verdicts) judgeWayThroughNode(o *observation) (ownNode, service Outcome) {
	ownNode, service = outcomeOf(o.isReady), outcomeOf(o.result.ServiceAnswers)
	if o.noService != "" {
		service = NotTried
		v.note("no Service is tried, because its pod in the default network does not start: %s", o.noService)
	}
	d := diagnosis{Problem: "the node does not reach the pod, so probes fail"}
	switch {
	case ownNode != Fails && service != Fails:
		return ownNode, service
	case ownNode != Fails:
		d.Problem = "the pod does not reach a Service"
	case service == Fails:
		d.Problem = "the node does not reach the pod, so probes fail, and the pod does not reach a Service"
	}
	switch {
	case v.plan.harmfulRoute != nil:
		d.Cause, d.Do = v.plan.harmfulRoute.Cause, v.plan.harmfulRoute.Cure
	case v.plan.Interface == FirstInterface && !v.plan.HasCoordinator:
		d.Cause = "the network has no coordinator, which connects a pod with its node"
		d.Do = "set enableCoordinator in the SpiderMultusConfig, or use the network only for " + SecondInterface
	case ownNode == Fails:
		d.Cause = "the node's firewall or a strict rp_filter drops the packets, or a NetworkPolicy does"
		d.Do = "read the Node's events (kubectl describe node), and let its firewall accept the pods' addresses"
	default:
		d.Cause = "the node does not forward the pod's packets, kube-proxy does not work there, or a NetworkPolicy drops them"
		d.Do = "read the Node's events (kubectl describe node), let its firewall forward the pods' addresses, and compare the Services' CIDR in kubectl get spidercoordinators -o yaml"
	}
	v.fail(o.node.Name, d)
	return ownNode, service
}

func outcomeOf(works bool) Outcome {
	if works {
		return Works
	}
	return Fails
}

func (v *verdicts) judgeMove() {
	m := v.Move
	if m == nil {
		v.note("no address is moved, because that takes two nodes with the same pool, whose gateway answers their pings")
		return
	}
	d := diagnosis{
		Problem: fmt.Sprintf("gateway %s is slow to follow an address that moves, so a pod is cut off after its restart", m.Gateway),
		Cause:   "the router ignores announcements and keeps the old MAC address, or the switch holds a new one back",
		Ask:     "let the router accept gratuitous ARP and unsolicited neighbour advertisements in this VLAN",
		Do:      "if they cannot, set coordinator.podMACPrefix in the SpiderMultusConfig, so that an address keeps its MAC address",
	}
	switch {
	case m.isUntried:
		v.IsIncomplete = true
		v.note("the move to %s is not tried: %s", m.To, m.NotStarted)
	case m.NotStarted != "":
		v.fail(m.To, diagnosis{Problem: fmt.Sprintf("the pod that takes %s over does not start: %s", m.Address, m.NotStarted)})
	case !m.Follows || m.Seconds > slowFollowSeconds:
		v.fail(m.To, d)
	}
}

// String says how the gateway has followed.
func (m *Move) String() string {
	moved := fmt.Sprintf("%s has moved from %s to %s", m.Address, m.From, m.To)
	switch {
	case m.NotStarted != "":
		return fmt.Sprintf("%s could not move from %s to %s.", m.Address, m.From, m.To)
	case !m.Follows:
		return fmt.Sprintf("%s, and the gateway has not followed within %s.", moved, followPatience)
	}
	return fmt.Sprintf("%s, and the gateway has followed within %.1f s.", moved, max(m.Seconds, 0.1))
}
