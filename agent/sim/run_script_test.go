package sim

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// A scenario is a run that is written down, in a cluster without faults. The judge is the same as for a seed.

// simScenario describes such a run.
type simScenario struct {
	plays simFeatures
	// before runs when pools and nodes exist, and no controller has started. It may be nil.
	before, script func(h *sim)
	// config changes the settings. It may be nil.
	config func(*daemon.Config)
}

// simPlainSeed is a seed whose number chooses no feature.
const simPlainSeed = 4

func playScenarios(t *testing.T, scenarios map[string]simScenario) {
	clients := newSimClients(t)
	for _, name := range slices.Sorted(maps.Keys(scenarios)) {
		t.Run(name, func(t *testing.T) { simulate(t, simPlainSeed, clients, scenarios[name].play) })
	}
}

func (s simScenario) play(h *sim) {
	h.plays, h.calm, h.inOrder = s.plays, true, true
	h.sets = []*simSet{{name: "web", template: inNet(false)}}
	if s.config != nil {
		s.config(&h.config)
	}
	h.foundCluster()
	h.putPool("four", simNet().subnet, usual("four"))
	if h.plays.subnets {
		h.limitSubnet(10)
	}
	if s.before != nil {
		s.before(h)
	}
	h.inTurn(h.foundMachines, h.foundControllers, h.drain, h.keepOneController, h.round, func() { s.script(h) }, h.checkAtRest)
}

// limitSubnet gives the subnet twenty addresses, and opens it to all namespaces up to a limit.
func (h *sim) limitSubnet(limit int64) {
	subnet := h.subnet().DeepCopy()
	subnet.Spec.IPs, subnet.Spec.NamespaceAffinity, subnet.Spec.MaxIPsPerNamespace = v2beta1.Ranges{"10.6.0.8-10.6.0.27"}, nil, &limit
	h.apply("spidersubnets", subnet)
}

// createWeb gives the StatefulSet web one replica with these networks, and returns its pod before it has a node.
func (h *sim) createWeb(networks simTemplate) *simPod {
	web := h.sets[0]
	web.template, web.namesSubnet = networks, h.plays.subnets
	h.scale(web, 0, 1)
	h.round()
	h.control()
	return h.pods["web-0"]
}

// createPod creates a pod without an owner.
func (h *sim) createPod(namespace, name string, networks simTemplate) *simPod {
	p := &simPod{namespace: namespace, name: name, v4: true}
	p.attach(networks)
	h.create(p)
	h.update(p, func(pod *corev1.Pod) {
		pod.Labels, pod.OwnerReferences, pod.Annotations = nil, nil, networks.annotations("")
	})
	return p
}

// createStatic creates a pod without an owner that asks for an address.
func (h *sim) createStatic(name string, addr netip.Addr) *simPod {
	p := &simPod{name: name, v4: true, interfaces: []string{simFirst}, networks: inNet(false), static: []netip.Addr{addr}}
	h.create(p)
	return p
}

// runOnIfPossible sends the ADDs of a pod once, and leaves it to the judge whether they may succeed.
func (h *sim) runOnIfPossible(node string, p *simPod) {
	if p.node == nil {
		h.bind(p, h.nodeNamed(node))
	}
	h.agents()
	for range p.interfaces {
		h.lookAfter(p)
		h.drain()
	}
}

// deploy creates the Deployment of the default namespace, and returns its pods before they have nodes.
func (h *sim) deploy(replicas int32) []*simPod {
	d := h.subnets.deployments[0]
	d.exists, d.replicas = true, replicas
	h.round()
	pods, _ := h.podsOfDeployment(d)
	return pods
}

// runOn starts pods on a node, and lets agents and controller do what follows.
func (h *sim) runOn(node string, pods ...*simPod) {
	for _, p := range pods {
		h.bind(p, h.nodeNamed(node))
	}
	h.agents()
	h.serve()
	h.round()
	for _, p := range pods {
		h.expect(p.sandbox.whole(p), "%s starts", p.name)
	}
}

// startUnnoticed starts a pod on a node, and returns before the background write of its endpoint, and before any other
// node has heard of it.
func (h *sim) startUnnoticed(p *simPod, node string) *simPod {
	h.bind(p, h.nodeNamed(node))
	h.allOf(p.node)
	for range p.interfaces {
		h.lookAfter(p)
		h.drain()
	}
	h.expect(p.sandbox.whole(p), "%s starts", p.name)
	return p
}

// deletePod ends a pod, and returns its successor before that has a node.
func (h *sim) deletePod(p *simPod) *simPod {
	h.leave(p)
	h.kill(p)
	h.sendDels()
	h.gone(p)
	h.control()
	return h.pods[p.name]
}

// loseAddressesUnrecorded ends the sandbox of a pod, whose node yields the addresses before it writes the endpoint.
func (h *sim) loseAddressesUnrecorded(p *simPod) {
	h.kill(p)
	h.sendDels()
	for range 3 {
		h.pause(time.Minute)
		h.beatAll()
		h.goOn()
		h.drain()
	}
}

// renumberAll asks for the replacement of all addresses of a pod.
func (h *sim) renumberAll(p *simPod, into string) {
	e, _ := h.storedEndpoint(p.namespace, p.name)
	for _, a := range e.Addresses {
		h.requestRenumbering(&e, a, into)
	}
	h.round()
}

// hasEvent reports whether a controller has recorded an event about the object of this name.
func (h *sim) hasEvent(name, reason, text string) bool {
	return slices.ContainsFunc(memapi.All[*corev1.Event](h.api, "events"), func(e *corev1.Event) bool {
		return e.InvolvedObject.Name == name && e.Reason == reason && strings.Contains(e.Message, text)
	})
}

func (h *sim) expect(holds bool, format string, args ...any) {
	if !holds {
		h.fail("it is not true that "+format, args...)
	}
}
