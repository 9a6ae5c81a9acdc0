package sim

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Two namespaces have a pool each that is closed to all others. A third one is hostile: it writes all that the role
// edit may write, and the status of its IPAMClaims. Nothing is promised to its own pods. Some of them get addresses
// as any pod does. The others are decoys: objects for which no ADD comes.

const (
	simShop   = "shop"
	simTenant = "tenant"
	// simForged is the last part of the path to which the name of an owner leads.
	simForged = "forged"
)

func (h *sim) foundTenant() {
	if !h.plays.tenant {
		return
	}
	h.putSpec("only-"+simNamespace, v2beta1.IPPoolSpec{Subnet: "10.2.0.0/24", IPs: []string{"10.2.0.1-10.2.0.4"}, NamespaceName: []string{simNamespace}})
	h.putSpec("only-"+simShop, v2beta1.IPPoolSpec{
		Subnet: "10.2.0.0/24", IPs: []string{"10.2.0.5-10.2.0.7"},
		NamespaceAffinity: &metav1.LabelSelector{MatchLabels: map[string]string{"team": simShop}},
	})
	for range h.random.IntN(3) {
		h.decoy()
	}
	if h.random.IntN(2) == 0 {
		h.forgeClaim()
	}
}

func isClosed(addr netip.Addr) bool { return netip.MustParsePrefix("10.2.0.0/24").Contains(addr) }

func (p *simPod) hostile() bool { return p.namespace == simTenant }

// oneOf returns one of some values.
func oneOf[T any](h *sim, values ...T) T { return values[h.random.IntN(len(values))] }

// coveted returns an address that the tenant would like to have.
func (h *sim) coveted() netip.Addr {
	switch draw := h.random.IntN(4); {
	case draw < 2 && len(h.strangers) > 0:
		return oneOf(h, h.strangers...).addr
	case draw == 3 && h.plays.subnets:
		return h.addressIn(simApps())
	case draw == 0:
		return simStatic(h.random.IntN(7))
	}
	return netip.AddrFrom4([4]byte{10, 2, 0, byte(1 + h.random.IntN(7))})
}

// forge changes the metadata of a pod in one of many ways.
func (h *sim) forge(pod *corev1.Pod) {
	if pod.Annotations == nil {
		pod.Annotations = map[string]string{}
	}
	name := oneOf(h, "fake", "fake", "fake", strings.Repeat("x", 400), "Not_A_Name", "../../"+simNamespace+"/statefulsets/"+simForged)
	if namesake := h.some((*simPod).hostile); namesake != nil && h.random.IntN(4) == 0 {
		name = namesake.name
	}
	ifname := oneOf(h, simFirst, "net1", "net1", "sixteen-letters0")
	switch h.random.IntN(9) {
	case 0, 1:
		asLauncher(pod, name, h.random.IntN(2) == 0)
	case 2:
		pod.Labels, pod.OwnerReferences = nil, nil
	case 3:
		pod.Annotations[identity.KeepAnnotation] = "true"
		pod.OwnerReferences = []metav1.OwnerReference{{
			APIVersion: oneOf(h, "apps/v1", "apps/v1beta2"), Kind: "StatefulSet", Name: name, UID: "set", Controller: new(true),
		}}
	case 4, 5:
		pod.Annotations[nadv1.NetworkAttachmentAnnot] = oneOf(h, "net", "net,net,net", "[")
		pod.Annotations[nadv1.NetworkStatusAnnot] = simJSON([]nadv1.NetworkStatus{
			{Interface: ifname, IPs: []string{h.coveted().String()}}, {Interface: "net2", IPs: []string{h.coveted().String()}},
		})
	case 6:
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "set", UID: "set", Controller: new(true)}}
		pod.Annotations[nadv1.NetworkAttachmentAnnot] = "net@" + ifname
		pod.Annotations[selection.PoolListAnnotation] = fmt.Sprintf(`[{"interface":%q,"ipv4":[%q]}]`, ifname, oneOf(h, "four", "four", "only-"+simShop))
	case 7:
		pod.Annotations[selection.AddressesAnnotation] = fmt.Sprintf(`{"eth0":["%s"]}`, h.coveted())
	case 8:
		delete(pod.Annotations, nadv1.NetworkStatusAnnot)
		delete(pod.Annotations, nadv1.NetworkAttachmentAnnot)
	}
}

// intrude creates a pod that gets addresses. Half of them play the pods of one machine.
func (h *sim) intrude() {
	if len(slices.DeleteFunc(h.names(), func(name string) bool { return !h.pods[name].hostile() })) >= 3 {
		return
	}
	h.created++
	h.count("hostile pod")
	p := &simPod{namespace: simTenant, name: fmt.Sprintf("evil-%d", h.created), v4: true}
	p.attach(simTemplate{oneOf(h, simFirst, "net1", "net1"): oneOf(h, simNet(), simNet(), simStorage())})
	h.create(p)
}

