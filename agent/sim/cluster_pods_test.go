package sim

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
)

// The objects of pods are created, bound, finished and deleted.

// simPod is a pod, from its creation to the end of its object.
type simPod struct {
	namespace, name, uid string
	// number counts the pods in the order of their creation.
	number int
	set    *simSet // nil for a stateless pod
	// deployment and revision are set for the pod of a Deployment. namesSubnet is set if it asks for an automatic pool.
	deployment  *simDeployment
	revision    int32
	namesSubnet bool
	// machine is the one that it runs, and target is set if it was made for a migration.
	machine *simMachine
	target  bool
	// filled is the address that was written into the machine's claim while this pod waited for its first one.
	filled netip.Addr
	// isPlaced is set if the webhook has added its affinity, or found none to add.
	isPlaced bool
	// feigned is set for a pod of [sim.feign].
	feigned bool
	node    *simNode
	bound   time.Time
	// v4 and v6 are the families it asks for, interfaces those that get addresses from Holdfast.
	v4, v6     bool
	interfaces []string
	networks   simTemplate
	// doubled has its addresses that a later pod on its node has got too.
	doubled map[netip.Addr]bool
	// nics has the addresses that DRANET has for its NICs.
	nics map[string][]netip.Addr
	// stranded is set if it lacks networks of its template ([sim.strand]), and rehomed if the identity has had others.
	stranded, withoutMultus, rehomed bool
	// requiresItsAddress is set if it would rather wait than lose its address in a rack. An adoption does not change that.
	requiresItsAddress bool
	// named is set if it names the pools of its first interface itself, as its
	// network would. Then its node prepares for it.
	named bool
	// static are the addresses that it asks for on its first interface, by ordinal.
	static []netip.Addr
	// formers are the free addresses that its identity had before it was released.
	formers []netip.Addr
	// restored is set if it was created without a StatefulSet, under the name of one's
	// pod, and adopted if the StatefulSet has become its owner since.
	restored bool
	adopted  bool
	// optedOut is set for a pod of [sim.optOut]. It counts as restored, and is never adopted.
	optedOut bool
	// orphan is set while its StatefulSet is not its owner.
	orphan bool
	// ranWith has the addresses of its sandboxes that the kubelet has reported.
	ranWith map[netip.Addr]bool
	// answeredWith has the addresses that its ADDs have returned.
	answeredWith []netip.Addr
	// misspelt is set if the annotation that names its pools is invalid.
	misspelt bool
	// sawRestore is set if it or its sandbox was there when etcd was restored.
	sawRestore bool
	// fromBefore is set while its sandbox has the addresses of another IPAM.
	fromBefore bool
	// back is set if the object has come back with a restore of etcd. Its kubelet takes longer to
	// list and start it than the agent to notice the restore.
	back     bool
	leaving  bool // deletionTimestamp is set
	finished bool // succeeded: no container runs or ever will
	sandbox  *simSandbox
	reported *simSandbox // the one that its status says it has
	// annotated is the sandbox whose network status Multus has written, which it does only once.
	annotated *simSandbox
	adding    *simOp
}

func (p *simPod) sticky() bool { return p.set != nil || p.machine != nil }

// identity, key and endpoint return the names of the pod's identity, object and endpoint.
func (p *simPod) identity() string {
	if p.machine != nil {
		return p.machine.name
	}
	return p.name
}

func (p *simPod) key() string { return p.namespace + "/" + p.name }

func (p *simPod) endpoint() string { return p.namespace + "/" + p.identity() }

// holder returns the name under which sandboxes may share an address: the sandboxes of a virtual machine may, and so may the sandboxes of the
// tenant, whose pods can play one. It is empty for other pods.
func (p *simPod) holder() string {
	switch {
	case p.hostile():
		return simTenant
	case p.machine != nil:
		return p.machine.name
	}
	return ""
}

// uses reports whether the pod's sandbox or one of its nics has an address.
func (p *simPod) uses(addr netip.Addr) bool {
	has := func(addrs []netip.Addr) bool { return slices.Contains(addrs, addr) }
	return slices.ContainsFunc(slices.Collect(maps.Values(p.sandboxAddrs())), has) || slices.ContainsFunc(slices.Collect(maps.Values(p.nics)), has)
}

