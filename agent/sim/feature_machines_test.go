package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	machines "github.com/holdfast-ipam/holdfast/internal/feature/machines/onnode"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
)

// KubeVirt starts, stops, migrates and deletes virtual machines. It leaves the pods of past migrations.

// simMachine is a VirtualMachine.
type simMachine struct {
	name     string
	template simTemplate
	// claim is the name of the IPAMClaim of net1, empty for none.
	claim string
	// generated is set if the ipam-extensions make the claim, and moved once net1 has changed its network.
	generated, moved bool
	// torn is set from a migration to other networks on, until the machine starts again: the order in which its two
	// pods end decides which addresses it keeps.
	torn bool
}

const (
	simMachines  = "virtualmachines"
	simInstances = "virtualmachineinstances"
)

func (h *sim) foundMachines() {
	if !h.plays.machines {
		return
	}
	h.foundAttachments()
	for i := range 3 {
		m := &simMachine{name: fmt.Sprint("vm", i), template: simTemplate{"net1": simNet()}}
		switch {
		case h.plays.claims:
			m.claim, m.generated = m.name+".lan", i > 0
		case h.plays.networks:
			m.template = h.machineTemplate(nil)
		}
		h.machines = append(h.machines, m)
		h.createMachine(m)
	}
}

// machineTemplate returns the networks of a machine after a change. A machine is in no pool that is only for some nodes.
func (h *sim) machineTemplate(was simTemplate) simTemplate {
	t := h.changed(was, false)
	maps.DeleteFunc(t, func(_ string, n simNetwork) bool { return n == simRail() || n == simRacks() })
	if h.plays.group && len(t.further()) == 0 {
		t["net1"] = simNet()
	}
	return t
}

func (h *sim) machine(name string) *simMachine {
	if i := slices.IndexFunc(h.machines, func(m *simMachine) bool { return m.name == name }); i >= 0 {
		return h.machines[i]
	}
	return nil
}

// withMachine returns an action on a random machine.
func (h *sim) withMachine(do func(*simMachine)) func() {
	return func() { do(h.machines[h.random.IntN(len(h.machines))]) }
}

// has reports whether the API server has a machine's object of a kind.
func (h *sim) has(resource string, m *simMachine) bool {
	return memapi.Get[memapi.Object](h.api, resource, simNamespace+"/"+m.name) != nil
}

func (h *sim) createMachine(m *simMachine) {
	if h.has(simMachines, m) || len(h.podsOf(m)) > 0 {
		return
	}
	h.logf("machine %s is created", m.name)
	h.putMachine(m)
	h.createClaim(m)
}

// putMachine writes a VirtualMachine. Its spec has only the network of net1, under the name lan.
func (h *sim) putMachine(m *simMachine) {
	networks := []any{}
	if n, ok := m.template["net1"]; ok {
		networks = append(networks, map[string]any{"name": "lan", "multus": map[string]any{"networkName": n.name}})
	}
	machine := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"template": map[string]any{"spec": map[string]any{"networks": networks}}}}}
	machine.SetNamespace(simNamespace)
	machine.SetName(m.name)
	if was := memapi.Get[memapi.Object](h.api, simMachines, memapi.KeyOf(machine)); was != nil {
		machine.SetUID(was.GetUID())
	}
	h.api.Put(simMachines, machine)
}

// podsOf returns the pods of a machine, and livePods those that have not finished.
func (h *sim) podsOf(m *simMachine) (pods []*simPod) {
	for _, name := range h.names() {
		if h.pods[name].machine == m {
			pods = append(pods, h.pods[name])
		}
	}
	return pods
}

func (h *sim) livePods(m *simMachine) []*simPod {
	return slices.DeleteFunc(h.podsOf(m), func(p *simPod) bool { return p.finished })
}

func (h *sim) startMachine(m *simMachine) {
	h.createMachine(m)
	if !h.has(simMachines, m) || len(h.livePods(m)) > 0 {
		return
	}
	h.count("machine started")
	h.api.Put(simInstances, &metav1.PartialObjectMetadata{Namespace: simNamespace, Name: m.name})
	if m.torn {
		m.torn, h.rehomed[m.name] = false, true
	}
	h.launch(m, false)
}

// launch creates a pod of a machine.
func (h *sim) launch(m *simMachine, target bool) {
	h.created++
	h.generateClaim(m)
	p := &simPod{name: fmt.Sprintf("launcher-%s-%d", m.name, h.created), machine: m, target: target, v4: true, v6: m.name != "vm0"}
	p.attach(m.template)
	h.create(p)
}