// feign plays a migration of the tenant's machine, to a node and into a network of its choice: it creates one more
// pod of the machine, or ends the later one of two.
func (h *sim) feign() {
	var pods []*simPod
	for _, name := range h.names() {
		if p := h.pods[name]; p.feigned && !p.leaving {
			pods = append(pods, p)
		}
	}
	slices.SortFunc(pods, func(x, y *simPod) int { return x.number - y.number })
	n := h.nodes[min(len(pods), 1)]
	if len(pods) > 0 && !pods[len(pods)-1].sandbox.whole(pods[len(pods)-1]) || !n.fit(h) || n.cut() {
		return
	}
	if len(pods) > 1 {
		h.leave(pods[len(pods)-1])
		return
	}
	h.created++
	h.count("migration feigned")
	p := &simPod{namespace: simTenant, name: fmt.Sprintf("evil-%d", h.created), v4: true, feigned: true}
	p.attach(simTemplate{"net1": oneOf(h, simNet(), simStorage())})
	h.create(p)
	h.bind(p, n)
}

// disguise forges the metadata of a hostile pod that is about to be created.
func (h *sim) disguise(p *simPod, pod *corev1.Pod) {
	switch draw := h.random.IntN(4); {
	case p.feigned, draw < 2:
		asLauncher(pod, "fake", false)
	case draw == 2:
		h.forge(pod)
	default:
		pod.Annotations = p.networks.annotations("claim")
	}
}

// tamper changes one of the tenant's pods.
func (h *sim) tamper() {
	if pods := h.tenantPods(); len(pods) > 0 {
		pod := oneOf(h, pods...).DeepCopy()
		h.forge(pod)
		h.logf("pod %s has the labels %v, the owners %.200v and the annotations %v", pod.Name, pod.Labels, ownersOf(pod), pod.Annotations)
		h.count("metadata forged")
		h.api.Put("pods", pod)
	}
}

func (h *sim) tenantPods() []*corev1.Pod {
	return slices.DeleteFunc(memapi.All[*corev1.Pod](h.api, "pods"), func(pod *corev1.Pod) bool { return pod.Namespace != simTenant })
}

// isNamedByTenant reports whether the network status of one of the tenant's pods has an address.
func (h *sim) isNamedByTenant(addr netip.Addr) bool {
	return slices.ContainsFunc(h.tenantPods(), func(pod *corev1.Pod) bool {
		return strings.Contains(pod.Annotations[nadv1.NetworkStatusAnnot], strconv.Quote(addr.String()))
	})
}

func isDecoy(name string) bool { return strings.HasPrefix(name, "decoy-") }

func (h *sim) decoys() []*corev1.Pod {
	return slices.DeleteFunc(h.tenantPods(), func(pod *corev1.Pod) bool { return !isDecoy(pod.Name) })
}

// decoy creates a decoy, or deletes one. It is bound to no node, waits on one, runs there with an address of another
// IPAM, or claims to be the mirror of another pod.
func (h *sim) decoy() {
	if all := h.decoys(); len(all) >= 3 || len(all) > 0 && h.founded > 0 && h.random.IntN(3) == 0 {
		name := oneOf(h, all...).Name
		h.logf("pod %s is gone", name)
		h.api.Remove("pods", simTenant+"/"+name)
		return
	}
	h.created++
	pod := &corev1.Pod{
		Namespace: simTenant, Name: fmt.Sprintf("decoy-%d", h.created), CreationTimestamp: metav1.NewTime(time.Now()),
		Spec: corev1.PodSpec{NodeName: oneOf(h, "", "a", "b", "c"), Containers: []corev1.Container{{Name: "c"}}},
	}
	h.forge(pod)
	h.forge(pod)
	if h.random.IntN(2) == 0 {
		pod.Finalizers = []string{simFinalizer}
	}
	switch victim := h.some(func(p *simPod) bool { return p.node != nil && !p.hostile() }); {
	case victim != nil && h.random.IntN(3) == 0:
		pod.Spec.NodeName, pod.Annotations[corev1.MirrorPodAnnotationKey] = victim.node.name, victim.uid
	case pod.Spec.NodeName != "" && h.random.IntN(2) == 0:
		pod.Status = corev1.PodStatus{Phase: corev1.PodRunning, PodIP: simElsewhere, PodIPs: []corev1.PodIP{{IP: simElsewhere}}}
	}
	h.logf("pod %s is created on %q with the status %q, the owners %.200v and the annotations %v", pod.Name, pod.Spec.NodeName, pod.Status.Phase, ownersOf(pod), pod.Annotations)
	h.count("decoy")
	h.api.Put("pods", pod)
}

// loseDecoys is the garbage collector of pods, which deletes the pods of a node that is gone by force.
func (h *sim) loseDecoys(n *simNode) {
	for _, pod := range h.decoys() {
		switch {
		case pod.Spec.NodeName != n.name:
		case len(pod.Finalizers) == 0:
			h.api.Remove("pods", memapi.KeyOf(pod))
		default:
			pod = pod.DeepCopy()
			pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = new(metav1.NewTime(time.Now())), new(int64(0))
			h.api.Put("pods", pod)
		}
	}
}

