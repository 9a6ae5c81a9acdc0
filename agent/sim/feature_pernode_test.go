package sim

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/rails/dranet"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// A pool has a part of one address for each node. Nodes are replaced, and get other numbers, also the number of another
// node. Pods have NICs of DRANET, which asks once for each pod and keeps the answer for all its sandboxes.

func simRail() simNetwork { return simNetwork{"rail", "ens3", "10.3.0.0/28", "rail", ""} }

func (h *sim) foundRail() {
	if h.plays.parts {
		h.putSpec("rail", v2beta1.IPPoolSpec{Subnet: simRail().subnet, PerNode: &v2beta1.PerNode{PrefixLength: 30, GatewayIndex: new(int32(1))}})
	}
}

// part returns the address of the node's part.
func (n *simNode) part() netip.Addr { return netip.AddrFrom4([4]byte{10, 3, 0, byte(4*n.number + 2)}) }

func (n *simNode) labels() map[string]string {
	return map[string]string{v2beta1.LabelNodeNumber: fmt.Sprint(n.number)}
}

func onRail(addr netip.Addr) bool { return netip.MustParsePrefix(simRail().subnet).Contains(addr) }

// renumber gives a node another number.
func (h *sim) renumber(n *simNode) {
	node := n.object(h)
	if node == nil {
		return
	}
	h.setNumber(n, h.random.IntN(simNodes))
	h.logf("node %s has number %d", n.name, n.number)
	h.count("node renumbered")
	node = node.DeepCopy()
	node.Labels = n.labels()
	h.api.Put("nodes", node)
}

// setNumber notes the parts that a node leaves and gets. Its agent hears of the change later.
func (h *sim) setNumber(n *simNode, number int) {
	if was := n.part(); number != n.number {
		n.number = number
		h.touched.addrs[was], h.touched.addrs[n.part()] = true, true
	}
}

// replace replaces a machine by a new one with the same number.
func (h *sim) replace(n *simNode) {
	if n.cut() || h.away.Load() || h.isRecovering() {
		return
	}
	h.powerOff(n)
	h.deleteNode(n)
}

// leaveParts drops the homes in parts that are not promised: the identity's pod is on another node, or another pod
// on that node needs the part.
func (h *sim) leaveParts() {
	if !h.plays.parts {
		return
	}
	h.waiveHomes(homeInAnotherPart, func(at simPlace, home simHome) bool {
		return onRail(home.addr) && (h.touched.addrs[home.addr] || slices.ContainsFunc(h.names(), func(name string) bool {
			p := h.pods[name]
			needs := slices.ContainsFunc(p.interfaces, func(ifname string) bool { return p.networks[ifname] == simRail() })
			return needs && p.node != nil && (p.name == at.identity) != (p.node.part() == home.addr)
		}))
	})
}

// checkPart fails if a pod gets an address of another node's part.
func (h *sim) checkPart(p *simPod, ifname string, addr netip.Addr) {
	isForeign := p.networks[ifname] == simRail() && onRail(addr) && addr != p.node.part()
	if isForeign && !h.allows(partOfFormerNumber, h.touched.addrs[addr] || slices.Contains(p.answeredWith, addr)) {
		h.failOrCount("%s on %s got %s, which is not in the node's part", p.name, p.node.name, addr)
	}
}

// simNICOf returns the interface of the NIC that has the pool of a network as its profile.
func simNICOf(n simNetwork) string {
	return nicRequest(&simPod{namespace: simNamespace, name: "any", uid: "any"}, n).Interface
}

// nicRequest returns the ADD that DRANET's request for a NIC stands for.
func nicRequest(p *simPod, n simNetwork) *cni.AddRequest {
	var r dranet.ProfileRequest
	pod := &corev1.Pod{Namespace: p.namespace, Name: p.name, UID: types.UID(p.uid)}
	if err := json.Unmarshal([]byte(apitest.PCIDevice(n.link[len(n.link)-1]).GetRequest(pod, n.pool4)), &r); err != nil {
		panic(err)
	}
	q, err := r.ToCNIAdd()
	if err != nil {
		panic(err)
	}
	return q
}

// moveNICs moves the NICs that have their addresses into a new sandbox of their pod.
func (h *sim) moveNICs(p *simPod) {
	for _, ifname := range p.interfaces {
		addrs, ok := p.nics[ifname]
		if !ok {
			return
		}
		p.sandbox.addrs[ifname] = addrs
		for _, addr := range addrs {
			h.history = append(h.history, simEvent{addr, p.sandbox.container, p.holder(), true, h.steps, h.steps})
		}
	}
}

// awaitsNIC reports whether DRANET has yet to get the address of one of the pod's NICs. The kubelet makes no sandbox until then.
func (p *simPod) awaitsNIC() bool {
	return slices.ContainsFunc(p.interfaces, func(ifname string) bool {
		return dra.IsInterface(ifname) && p.sandbox.addrs[ifname] == nil
	})
}

// releaseNICs has the requests sent with which DRANET releases the addresses of a pod's NICs.
func (h *sim) releaseNICs(p *simPod) {
	for _, ifname := range p.interfaces {
		if dra.IsInterface(ifname) && p.node != nil {
			h.dels = append(h.dels, simDel{p.node, *h.request(p, "", ifname)})
		}
	}
	p.nics = nil
}

