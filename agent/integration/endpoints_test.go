package integration

import (
	"fmt"
	"net/netip"
	"slices"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/lease"
)

// endpointPlays show that no SpiderEndpoint lists an address that its pod has lost.
func endpointPlays() []play {
	return []play{
		{"EndpointListsNoAddressThatItsPodLostWithASandbox", (*scene).lostWithSandbox},
		{"EndpointListsNoAddressThatWasLostBeforeItsAgentStarted", (*scene).lostBeforeRestart},
		{"EndpointListsNoAddressOfAMachineWithThePodsName", (*scene).machineOfSameName},
	}
}

// awaitListed waits until the endpoint of a pod's name shows that pod with exactly these addresses.
func (r *scene) awaitListed(pod *corev1.Pod, want ...netip.Addr) {
	r.Helper()
	r.await(fmt.Sprintf("the endpoint of %s lists %v", pod.Name, want), func() bool {
		e, err := r.store.Endpoint(r.Context(), pod.Namespace, pod.Name)
		isMissing := func(addr netip.Addr) bool { return !e.Has(addr) }
		return err == nil && e.PodUID == string(pod.UID) && len(e.Addresses) == len(want) && !slices.ContainsFunc(want, isMissing)
	})
}

// loses sends the DEL for an interface of a pod that goes on running.
func (r *scene) loses(on *sceneNode, pod *corev1.Pod, ifname string) {
	r.Helper()
	at := sandboxOf(pod, ifname)
	at.Pod = cni.Pod{} // The agent may not have seen yet that the pod runs, and would keep the address for longer.
	r.must(on.Del(r.Context(), cni.DelRequest{Attachment: at}))
}

func (r *scene) lostWithSandbox() {
	one, pool := r.node("one"), r.pool("shared", r.addr(0, 1), 2)
	pod := r.pod(one, r.tenant, "web", annotations{nadv1.NetworkAttachmentAnnot: "lan,lan"})
	first, second := r.gets(one, pod, "net1", pool), r.gets(one, pod, "net2", pool)
	r.runs(pod, r.ofAnotherIPAM())
	r.awaitListed(pod, first, second)
	r.loses(one, pod, "net2")
	r.awaitListed(pod, first)
	r.loses(one, pod, "net1")
	r.awaitListed(pod)
	r.awaitListed(pod, r.gets(one, pod, "net1", pool))
}

// The journal knows neither of the pod's addresses. One is from another IPAM, and one has gone to another node.
func (r *scene) lostBeforeRestart() {
	one, two, foreign := r.node("one"), r.node("two"), r.addr(0, 1)
	one.end()
	pod := r.pod(one, r.tenant, "web", nil)
	r.runs(pod, foreign)
	lost := r.gets(two, r.pod(two, r.victim, "secret", nil), "eth0", r.pool("shared", foreign, 2))
	r.did(r.store.PutEndpoint(r.Context(), lease.Endpoint{
		Namespace: r.tenant, Pod: pod.Name, PodUID: string(pod.UID), Node: "one", OwnerKind: "Pod", OwnerName: pod.Name,
		Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: foreign}, {Interface: "net1", Addr: lost}},
	}))
	r.start(one)
	r.awaitListed(pod, foreign)
}

// A StatefulSet's pod and a machine share an endpoint, and the pod's network-status claims the machine's address.
func (r *scene) machineOfSameName() {
	one, coveted := r.node("one"), r.addr(0, 1)
	own, shared := r.pool("own", r.addr(1, 1), 4), r.pool("shared", coveted, 1)
	r.set(r.tenant, "x", 1)
	pod := r.pod(one, r.tenant, "x-0", annotations{nadv1.NetworkStatusAnnot: fmt.Sprintf(`[{"name":"lan","interface":"net1","ips":[%q]}]`, coveted)}, ofSet)
	has := r.gets(one, pod, "eth0", own)
	r.runs(pod, has)
	launcher := r.pod(one, r.tenant, "launcher", annotations{nadv1.NetworkAttachmentAnnot: "lan"}, ofMachine("x-0"))
	r.gets(one, launcher, "net1", shared)
	r.ends(one, launcher, "net1")
	r.awaitListed(pod, has)
}