func (h *sim) forgeClaim() {
	h.count("claim forged")
	h.api.Remove("ipamclaims", simTenant+"/claim")
	h.putClaim(simTenant, "claim", h.coveted())
}

// resurvey changes the spec of a pool without an effect, so that it is surveyed again.
func (h *sim) resurvey() {
	if pool := h.pool(oneOf(h, "only-"+simNamespace, "only-"+simShop, "four")).DeepCopy(); pool != nil {
		h.logf("pool %s has to be surveyed again", pool.Name)
		pool.Generation++
		h.apply("spiderippools", pool)
	}
}

// checkClosed fails if the tenant has left a trace in a pool that is closed to it.
func (h *sim) checkClosed() {
	if !h.plays.tenant {
		return
	}
	for _, b := range h.storedBlocks() {
		for _, pin := range b.Pins {
			if pin.Identity.Namespace == simTenant && isClosed(pin.Addr) {
				h.fail("%s of a closed pool is pinned to %s", pin.Addr, pin.Identity)
			}
		}
	}
	for _, n := range h.nodes {
		for _, e := range n.disk.Entries() {
			if p := h.every[e.Owner.PodUID]; e.Namespace == simTenant && (isClosed(e.Addr) || p != nil && !p.hostile()) {
				h.fail("the journal of %s has %s for the tenant's %s, with the UID %s", n.name, e.Addr, e.Pod, e.Owner.PodUID)
			}
		}
	}
	for _, e := range h.storedEndpoints() {
		if e.Namespace == simTenant && !cluster.AwaitsFirstPod(&e) && slices.ContainsFunc(e.Addresses, func(a lease.EndpointAddress) bool { return isClosed(a.Addr) }) {
			h.fail("the endpoint of the tenant's %s has an address of a closed pool", e.Pod)
		}
		if p := h.pods[e.Pod]; p != nil && !p.hostile() && slices.ContainsFunc(h.decoys(), func(d *corev1.Pod) bool { return string(d.UID) == e.PodUID }) {
			h.fail("the endpoint of %s has the UID of a decoy", e.Pod)
		}
	}
}

// checkUnhindered fails if the tenant keeps a survey from its end, or the leases of a Node that is gone from theirs.
func (h *sim) checkUnhindered() {
	for _, pool := range h.pools() {
		if !h.isSurveyed(pool) {
			h.fail("pool %s is not surveyed", pool.Name)
		}
	}
	for _, b := range h.storedBlocks() {
		for _, l := range b.Leases {
			for offset := range l.Addrs.Offsets() {
				if l.Node.UID != h.nodeNamed(l.Node.Name).uid(h) && !h.mayStayLeased(l.Node, b.Addr(offset)) {
					h.fail("the Node %s that is gone still leases %s", l.Node.Name, b.Addr(offset))
				}
			}
		}
	}
}

// evictTenant removes all that the tenant has left.
func (h *sim) evictTenant() {
	for _, pod := range h.decoys() {
		h.api.Remove("pods", memapi.KeyOf(pod))
	}
	for _, claim := range memapi.All[*ipamclaim.IPAMClaim](h.api, "ipamclaims") {
		h.api.Remove("ipamclaims", memapi.KeyOf(claim))
	}
}

// ownersOf describes the owners of a pod.
func ownersOf(pod *corev1.Pod) (text string) {
	for _, o := range pod.OwnerReferences {
		text += o.APIVersion + " " + o.Kind + " " + o.Name + ";"
	}
	return text
}

// The pod's labels and owners change between the ADDs of its two interfaces.
func TestScenarioOfPodThatChangesItsOwner(t *testing.T) {
	after := func(change func(*corev1.Pod)) simScenario {
		return simScenario{plays: simFeatures{tenant: true}, script: func(h *sim) {
			p := &simPod{namespace: simTenant, name: "evil-1", v4: true, feigned: true}
			p.attach(simTemplate{simFirst: simNet(), "net1": simStorage()})
			h.create(p)
			h.bind(p, h.nodes[0])
			h.agents()
			h.lookAfter(p)
			h.drain()
			h.update(p, change)
			h.agents()
			h.serve()
			h.expect(len(p.addresses()) == 2 && len(h.pinsOf(simTenant, "fake")) == 2, "both addresses are pinned to the first machine")
		}}
	}
	playScenarios(t, map[string]simScenario{
		"AddressesStayWithAMachineThatIsNoOwnerAnyMore": after(func(pod *corev1.Pod) { pod.OwnerReferences = nil }),
		"AddressesStayWithTheFirstOfTwoMachines":        after(func(pod *corev1.Pod) { asLauncher(pod, "other", false) }),
	})
}