// asLauncher gives a pod the labels and the owner of a machine's pod.
func asLauncher(pod *corev1.Pod, machine string, target bool) {
	pod.Labels = map[string]string{"kubevirt.io": "virt-launcher"}
	pod.OwnerReferences = []metav1.OwnerReference{{
		APIVersion: "kubevirt.io/v1", Kind: identity.KindMachine, Name: machine, UID: types.UID("instance"), Controller: new(true),
	}}
	if target {
		pod.Annotations["kubevirt.io/migrationJobName"] = "migration"
	}
}

func (h *sim) stopMachine(m *simMachine) {
	h.logf("machine %s is stopped", m.name)
	h.api.Remove(simInstances, simNamespace+"/"+m.name)
	for _, p := range h.podsOf(m) {
		if !p.leaving {
			h.leave(p)
		}
	}
}

func (h *sim) deleteMachine(m *simMachine) {
	h.forgetRequests(m.name)
	h.logf("machine %s is deleted", m.name)
	h.stopMachine(m)
	h.api.Remove(simMachines, simNamespace+"/"+m.name)
	if h.calm || h.random.IntN(2) == 0 {
		h.deleteClaim(m)
	}
	h.forgetHomes()
}

func (h *sim) changeMachine(m *simMachine) {
	switch {
	case m.generated && h.has(simMachines, m):
		m.template, m.moved = oneOf(h, simTemplate{"net1": simNet()}, simTemplate{"net1": simStorage()}, simTemplate{"net2": simStorage()}), true
		h.putMachine(m)
	case !h.plays.networks || m.claim != "":
		return
	case h.random.IntN(4) == 0:
		m.template = withHashedNames(m.template)
	default:
		m.template = h.machineTemplate(m.template)
	}
	h.logf("machine %s has the networks %s", m.name, m.template)
	h.migrate(m)
}

// withHashedNames returns a template in which net1 and net2 have the names that later versions of KubeVirt give them.
func withHashedNames(t simTemplate) simTemplate {
	next := maps.Clone(t)
	for ifname, network := range map[string]string{"net1": "lan", "net2": "backup"} {
		if n, ok := t[ifname]; ok {
			delete(next, ifname)
			next[selection.KubeVirtInterfaceName(network)] = n
		}
	}
	return next
}

func (h *sim) migrate(m *simMachine) {
	live := h.livePods(m)
	if len(live) != 1 || !live[0].sandbox.whole(live[0]) || live[0].leaving || len(h.podsOf(m)) > 2 {
		return
	}
	h.logf("machine %s migrates", m.name)
	if !maps.Equal(live[0].networks, m.template) {
		h.count("migration to other networks")
		m.torn = true
		h.waiveHomes(networkLeft, ofIdentity(m.name))
	}
	h.launch(m, true)
}

// endMigration ends one of the two pods of a machine. If the migration has failed, that is the later one.
func (h *sim) endMigration(m *simMachine) {
	live := h.livePods(m)
	if len(live) < 2 {
		return
	}
	slices.SortFunc(live, func(x, y *simPod) int { return x.number - y.number })
	if !live[1].sandbox.whole(live[1]) && !h.calm && h.random.IntN(4) > 0 {
		return // most migrations get as far as two pods with addresses
	}
	ends, outcome := live[1], "migration failed"
	if live[1].sandbox.whole(live[1]) && h.random.IntN(2) == 0 {
		ends, outcome = live[0], "migration succeeded"
	}
	h.count(outcome)
	switch {
	case h.mayComplete(ends):
		h.finishPod(ends)
	case !ends.leaving:
		h.leave(ends)
	}
}

func (h *sim) takeBack(n *simNode) {
	if feature := n.machines(); feature != nil {
		h.alone(n, "take back", func(ctx context.Context, _ *simAgent) error {
			return feature.ReclaimAfterFailedMigration(ctx)
		}, nil)
	}
}

