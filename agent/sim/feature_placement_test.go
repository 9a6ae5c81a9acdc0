package sim

import (
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/policytest"
)

// A network has one pool for node a, and one for the others. The webhook places its pods, and the scheduler honours what
// they require. The pods of web require the nodes of their addresses.

func simRacks() simNetwork { return simNetwork{"racks", "ens7", "10.7.0.0/24", "rack-a,rack-b", ""} }

// rackOf returns the pool of an address, or nothing if it is not of a rack.
func rackOf(addr netip.Addr) string {
	switch {
	case netipx.MustParseIPRange("10.7.0.1-10.7.0.3").Contains(addr):
		return "rack-a"
	case netipx.MustParseIPRange("10.7.0.4-10.7.0.6").Contains(addr):
		return "rack-b"
	}
	return ""
}

func (h *sim) foundRacks() {
	if !h.plays.racks {
		return
	}
	h.moveEdge("a")
	h.putSpec("rack-a", v2beta1.IPPoolSpec{Subnet: simRacks().subnet, IPs: []string{"10.7.0.1-10.7.0.3"}, NodeName: []string{"a"}})
	h.putSpec("rack-b", v2beta1.IPPoolSpec{Subnet: simRacks().subnet, IPs: []string{"10.7.0.4-10.7.0.6"}, NodeName: []string{"b", "c"}})
	for _, namespace := range []string{policytest.Namespace, simNamespace} {
		h.applyManifest("spidermultusconfigs", `{metadata: {namespace: %s, name: racks}, spec: {cniType: macvlan, macvlan: {master: [ens7], ippools: {ipv4: [rack-a, rack-b]}}}}`, namespace)
	}
}

// suits reports whether a node has what the affinity of a pod requires.
func (h *sim) suits(n *simNode, p *simPod) bool {
	matches, err := nodeaffinity.GetRequiredNodeAffinity(h.objectOf(p)).Match(n.object(h))
	if err != nil {
		h.fail("the affinity of %s: %v", p.name, err)
	}
	return matches
}

func (h *sim) isOpenToNode(pool string, n *simNode) bool {
	names := h.pool(pool).Spec.NodeName
	return len(names) == 0 || slices.Contains(names, n.name)
}

// leaveRack drops the homes that do not work on the node to which a pod is bound. It fails if the pod requires such an
// address, although the webhook has seen it.
func (h *sim) leaveRack(p *simPod) {
	h.dropHomes(func(at simPlace, home simHome) bool {
		rack := rackOf(home.addr)
		switch {
		case at.identity != p.identity() || rack == "" || h.isOpenToNode(rack, p.node):
			return false
		case h.allows(homeOnOtherNodes, !p.requiresItsAddress || p.networks[at.ifname] != simRacks() || home.unrecorded != ""):
		case h.allows(podRenumbered, h.mayLeaveHome(p, home.addr)) || h.mayLose(p):
		case !p.isPlaced:
			return false // The agent has to refuse the pod.
		default:
			h.failOrCount("%s requires %s, and may go to node %s", p.name, home.addr, p.node.name)
		}
		return true
	})
}

// followAdvice deletes a pod that its agent has refused because it requires an address of another rack.
func (h *sim) followAdvice(p *simPod, refusal error) {
	if strings.Contains(refusal.Error(), "the pod requires its address") && !p.leaving && h.pods[p.name] == p {
		h.count("pod refused on a wrong node")
		h.leave(p)
	}
}
