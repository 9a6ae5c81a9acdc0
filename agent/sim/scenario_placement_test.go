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
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/internal/testing/policytest"
)

// A chart brings a network whose pool is for one node, and Helm creates that network after the pods. Administrators
// move the pool, and misspell its node. The controller has to delete the pods that hang, and no others.

func simEdge() simNetwork { return simNetwork{"edge", "ens8", "10.8.0.0/24", "edge", ""} }

const simPodReplaced = "misplaced pod deleted"

func (h *sim) placementActions() []simAction {
	return []simAction{
		{name: "move pool", weight: 6, do: func() { h.moveEdge(oneOf(h, "a", "b", "c", "misspelt")) }},
		{name: "install chart", weight: 15, do: func() {
			if h.statelessPods() < simStateless {
				h.createOnEdge(h.random.IntN(2) == 0)
			}
		}},
	}
}

func (h *sim) moveEdge(node string) {
	h.logf("pool edge is for node %s", node)
	h.putSpec("edge", v2beta1.IPPoolSpec{Subnet: simEdge().subnet, IPs: []string{"10.8.0.1-10.8.0.6"}, NodeName: []string{node}})
}

// createOnEdge creates the pod of a new ReplicaSet, and then its network if the order is Helm's.
func (h *sim) createOnEdge(inHelmsOrder bool) *simPod {
	const definitions, key = "network-attachment-definitions", policytest.Namespace + "/edge"
	applyNetwork := func() {
		h.applyManifest(definitions, `{metadata: {namespace: %s, name: edge}, spec: {config: '%s'}}`, policytest.Namespace,
			`{"name": "edge", "type": "macvlan", "master": "ens8", "ipam": {"type": "spiderpool", "default_ipv4_ippool": ["edge"]}}`)
	}
	if inHelmsOrder {
		h.api.Remove(definitions, key)
		h.flow(time.Millisecond)
		defer applyNetwork()
	} else {
		applyNetwork()
	}
	h.created++
	p := &simPod{name: fmt.Sprint("edge", h.created), v4: true}
	p.attach(simTemplate{simFirst: simEdge()})
	h.create(p)
	h.update(p, func(pod *corev1.Pod) {
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: p.name, UID: types.UID(p.name), Controller: new(true)}}
	})
	return p
}

// judgePodDeletion fails the run if a controller deletes a pod that the chart's policy protects.
func (h *sim) judgePodDeletion(ctx context.Context, w policytest.Write) {
	if err := h.clients.policies.Judge(ctx, w); err != nil {
		h.complain("the controller may not delete pod %s: %v", w.Name, err)
	}
	h.count(simPodReplaced)
}

// followDeletions lets the kubelets hear of the pods that a controller has deleted. A pod without a node goes at once.
func (h *sim) followDeletions() {
	for _, name := range h.names() {
		p := h.pods[name]
		if isNoticed := p.leaving && p.node != nil; isNoticed || h.objectOf(p).DeletionTimestamp == nil {
			continue
		}
		isLimited := func(n simNetwork) bool {
			hasLimitedSix := p.v6 && n.pool6 != "" && h.touched.limitedPools[n.pool6]
			return n == simEdge() || n == simRacks() || n == simRail() || hasLimitedSix
		}
		if !p.hostile() && !p.rehomed && !slices.ContainsFunc(slices.Collect(maps.Values(p.networks)), isLimited) {
			h.failOrCount("the controller has deleted %s, whose addresses work on all nodes", p.name)
		}
		h.leave(p)
	}
}

// checkPlacement fails if a pod that has never started hangs in a cluster at rest, although its successor would start.
func (h *sim) checkPlacement() {
	for _, name := range h.names() {
		p := h.pods[name]
		pod := h.objectOf(p)
		if p.networks[simFirst] != simEdge() || pod.Status.Phase != corev1.PodPending || pod.DeletionTimestamp != nil || len(pod.OwnerReferences) == 0 {
			continue
		}
		if memapi.Get[memapi.Object](h.api, "network-attachment-definitions", policytest.Namespace+"/edge") == nil {
			return // A restore of etcd has lost the network.
		}
		isWrong := p.node != nil && !h.isOpenToNode("edge", p.node)
		hasNone := p.node == nil && !slices.ContainsFunc(h.nodes, func(n *simNode) bool { return h.suits(n, p) })
		if hangs := isWrong || hasNone; hangs && slices.ContainsFunc(h.nodes, func(n *simNode) bool { return h.isOpenToNode("edge", n) }) {
			h.fail("pod %s hangs on node %q, and its pool is for %s", p.name, p.nodeName(), h.pool("edge").Spec.NodeName)
		}
	}
}

func TestScenarioOfPlacement(t *testing.T) {
	playScenarios(t, map[string]simScenario{
		"PodsWithOutdatedAffinityAreReplaced": {plays: simFeatures{racks: true}, script: func(h *sim) {
			running := h.createOnEdge(true)
			h.runOn("a", running)
			early := h.createOnEdge(true)
			h.bind(early, h.nodeNamed("b"))
			h.round()
			h.expect(early.leaving, "the pod on the wrong node is deleted")
			h.moveEdge("misspelt")
			h.round()
			stuck := h.createOnEdge(false)
			h.round()
			h.expect(!stuck.leaving, "a pod stays while its successor would find no node")
			h.moveEdge("c")
			h.round()
			h.expect(stuck.leaving && !running.leaving, "only the waiting pod is deleted after the correction")
			h.runOn("c", h.createOnEdge(false))
		}},
		"PodsStartWithoutTheController": {script: func(h *sim) {
			h.moveEdge("a")
			h.crashController(h.controllers[0])
			right, wrong := h.createOnEdge(true), h.createOnEdge(true)
			h.bind(wrong, h.nodeNamed("b"))
			h.runOn("a", right)
			h.expect(!wrong.leaving, "the pod on another node waits")
			h.startController(h.controllers[0])
			h.pause(time.Minute)
			h.expect(wrong.leaving && !right.leaving, "the returning controller deletes only the waiting pod")
		}},
		"PodThatHasMovedOnlyOneOfItsAddressesIsReplaced": {script: func(h *sim) {
			h.moveEdge("a")
			h.applyManifest("spidermultusconfigs", `{metadata: {namespace: default, name: edge}, spec: {cniType: macvlan, macvlan: {master: [ens8], ippools: {ipv4: [edge]}}}}`)
			p := h.createWeb(simTemplate{simFirst: simNet(), "net1": simEdge()})
			h.runOn("a", p)
			h.crashController(h.controllers[0])
			p = h.deletePod(p)
			h.bind(p, h.nodeNamed("b"))
			h.agents()
			h.serve()
			h.startController(h.controllers[0])
			h.pause(time.Minute)
			h.expect(p.leaving, "the pod that the webhook has missed is deleted")
			p = h.deletePod(p)
			h.expect(!h.suits(h.nodeNamed("b"), p), "its successor avoids the wrong node")
			h.runOn("a", p)
		}},
	})
}