// addresses returns the addresses of the pod's sandbox.
func (p *simPod) addresses() []netip.Addr {
	return slices.Concat(slices.Collect(maps.Values(p.sandboxAddrs()))...)
}

func (p *simPod) nodeName() string {
	if p.node == nil {
		return ""
	}
	return p.node.name
}

// statelessPods returns the number of pods without an identity.
func (h *sim) statelessPods() (n int) {
	for _, p := range h.pods {
		if !p.sticky() && p.deployment == nil {
			n++
		}
	}
	return n
}

func (h *sim) createStateless() {
	if h.statelessPods() >= simStateless {
		return
	}
	h.created++
	p := &simPod{name: fmt.Sprintf("one-%d", h.created), v4: true}
	p.attach(inNet(h.random.IntN(4) == 0))
	switch h.random.IntN(4) {
	case 0:
		p.v6 = true
	case 1:
		p.v4, p.v6 = false, true
	case 2:
		if h.plays.tenant || h.plays.parts || h.plays.nics || h.plays.deletions {
			p.namespace = oneOf(h, simNamespace, simShop)
			p.attach(h.template(p.namespace, true))
		}
	}
	h.create(p)
}

// simElsewhere is the address that the first interface gets from another IPAM.
const simElsewhere = "192.168.0.1"

// create creates a pod that is bound to no node.
func (h *sim) create(p *simPod) {
	p.namespace, p.number, p.doubled = cmp.Or(p.namespace, simNamespace), len(h.every), map[netip.Addr]bool{}
	p.ranWith, p.formers = map[netip.Addr]bool{}, h.formersOf(p)
	pod := &corev1.Pod{
		Namespace: p.namespace, Name: p.name, CreationTimestamp: metav1.NewTime(time.Now()), Annotations: p.networks.annotations(""),
		Spec:   corev1.PodSpec{Containers: []corev1.Container{{Name: "c"}}},
		Status: corev1.PodStatus{Phase: corev1.PodPending},
	}
	switch {
	case p.set != nil:
		pod.OwnerReferences = p.owners()
	case p.optedOut:
		s, _ := h.setOf(p.name)
		pod.OwnerReferences, pod.Annotations[identity.KeepAnnotation] = (&simPod{set: s}).owners(), "false"
	case p.machine != nil:
		pod.Annotations = p.networks.annotations(p.machine.claim)
		asLauncher(pod, p.machine.name, p.target)
	case p.hostile() && p.deployment == nil:
		h.disguise(p, pod)
	}
	if slices.ContainsFunc(p.interfaces, dra.IsInterface) || p.set != nil && h.plays.nics && h.random.IntN(2) == 0 {
		name := map[bool]string{true: "cards", false: "gpu"}[slices.ContainsFunc(p.interfaces, dra.IsInterface)]
		pod.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: name, ResourceClaimTemplateName: &name}}
	}
	if key, text := p.naming(h.random.IntN(2) == 0); !h.nameSubnet(p, pod) && key != "" && !p.hostile() && h.random.IntN(2) == 0 {
		p.named, pod.Annotations[key] = true, text
	}
	h.misspell(p, pod)
	if len(p.static) > 0 {
		key, text := p.choosing()
		pod.Annotations[key] = text
	}
	if p.requiresItsAddress = h.plays.racks && p.set != nil && p.set.name == "web"; p.requiresItsAddress {
		pod.Annotations[affinity.ModeAnnotation] = "required"
	}
	misses := h.faults[simWebhookMissed]
	p.uid = string(h.apply("pods", pod).GetUID())
	p.isPlaced = h.faults[simWebhookMissed] == misses && !h.isRecovering() // After a restore, the endpoint may be missing.
	h.pods[p.name], h.every[p.uid] = p, p
	h.logf("pod %s is created, uid %s, with %s and the annotations %v", p.name, p.uid, p.interfaces, pod.Annotations)
	if p.sticky() || p.restored {
		h.rehome(p)
		for _, n := range p.networks {
			h.visited[p.identity()+" "+n.name] = true
		}
	}
}

// owners returns the owner references of a StatefulSet's pod.
func (p *simPod) owners() []metav1.OwnerReference {
	controller := true
	apiVersion, kind := "apps/v1", "StatefulSet"
	if p.set.operator {
		apiVersion, kind = simOwner().APIVersion, simOwner().Kind
	}
	return []metav1.OwnerReference{{
		APIVersion: apiVersion, Kind: kind, Name: p.set.name, UID: types.UID("set"), Controller: &controller,
	}}
}

