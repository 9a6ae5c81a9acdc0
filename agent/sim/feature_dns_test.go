package sim

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Each namespace has a Service that selects all its pods, and Services that publish their addresses by interface and by
// pool. No endpoint and no slice may list an address that its pod has lost, or never had.

func simNamespaces() []string { return []string{simNamespace, simShop, simTenant} }

func (h *sim) foundServices() {
	if h.plays.names {
		for _, namespace := range simNamespaces() {
			h.createServices(namespace)
		}
	}
}

func (h *sim) createServices(namespace string) {
	const common = "clusterIP: None, ipFamilies: [IPv4, IPv6], ipFamilyPolicy: RequireDualStack, ports: [{name: http, port: 80, targetPort: 80, protocol: TCP}]"
	h.applyManifest("services", "{metadata: {namespace: %s, name: all}, spec: {selector: {any: pod}, %s}}", namespace, common)
	for _, by := range [][2]string{{"interface", simFirst}, {"interface", "net1"}, {"pool", "four"}} {
		h.applyManifest("services", "{metadata: {namespace: %s, name: %s, annotations: {holdfast.dev/endpoints-of: all, holdfast.dev/%s: %[2]s}}, spec: {%[4]s}}",
			namespace, by[1], by[0], common)
	}
}

func (h *sim) hasService(namespace, name string) bool {
	return memapi.Get[*corev1.Service](h.api, "services", namespace+"/"+name) != nil
}

// controlSlices is Kubernetes' controller of EndpointSlices.
func (h *sim) controlSlices() {
	if !h.plays.names {
		return
	}
	for _, namespace := range simNamespaces() {
		slice := &discoveryv1.EndpointSlice{
			Namespace: namespace, Name: "all-1", UID: types.UID("slice-" + namespace), Labels: map[string]string{
				discoveryv1.LabelServiceName: "all", discoveryv1.LabelManagedBy: "endpointslice-controller.k8s.io",
			},
			AddressType: discoveryv1.AddressTypeIPv4, Ports: []discoveryv1.EndpointPort{{Name: new("http"), Port: new(int32(80)), Protocol: new(corev1.ProtocolTCP)}},
		}
		for _, pod := range memapi.All[*corev1.Pod](h.api, "pods") {
			if leaves := pod.DeletionTimestamp != nil; pod.Namespace == namespace && pod.Status.Phase == corev1.PodRunning {
				slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
					Addresses: []string{pod.Status.PodIP}, NodeName: &pod.Spec.NodeName, TargetRef: kube.PodReference(namespace, pod.Name, pod.UID),
					Conditions: discoveryv1.EndpointConditions{Ready: new(!leaves), Serving: new(true), Terminating: &leaves},
				})
			}
		}
		if was := memapi.Get[*discoveryv1.EndpointSlice](h.api, "endpointslices", memapi.KeyOf(slice)); was == nil || !reflect.DeepEqual(was.Endpoints, slice.Endpoints) {
			h.api.Put("endpointslices", slice)
		}
	}
}

// loseSomeNetwork gives a stateless pod a new sandbox without one of its further interfaces.
func (h *sim) loseSomeNetwork() {
	if p := h.some(func(p *simPod) bool {
		return !p.sticky() && !p.restored && p.sandbox.whole(p) && p.adding == nil && len(p.networks.further()) > 0
	}); p != nil {
		h.loseNetwork(p, oneOf(h, p.networks.further()...))
	}
}

func (h *sim) loseNetwork(p *simPod, ifname string) {
	h.logf("pod %s loses %s", p.name, ifname)
	h.count("network lost with a sandbox")
	h.kill(p)
	fewer := maps.Clone(p.networks)
	delete(fewer, ifname)
	p.attach(fewer)
	h.update(p, func(pod *corev1.Pod) {
		delete(pod.Annotations, nadv1.NetworkAttachmentAnnot)
		maps.Copy(pod.Annotations, fewer.annotations(""))
	})
}

// simName is an address that one of Holdfast's slices lists for a pod.
type simName struct {
	namespace, service, uid string
	addr                    netip.Addr
}

func (h *sim) published() (all []simName) {
	for _, slice := range memapi.All[*discoveryv1.EndpointSlice](h.api, "endpointslices") {
		for _, e := range slice.Endpoints {
			if service := slice.Labels[discoveryv1.LabelServiceName]; service != "all" {
				all = append(all, simName{slice.Namespace, service, string(e.TargetRef.UID), netip.MustParseAddr(e.Addresses[0])})
			}
		}
	}
	return all
}

// checkSlicesCatchUp is called before time passes in which only the controllers move, and its result afterwards. That
// fails if a slice has all the while listed an address that the block does not confirm, although the leader was at work.
func (h *sim) checkSlicesCatchUp(d time.Duration) (afterwards func()) {
	// After a hindrance, informers and queues back off for up to a minute.
	if h.noteLeader(); !h.plays.names || d < simControllerDelay || h.leader == nil || time.Since(h.ledSince) < time.Minute {
		return func() {}
	}
	leader, before := h.leader, h.unconfirmedNames()
	return func() {
		h.noteLeader()
		for _, name := range h.unconfirmedNames() {
			if h.leader == leader && slices.Contains(before, name) {
				h.failOrCount("Service %s/%s still publishes %s, which its block does not confirm", name.namespace, name.service, name.addr)
			}
		}
	}
}