// The pin of an exported address does not know all its bearers, so only the machine's endpoint can give it up.
func TestScenarioOfMachineWithoutItsExportedAddress(t *testing.T) {
	then := func(next func(h *sim, m *simMachine)) simScenario {
		return simScenario{plays: simFeatures{machines: true}, script: func(h *sim) {
			m, addr := h.machine("vm0"), h.addressIn(simNet())
			h.export(simNamespace, m.name, identity.KindMachine, "net1", simNet(), addr)
			h.round()
			h.startMachine(m)
			h.runOn("a", h.livePods(m)...)
			h.expect(h.livePods(m)[0].uses(addr), "the machine gets its exported address")
			h.crashController(h.controllers[0])
			m.template = simTemplate{}
			h.restartMachineOn("c", m)
			next(h, m)
			h.pause(time.Minute)
			h.expect(len(h.pinsOf(simNamespace, m.name)) == 0, "the address is released")
		}}
	}
	restartOn := func(node string) simScenario {
		return then(func(h *sim, m *simMachine) {
			h.restartMachineOn(node, m)
			h.startController(h.controllers[0])
		})
	}
	playScenarios(t, map[string]simScenario{
		"ItRestartsBeforeTheCollectorLooks": restartOn("b"),
		"ItReturnsToTheLessee":              restartOn("a"),
		"TheCollectorLooksDuringAMigration": then(func(h *sim, m *simMachine) {
			source := h.livePods(m)[0]
			h.migrate(m)
			h.runOn("b", h.livePods(m)[1])
			h.startController(h.controllers[0])
			h.pause(time.Minute)
			h.deletePod(source)
		}),
	})
}

// The endpoint of a stopped machine is deleted while no controller runs, and its node loses the journal.
func TestScenarioOfMachineThatOnlyAPinKnows(t *testing.T) {
	startsWith := func(networks simTemplate) simScenario {
		return simScenario{plays: simFeatures{machines: true}, script: func(h *sim) {
			m, addr := h.machine("vm0"), h.addressIn(simStorage())
			m.template = simTemplate{"net1": simStorage()}
			h.export(simNamespace, m.name, identity.KindMachine, "net1", simStorage(), addr)
			h.round()
			h.startMachine(m)
			p := h.livePods(m)[0]
			h.runOn("a", p)
			h.crashController(h.controllers[0])
			h.deletePod(p)
			h.api.Remove("spiderendpoints", p.endpoint())
			h.loseJournal(p.node)
			h.agents()
			h.startController(h.controllers[0])
			m.template = networks
			h.startMachine(m)
			p = h.livePods(m)[0]
			h.runOn("c", p)
			h.settle()
			h.expect(len(h.pinsOf(simNamespace, m.name)) == len(networks) && p.uses(addr) == (len(networks) > 0), "the address stays as long as its network")
		}}
	}
	playScenarios(t, map[string]simScenario{
		"ItKeepsItsAddress":             startsWith(simTemplate{"net1": simStorage()}),
		"ItGivesItUpWithoutThatNetwork": startsWith(simTemplate{}),
	})
}

// The collector looks at the endpoint of a running machine while one of its two blocks is deleted.
func TestScenarioOfMachineWithADeletedBlock(t *testing.T) {
	and := func(also func(h *sim, p *simPod)) simScenario {
		return simScenario{plays: simFeatures{machines: true}, script: func(h *sim) {
			m := h.machine("vm1")
			h.startMachine(m)
			p := h.livePods(m)[0]
			h.runOn("a", p)
			had := p.addresses()
			h.expect(len(had) == 2, "the machine has two addresses")
			h.kill(p) // The judge would object to a sandbox whose address has no block.
			h.api.Remove("ipblocks", lease.Name(lease.BlockOf(had[1])))
			also(h, p)
			h.pause(simControllerDelay)
			e, _ := h.storedEndpoint(simNamespace, m.name)
			h.expect(e.Has(had[0]) && e.Has(had[1]), "the endpoint has both addresses")
			h.round()
			h.serve()
			h.expect(slices.Equal(p.addresses(), had), "the pod has both addresses")
		}}
	}
	playScenarios(t, map[string]simScenario{
		"EndpointKeepsTheAddress": and(func(h *sim, _ *simPod) {
			h.crashController(h.controllers[0])
			h.startController(h.controllers[0]) // It checks all endpoints.
		}),
		"DeletedEndpointComesBackWithIt": and(func(h *sim, p *simPod) { h.api.Remove("spiderendpoints", p.endpoint()) }),
	})
}

func (h *sim) restartMachineOn(node string, m *simMachine) {
	h.deletePod(h.livePods(m)[0])
	h.startMachine(m)
	h.runOn(node, h.livePods(m)...)
}

// machines returns that feature of the node's agent, or nil if no agent has started.
func (n *simNode) machines() *machines.Feature {
	if n.agent == nil || !n.agent.started {
		return nil
	}
	for _, f := range n.agent.Features {
		if found, ok := f.(*machines.Feature); ok {
			return found
		}
	}
	return nil
}
