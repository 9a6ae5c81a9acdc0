package sim

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
)

// simStranger is a pod that has its address from another IPAM. The pod of a
// StatefulSet has an endpoint besides, as Spiderpool leaves it.
type simStranger struct {
	// namespace comes before or after the tenant's in the alphabet.
	namespace, name string
	addr            netip.Addr
}

// foundPast makes the pods that some clusters have before Holdfast is installed.
func (h *sim) foundPast() {
	if h.random.IntN(3) > 0 {
		return
	}
	for i := range 1 + h.random.IntN(3) {
		h.addStranger(oneOf(h, simNamespace, "victim"), simStatic(1+i*h.random.IntN(3)), h.random.IntN(3) == 0)
	}
	for i := h.random.IntN(6); h.plays.subnets && i > 0; i-- {
		h.addStranger("victim", h.addressIn(simApps()), h.random.IntN(4) > 0)
	}
}

// addStranger makes a pod with an address of another IPAM, unless another one has that address.
func (h *sim) addStranger(namespace string, addr netip.Addr, onFurtherInterface bool) {
	if h.isFromBefore(addr) {
		return
	}
	s := &simStranger{namespace: namespace, name: fmt.Sprint("old-", len(h.strangers)), addr: addr}
	pod := &corev1.Pod{
		Namespace: s.namespace, Name: s.name, CreationTimestamp: metav1.NewTime(time.Now()),
		Spec: corev1.PodSpec{NodeName: string(rune('a' + h.random.IntN(simNodes))), Containers: []corev1.Container{{Name: "c"}}},
		Status: corev1.PodStatus{
			Phase: corev1.PodRunning, PodIP: s.addr.String(), PodIPs: []corev1.PodIP{{IP: s.addr.String()}},
		},
	}
	if onFurtherInterface { // only Multus tells of a further interface
		pod.Status.PodIP, pod.Status.PodIPs = simElsewhere, []corev1.PodIP{{IP: simElsewhere}}
		pod.Annotations = map[string]string{
			nadv1.NetworkAttachmentAnnot: "net",
			nadv1.NetworkStatusAnnot:     simJSON([]nadv1.NetworkStatus{{Interface: simFirst, IPs: []string{simElsewhere}}, {Interface: "net1", IPs: []string{s.addr.String()}}}),
		}
	}
	h.api.Put("pods", pod)
	h.logf("pod %s has %s from another IPAM", s.name, s.addr)
	h.count("address in use from before")
	if isInSubnet(addr) {
		h.count(simStrangerInSubnet)
	}
	h.strangers = append(h.strangers, s)
}

func (h *sim) foundTakenOver() {
	if len(h.strangers) > 0 && h.random.IntN(2) != 0 {
		h.runWebFromBefore(inNet(h.seed%2 == 1))
	}
}

// runWebFromBefore makes a StatefulSet's pod that runs with addresses of another IPAM, and its endpoint.
// The next pod of the name has to get them too.
func (h *sim) runWebFromBefore(networks simTemplate) {
	p, n := h.member(h.sets[0], 0), h.nodes[0]
	p.set = h.sets[0]
	p.attach(networks)
	h.create(p)
	h.runFromBefore(p, n, netip.MustParseAddr("10.0.0.12"), netip.MustParseAddr("10.0.0.18"))
	endpoint := &v2beta1.SpiderEndpoint{
		Namespace: simNamespace, Name: p.name, Finalizers: []string{v2beta1.Finalizer},
		Status: v2beta1.EndpointStatus{
			Current:             v2beta1.EndpointPod{UID: p.uid, Node: n.name},
			OwnerControllerType: "StatefulSet", OwnerControllerName: p.set.name,
		},
	}
	for _, ifname := range p.interfaces {
		addr := p.sandbox.addrs[ifname][0]
		h.home[simPlace{p.name, ifname, true}] = simHome{addr: addr, network: simNet(), unrecorded: map[bool]string{true: p.uid}[p.set.template != nil]}
		endpoint.Status.Current.IPs = append(endpoint.Status.Current.IPs, v2beta1.EndpointInterface{
			Interface: ifname, IPv4: addr.String() + "/16", IPv4Pool: "four",
		})
	}
	h.api.Put("spiderendpoints", endpoint)
	h.count("StatefulSet pod taken over")
}

// runFromBefore gives a pod a sandbox in which each interface has an address of another IPAM.
func (h *sim) runFromBefore(p *simPod, n *simNode, addrs ...netip.Addr) {
	p.node, p.fromBefore = n, true
	h.wire.keptAtBinding[p.uid] = addrs
	p.sandbox = &simSandbox{container: "old", nodeUID: n.uid(h), begun: time.Now(), addrs: map[string][]netip.Addr{}}
	for i, ifname := range p.interfaces {
		p.sandbox.addrs[ifname] = []netip.Addr{addrs[i]}
		h.history = append(h.history, simEvent{addrs[i], p.sandbox.container, "", true, 0, 0})
	}
	h.update(p, func(pod *corev1.Pod) { pod.Spec.NodeName = n.name })
	h.report(p)
	h.logf("pod %s has %v from another IPAM", p.name, p.sandbox.addrs)
}

// strangerEnds ends a pod of another IPAM.
func (h *sim) strangerEnds() {
	if len(h.strangers) == 0 {
		return
	}
	i := h.random.IntN(len(h.strangers))
	h.logf("pod %s ends", h.strangers[i].name)
	h.api.Remove("pods", h.strangers[i].namespace+"/"+h.strangers[i].name)
	h.strangers = slices.Delete(h.strangers, i, i+1)
}

// checkStrangers fails if a sandbox has the address of a pod of another IPAM, or a tenant-written annotation outranks the pod's status.
func (h *sim) checkStrangers(holders map[netip.Addr]*simPod, blocks map[netip.Prefix]lease.Block) {
	for _, s := range h.strangers {
		b, pod := blocks[lease.BlockOf(s.addr)], memapi.Get[*corev1.Pod](h.api, "pods", s.namespace+"/"+s.name)
		if pin, _ := b.PinAt(s.addr); isDecoy(pin.Identity.Pod) && pod != nil && pod.Status.PodIP == s.addr.String() {
			h.fail("%s, which %s runs with, is pinned to %s", s.addr, s.name, pin.Identity)
		}
		if p := holders[s.addr]; p != nil {
			h.fail("%s is used by %s, which had it before, and by %s", s.addr, s.name, p.name)
		}
	}
}

// isFromBefore reports whether a pod has an address from another IPAM.
func (h *sim) isFromBefore(addr netip.Addr) bool {
	return slices.ContainsFunc(h.strangers, func(s *simStranger) bool { return s.addr == addr }) ||
		slices.ContainsFunc(h.running(), func(p *simPod) bool { return p.fromBefore && p.uses(addr) })
}