// unconfirmedNames returns the published addresses that are neither leased to the pod's node, nor pinned in its namespace.
func (h *sim) unconfirmedNames() []simName {
	blocks := h.blocksByPrefix()
	return slices.DeleteFunc(h.published(), func(name simName) bool {
		b, p := blocks[lease.BlockOf(name.addr)], h.every[name.uid]
		lessee, leased := b.LesseeOf(name.addr)
		pin, _ := b.PinAt(name.addr)
		return p == nil || leased && lessee.Name == p.nodeName() || pin.Identity.Namespace == name.namespace
	})
}

// isAssigned reports whether a pod uses an address, or its agent keeps that address for the pod's next sandbox.
func (h *sim) isAssigned(addr netip.Addr, uid string) bool {
	p := h.every[uid]
	return p != nil && p.uses(addr) || slices.ContainsFunc(h.nodes, func(n *simNode) bool {
		return slices.ContainsFunc(n.disk.Entries(), func(e lessee.Entry) bool {
			return e.Addr == addr && e.Owner.PodUID == uid && e.State == lessee.Assigned
		})
	})
}

// hasWaitingPod reports whether the pod of an endpoint exists and has yet to start. That pod may be a decoy.
func (h *sim) hasWaitingPod(e *lease.Endpoint) bool {
	if p := h.pods[e.Pod]; p != nil {
		return !p.sandbox.whole(p) && !p.finished
	}
	return slices.ContainsFunc(h.decoys(), func(d *corev1.Pod) bool { return string(d.UID) == e.PodUID && d.Status.PodIP == "" })
}

// agreeOnNames fails if an endpoint or a slice lists an address that its pod does not have, whoever the pod is, or if a
// slice lacks the address of a running pod.
func (h *sim) agreeOnNames() {
	isKept := map[netip.Addr]string{}
	for _, e := range h.storedEndpoints() {
		for _, a := range e.Addresses {
			switch pin, p := h.pinAt(a.Addr), h.pods[e.Pod]; {
			case cluster.AwaitsFirstPod(&e):
			case e.Sticky && pin.Identity.Same(identity.OfEndpoint(&e, "")):
				isKept[a.Addr] = e.Namespace + "/" + e.Pod
			case h.isAssigned(a.Addr, e.PodUID), h.mayStayListed(a.Addr, e.PodUID):
			case h.allows(addressContested, pin.Holder().Kind == lease.HolderSeveralPods):
			case h.allows(listedUntilPodStarts, e.Sticky && h.hasWaitingPod(&e)):
			case !h.allows(listedOutsidePools, p != nil && !h.isInPool(a.Addr)):
				h.failOrCount("the endpoint of %s lists %s, which it has lost", e.Pod, a.Addr)
			}
		}
	}
	names := h.published()
	for _, name := range names {
		h.count("address published")
		p := h.every[name.uid]
		mayPlayAnyMachine := name.namespace == simTenant && strings.HasPrefix(isKept[name.addr], simTenant+"/")
		if isOwn := p != nil && isKept[name.addr] == p.endpoint(); !isOwn && !mayPlayAnyMachine && !h.isAssigned(name.addr, name.uid) && !h.mayStayListed(name.addr, name.uid) {
			h.failOrCount("Service %s/%s publishes %s, which the pod %s does not have", name.namespace, name.service, name.addr, name.uid)
		}
	}
	for _, p := range h.running() {
		if p.hostile() || !h.isSettled(p) {
			continue
		}
		for _, ifname := range []string{simFirst, "net1"} {
			if !h.hasService(p.namespace, "all") || !h.hasService(p.namespace, ifname) {
				continue
			}
			for _, addr := range p.sandbox.addrs[ifname] {
				if !slices.Contains(names, simName{p.namespace, ifname, p.uid, addr}) && !h.allows(unpublishedUntilPinned, p.adopted && h.pinAt(addr).Identity.Pod != p.name) && !h.mayLose(p) {
					h.failOrCount("Service %s does not publish %s of %s", ifname, addr, p.name)
				}
			}
		}
	}
}

// isSettled reports whether a pod runs, and is the one that its endpoint shows.
func (h *sim) isSettled(p *simPod) bool {
	e, _ := h.storedEndpoint(p.namespace, p.identity())
	return p.sandbox.whole(p) && !p.leaving && e.PodUID == p.uid && p.sandbox.nodeUID == p.node.uid(h) && h.objectOf(p).Status.Phase == corev1.PodRunning
}

// mayStayListed reports whether no journal can say any more that a pod has lost an address, and no other pod can get it.
// Either an earlier Node of the pod's machine leases it, or a survey has pinned it to a pod that has no address of Holdfast left.
func (h *sim) mayStayListed(addr netip.Addr, uid string) bool {
	b, p, pinned := h.blocksByPrefix()[lease.BlockOf(addr)], h.every[uid], h.pinAt(addr).Holder()
	if p == nil || h.pods[p.name] != p || p.node == nil {
		return false
	}
	lessee, _ := b.LesseeOf(addr)
	return h.allows(listedOfEarlierNode, lessee.Name == p.node.name && lessee.UID != p.node.uid(h)) ||
		h.allows(listedAfterSurvey, len(p.interfaces) == 0 && pinned.Kind == lease.HolderPod && pinned.Key() == p.key())
}