// naming is the annotation of a pod that names its pools, for whatever interface or for each. It is empty for a pod
// that has only NICs.
func (p *simPod) naming(each bool) (key, value string) {
	var list []map[string]any
	for _, ifname := range slices.DeleteFunc(p.networks.interfaces(), dra.IsInterface) {
		v4, v6 := p.pools(ifname)
		list = append(list, map[string]any{"interface": ifname, "ipv4": v4, "ipv6": v6})
		each = each || p.networks[ifname] != simNet()
	}
	switch {
	case len(list) == 0:
		return "", ""
	case each:
		return selection.PoolListAnnotation, simJSON(list)
	}
	delete(list[0], "interface")
	return selection.PoolAnnotation, simJSON(list[0])
}

func (h *sim) objectOf(p *simPod) *corev1.Pod { return memapi.Get[*corev1.Pod](h.api, "pods", p.key()) }

// update changes a pod's object.
func (h *sim) update(p *simPod, change func(*corev1.Pod)) {
	pod := h.objectOf(p).DeepCopy()
	if pod.Annotations == nil {
		pod.Annotations = map[string]string{}
	}
	change(pod)
	h.api.Put("pods", pod)
}

// schedule binds a pod to a node.
func (h *sim) schedule() {
	p := h.some(func(p *simPod) bool { return p.node == nil })
	n := h.nodeFor(p)
	if p == nil || !n.fit(h) || n.cut() || !h.suits(n, p) || p.machine != nil && slices.ContainsFunc(h.livePods(p.machine), func(o *simPod) bool { return o.node == n }) {
		return
	}
	h.bind(p, n)
}

func (h *sim) bind(p *simPod, n *simNode) {
	h.logf("pod %s is bound to %s", p.name, n.name)
	h.endFormer(p, n)
	h.noteKept(p)
	p.node, p.bound = n, time.Now()
	h.leaveRack(p)
	h.update(p, func(pod *corev1.Pod) {
		pod.Spec.NodeName = n.name
		pod.Status.Conditions = []corev1.PodCondition{{
			Type: corev1.PodScheduled, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(time.Now()),
		}}
	})
}

// leave sets a pod's deletionTimestamp.
func (h *sim) leave(p *simPod) {
	h.logf("pod %s has to leave", p.name)
	p.leaving = true
	if p.node == nil {
		h.gone(p)
		return
	}
	h.update(p, func(pod *corev1.Pod) {
		now := metav1.NewTime(time.Now())
		pod.DeletionTimestamp = &now
	})
}

func (h *sim) evict() {
	if p := h.some(func(p *simPod) bool { return !p.leaving }); p != nil {
		h.leave(p)
	}
}

// gone removes a pod's object.
func (h *sim) gone(p *simPod) {
	h.logf("pod %s is gone", p.name)
	if memapi.Get[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", p.endpoint()) == nil {
		// A user has deleted it, and its agent was away all the while: no
		// other node can follow.
		h.waiveHomes(endpointDeleted, ofIdentity(p.identity()))
	}
	h.forgetRequests(p.identity())
	h.releaseNICs(p)
	h.api.Remove("pods", p.key())
	delete(h.pods, p.name)
	if p.set != nil {
		h.api.Touch(p.set.resource(), simNamespace+"/"+p.set.name) // Its status counts its pods.
	}
}

// complete lets a stateless pod's containers end.
func (h *sim) complete() {
	if p := h.some(func(p *simPod) bool { return !p.sticky() && !p.restored && h.mayComplete(p) }); p != nil {
		h.finishPod(p)
	}
}

func (h *sim) mayComplete(p *simPod) bool {
	return p.sandbox.whole(p) && p.adding == nil && !p.node.cut()
}

// finishPod ends the containers of a pod whose object stays.
func (h *sim) finishPod(p *simPod) {
	h.logf("pod %s has succeeded", p.name)
	p.finished = true
	h.kill(p)
	h.releaseNICs(p)
	h.update(p, func(pod *corev1.Pod) {
		pod.Status.Phase = corev1.PodSucceeded
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
			Name: "c", State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}},
		}}
	})
}