func TestScenarioOfPartOnAReplacedNode(t *testing.T) {
	// The pod runs on another node without its rail, so its endpoint goes on listing the address.
	runsElsewhere := func(others simTemplate, strand func(*simPod)) simScenario {
		return simScenario{plays: simFeatures{parts: true, group: true}, script: func(h *sim) {
			networks, n := simTemplate{"net1": simRail()}, h.nodeNamed("a")
			maps.Copy(networks, others)
			first := h.createWeb(networks)
			h.runOn("a", first)
			p := h.deletePod(first)
			p.stranded = true
			strand(p)
			h.update(p, func(pod *corev1.Pod) { pod.Annotations = p.networks.annotations("") })
			h.runOn("c", p)
			h.api.Remove("nodes", n.name)
			h.crash(n)
			h.settle()
			h.expect(h.pinAt(n.part()).Identity.Pod == p.name && !h.isLeased(n.part()), "the address is kept, and no node leases it")
			h.runOn("a", h.createPod(simNamespace, "worker", simTemplate{"net1": simRail()}))
		}}
	}
	playScenarios(t, map[string]simScenario{
		"PodWithoutNetworksMakesWay":         runsElsewhere(nil, func(p *simPod) { p.attach(simTemplate{}) }),
		"PodWithOnlyItsFirstNetworkMakesWay": runsElsewhere(inNet(false), func(p *simPod) { p.attach(inNet(false)) }),
		"PodWithoutMultusMakesWay":           runsElsewhere(nil, func(p *simPod) { p.interfaces, p.withoutMultus = nil, true }),
	})
}

func TestScenarioOfNICs(t *testing.T) {
	playScenarios(t, map[string]simScenario{
		// The agent ends before it writes the endpoint, so nothing would tell the controller of the address.
		"AgentOfAReplacedNodeGivesNoAddressToANIC": {plays: simFeatures{nics: true}, script: func(h *sim) {
			n := h.nodeNamed("a")
			h.agents()
			h.api.Remove("nodes", n.name)
			h.registerBeforeItsAgentNotices(n)
			p := h.createPod(simNamespace, "worker", simTemplate{simNICOf(simStorage()): simStorage(), simFirst: simNet()})
			h.bind(p, n)
			n.agent.pods.hear(h.api, math.MaxInt) // Only its watch of the Node lags.
			h.lookAfter(p)
			h.drain()
			h.expect(p.nics == nil, "the NIC has no address")
			h.crash(n)
			h.settle()
			h.serve()
			h.expect(p.sandbox.whole(p), "the next agent starts the pod")
		}},
		"NICKeepsTheAddressOfAnEarlierNodeInANewSandbox": {plays: simFeatures{nics: true}, script: func(h *sim) {
			nic := simNICOf(simStorage())
			p := h.createPod(simNamespace, "worker", simTemplate{nic: simStorage(), simFirst: simNet()})
			h.runOn("a", p)
			addr, n := p.nics[nic][0], p.node
			h.api.Remove("nodes", n.name)
			h.crash(n)
			h.kill(p)
			h.agents()
			h.serve()
			h.settle()
			e, _ := h.storedEndpoint(simNamespace, p.name)
			h.expect(p.sandbox.whole(p) && p.uses(addr), "the new sandbox has the NIC's address")
			h.expect(e.Has(addr), "the endpoint has it")
			h.expect(h.isLeased(addr), "it is still leased")
			h.deletePod(p)
			h.settle()
			h.expect(!h.isLeased(addr), "its lease ends with the pod")
		}},
	})
}

// A StatefulSet's pod has two NICs, and DRANET asks for one after the other.
func TestScenarioOfTwoNICs(t *testing.T) {
	first, second := simNICOf(simRail()), simNICOf(simStorage())
	plays := simFeatures{nics: true, parts: true}
	start := func(h *sim) (*simPod, netip.Addr) {
		p := h.createWeb(simTemplate{first: simRail(), second: simStorage(), simFirst: simNet()})
		h.runOn("a", p)
		return p, p.nics[second][0]
	}
	isListed := func(h *sim, p *simPod, addr netip.Addr) bool {
		e, _ := h.storedEndpoint(simNamespace, p.name)
		return e.Has(addr)
	}
	// The pod's status still shows the sandbox from before the reboot.
	afterReboot := func(change func(*sim, *simNode)) simScenario {
		return simScenario{plays: plays, script: func(h *sim) {
			p, addr := start(h)
			h.crash(p.node)
			h.kill(p)
			h.replaceDisk(p.node)
			change(h, p.node)
			h.boot(p.node)
			h.drain()
			h.allOf(p.node)
			reported := p.reported
			p.reported = nil
			h.lookAfter(p)
			h.drain()
			h.expect(len(p.nics) == 1 && p.nics[first] != nil && cluster.HasSandbox(h.objectOf(p)), "only the first NIC has asked")
			h.allOf(p.node)
			h.expect(isListed(h, p, addr), "the endpoint still has the address of the second NIC")
			p.reported = reported
			h.serve()
			h.expect(p.uses(addr), "the NIC has it again")
		}}
	}
	losesSecond := func(searches bool) simScenario {
		return simScenario{plays: plays, script: func(h *sim) {
			p, addr := start(h)
			if !searches {
				p.node.agent.Endpoints.FindInSandboxes = nil
			}
			p.set.template = simTemplate{first: simRail(), simFirst: simNet()}
			p = h.deletePod(p)
			h.runOn("a", p)
			h.round()
			h.expect(!isListed(h, p, addr) && h.pinAt(addr).Identity.Pod == "", "the address is released")
		}}
	}
	playScenarios(t, map[string]simScenario{
		"SecondKeepsItsAddressOnANewDisk": afterReboot(func(*sim, *simNode) {}),
		"SecondKeepsItsAddressOnANewNode": afterReboot(func(h *sim, n *simNode) {
			h.api.Remove("nodes", n.name)
			h.register(n)
		}),
		"NextPodGivesUpTheSecond":                   losesSecond(true),
		"NextPodGivesUpTheSecondWithoutNodeNetwork": losesSecond(false),
	})
}
