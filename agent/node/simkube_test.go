package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/agent/selection"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
)

// simSet is a StatefulSet.
type simSet struct {
	name            string
	exists          bool
	start, replicas int32
	// retention is its policy for the addresses of pods that it does not want.
	retention string
	// operator is set if the object is of the kind [simOwner].
	operator bool
	// single is set if its template has no second network.
	single bool
	// template has the networks of its pods. Without it, they have one or two interfaces in [simNet].
	template simTemplate
}

// simPod is a pod, from its creation to the end of its object.
type simPod struct {
	namespace, name, uid string
	// number counts the pods in the order of their creation.
	number int
	set    *simSet // nil for a stateless pod
	// machine is the one that it runs, and target is set if it was made for a migration.
	machine *simMachine
	target  bool
	// feigned is set for a pod of [sim.feign].
	feigned bool
	node    *simNode
	// v4 and v6 are the families it asks for, interfaces those that get addresses from Holdfast.
	v4, v6     bool
	interfaces []string
	networks   simTemplate
	// cards has the addresses that DRANET has for its cards.
	cards map[string][]netip.Addr
	// stranded is set if it lacks networks of its template ([sim.strand]), and rehomed if the identity has had others.
	stranded, withoutMultus, rehomed bool
	// named is set if it names the pools of its first interface itself, as its
	// network would. Then its node prepares for it.
	named bool
	// chosen are the addresses that it asks for on its first interface, by ordinal.
	chosen []netip.Addr
	// restored is set if it was created without a StatefulSet, under the name of one's
	// pod, and adopted if the StatefulSet has become its owner since.
	restored bool
	adopted  bool
	// fromBefore is set while its sandbox has the addresses of another IPAM.
	fromBefore bool
	// back is set if the object has come back with a restore of etcd. Its kubelet takes longer to
	// list and start it than the agent to notice the restore.
	back     bool
	leaving  bool // deletionTimestamp is set
	finished bool // succeeded: no container runs or ever will
	sandbox  *simSandbox
	told     *simSandbox // the one that its status says it has
	adding   *simOp
}

func (p *simPod) sticky() bool { return p.set != nil || p.machine != nil }

// identity returns the name of its identity, key that of its object, and endpoint that of its endpoint.
func (p *simPod) identity() string {
	if p.machine != nil {
		return p.machine.name
	}
	return p.name
}

func (p *simPod) key() string { return p.namespace + "/" + p.name }

func (p *simPod) endpoint() string { return p.namespace + "/" + p.identity() }

// holder returns the name under which sandboxes may share an address: those of a machine may, and those of the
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

// uses reports whether the pod's sandbox or one of its cards has an address.
func (p *simPod) uses(addr netip.Addr) bool {
	has := func(addrs []netip.Addr) bool { return slices.Contains(addrs, addr) }
	return slices.ContainsFunc(slices.Collect(maps.Values(p.sandboxAddrs())), has) || slices.ContainsFunc(slices.Collect(maps.Values(p.cards)), has)
}

func (p *simPod) nodeName() string {
	if p.node == nil {
		return ""
	}
	return p.node.name
}

// simSandbox is a container's network: interfaces get their addresses one
// after the other, and use them from then on until it dies.
type simSandbox struct {
	container string
	nodeUID   string // of the Node as its agent knew it
	begun     time.Time
	addrs     map[string][]netip.Addr
}

// whole reports whether every interface has its addresses.
func (s *simSandbox) whole(p *simPod) bool { return s != nil && len(s.addrs) == len(p.interfaces) }

// simDel is an interface of a sandbox that is no more.
type simDel struct {
	node    *simNode
	request cni.AddRequest
}

// foundCluster makes what there is before anything happens.
func (h *sim) foundCluster() {
	h.foundPast()
	h.foundNetworks()
	h.foundRail()
	h.foundTenant()
	h.putPool("four", "10.0.0.0/16", []string{usual("four"), usual("four"), "10.0.0.0-10.0.0.127"}[h.random.IntN(3)])
	h.putPool("overlapping", "10.0.0.0/16", usual("overlapping"))
	h.putPool("six", "fd00::/64", usual("six"))
	h.foundEra()
	h.founded = h.api.now()
	for i := range simNodes {
		h.boot(h.addNode(string(rune('a' + i))))
	}
	for range 2 {
		h.elect()
	}
	for _, name := range []string{"web", "db"} {
		s := &simSet{name: name, retention: h.policy(), operator: name == "db" && h.seed%4 == 1}
		if varies := (h.plays != simFeatures{claims: h.plays.claims, machines: h.plays.machines}); varies && h.choices(s) == nil {
			s.template = h.template(simNamespace, true)
			if (h.plays.deletions || h.plays.group) && h.random.IntN(2) == 0 {
				s.template = simTemplate{simFirst: simNet(), "net1": simStorage()}
			}
		}
		h.sets = append(h.sets, s)
	}
	h.foundMachines()
	h.scale(h.sets[0], 0, 2)
	h.foundTakenOver()
}

// usual is what a pool has at least, as long as nobody edits it.
func usual(pool string) string {
	return map[string]string{
		"four": "10.0.0.12-10.0.0.18", "overlapping": "10.0.0.10-10.0.0.13", "six": "fd00::d-fd00::14",
	}[pool]
}

func (h *sim) putPool(name, subnet string, ranges ...string) {
	h.putSpec(name, v2beta1.IPPoolSpec{Subnet: subnet, IPs: ranges})
}

func (h *sim) putSpec(name string, spec v2beta1.IPPoolSpec) {
	pool := &v2beta1.SpiderIPPool{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec}
	if old := simGet[*v2beta1.SpiderIPPool](h.api, "spiderippools", name); old != nil {
		pool.UID, pool.Generation = old.UID, old.Generation+1
	}
	stored := h.api.put("spiderippools", pool)
	if len(h.strangers) == 0 && h.random.IntN(4) > 0 {
		h.putSurveyed(stored.(*v2beta1.SpiderIPPool))
	}
}

// editPool changes a pool: what its addresses are, whether it gives any out,
// whether it is there.
func (h *sim) editPool() {
	name := []string{"four", "overlapping"}[h.random.IntN(2)]
	pool := simGet[*v2beta1.SpiderIPPool](h.api, "spiderippools", name)
	if h.faults["StatefulSet pod taken over"] > 0 && pool != nil && len(h.elected) > 0 && !h.elected[0].surveyor.IsSurveyed(pool) {
		return // the change of the IPAM is not over
	}
	h.logf("pool %s is edited", name)
	h.count("pool edited")
	switch h.random.IntN(5) {
	case 0:
		h.api.remove("spiderippools", name)
		return
	case 1:
		h.putPool(name, "10.0.0.0/16", "10.0.0.12-10.0.0.14")
	case 2:
		h.putPool(name, "10.0.0.0/16", "10.0.0.10-10.0.0.18")
	default:
		h.putPool(name, "10.0.0.0/16", "10.0.0.15-10.0.0.20")
	}
	if h.random.IntN(4) == 0 {
		pool = simGet[*v2beta1.SpiderIPPool](h.api, "spiderippools", name).DeepCopy()
		pool.Spec.Disable = true
		h.api.put("spiderippools", pool)
	}
}

// scale changes what a StatefulSet wants, and creates it if it is not there.
func (h *sim) scale(s *simSet, start, replicas int32) {
	h.logf("StatefulSet %s wants %d from %d", s.name, replicas, start)
	set := &appsv1.StatefulSet{
		ObjectMeta: metav1.ObjectMeta{Namespace: simNamespace, Name: s.name, Annotations: s.annotations()},
		Spec:       appsv1.StatefulSetSpec{Replicas: &replicas, Ordinals: &appsv1.StatefulSetOrdinals{Start: start}},
	}
	if old := simGet[*appsv1.StatefulSet](h.api, s.resource(), keyOf(set)); old != nil {
		set.UID = old.UID
	}
	s.exists, s.start, s.replicas = true, start, replicas
	h.api.put(s.resource(), set)
	h.forgetHomes()
}

// deleteSet deletes a StatefulSet; its controller is gone with it, so the
// pods go by the garbage collector.
func (h *sim) deleteSet(s *simSet) {
	h.logf("StatefulSet %s is deleted", s.name)
	s.exists = false
	h.api.remove(s.resource(), simNamespace+"/"+s.name)
	h.forgetHomes()
}

// wanted reports whether a StatefulSet wants the pod, or the machine of the name exists.
func (h *sim) wanted(name string) bool {
	if m := h.machine(name); m != nil {
		return h.has(simMachines, m)
	}
	s, ordinal := h.setOf(name)
	return s != nil && s.exists && ordinal >= s.start && ordinal < s.start+s.replicas
}

// setOf returns the StatefulSet that a pod belongs to by its name, nil for none.
func (h *sim) setOf(pod string) (s *simSet, ordinal int32) {
	set, text, _ := strings.Cut(pod, "-")
	n, err := strconv.Atoi(text)
	i := slices.IndexFunc(h.sets, func(s *simSet) bool { return s.name == set })
	if i < 0 || err != nil {
		return nil, 0
	}
	return h.sets[i], int32(n)
}

// control is the StatefulSet controller: it creates a pod that is missing, or
// tells one to leave that nobody wants.
func (h *sim) control() {
	s := h.sets[h.random.IntN(len(h.sets))]
	for i := range int32(2 * simReplicas) {
		name := fmt.Sprintf("%s-%d", s.name, i)
		p := h.pods[name]
		switch {
		case p == nil && h.wanted(name):
			p = h.member(s, i)
			p.set, p.chosen = s, h.choices(s)
			h.strand(p)
			h.create(p)
			return
		case p != nil && !p.sticky() && s.exists && !p.leaving:
			h.adopt(p, s)
			return
		case p != nil && p.sticky() && !h.wanted(name) && !p.leaving:
			h.leave(p)
			return
		}
	}
}

// member is a pod of a StatefulSet's name. The IP versions that an identity asks for do not change.
func (h *sim) member(s *simSet, ordinal int32) *simPod {
	p := &simPod{name: fmt.Sprintf("%s-%d", s.name, ordinal), v4: true, v6: ordinal%2 == 1}
	if s.template != nil {
		p.attach(s.template)
	} else {
		p.attach(inNet(!s.single && (ordinal+int32(h.seed))%2 == 1))
	}
	return p
}

// inNet returns the template of a pod with one or two interfaces in [simNet].
func inNet(two bool) simTemplate {
	if two {
		return simTemplate{simFirst: simNet(), "net1": simNet()}
	}
	return simTemplate{simFirst: simNet()}
}

// restore is a backup that brings a StatefulSet's pod back without its owner. It is a
// pod like any other until the StatefulSet adopts it, and gets an address of its own.
// Pods that no StatefulSet wants would stay without an owner and exhaust the pools.
func (h *sim) restore() {
	s := h.sets[h.random.IntN(len(h.sets))]
	p := h.member(s, s.start+int32(h.random.IntN(simReplicas)))
	if h.pods[p.name] != nil || !h.wanted(p.name) || h.choices(s) != nil {
		return
	}
	p.restored = true
	h.forgetHome(p.name)
	h.create(p)
}

// adopt makes a StatefulSet the owner of a pod.
func (h *sim) adopt(p *simPod, s *simSet) {
	h.logf("StatefulSet %s adopts %s", s.name, p.name)
	h.count("pod adopted")
	p.set, p.adopted = s, true
	h.update(p, func(pod *corev1.Pod) { pod.OwnerReferences = p.owners() })
}

func (h *sim) createStateless() {
	alive := 0
	for _, p := range h.pods {
		if !p.sticky() {
			alive++
		}
	}
	if alive == simStateless {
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
		if h.plays.tenant || h.plays.parts || h.plays.cards || h.plays.deletions {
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
	p.namespace, p.number = cmp.Or(p.namespace, simNamespace), len(h.every)
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: p.namespace, Name: p.name, CreationTimestamp: metav1.NewTime(time.Now()), Annotations: p.networks.annotations("")},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Name: "c"}}},
	}
	switch {
	case p.set != nil:
		pod.OwnerReferences = p.owners()
	case p.machine != nil:
		pod.Annotations = p.networks.annotations(p.machine.claim)
		asLauncher(pod, p.machine.name, p.target)
	case p.hostile():
		h.disguise(p, pod)
	}
	if slices.ContainsFunc(p.interfaces, dranet.IsCard) || p.set != nil && h.plays.cards && h.random.IntN(2) == 0 {
		name := map[bool]string{true: "cards", false: "gpu"}[slices.ContainsFunc(p.interfaces, dranet.IsCard)]
		pod.Spec.ResourceClaims = []corev1.PodResourceClaim{{Name: name, ResourceClaimTemplateName: &name}}
	}
	if key, text := p.naming(h.random.IntN(2) == 0); key != "" && !p.hostile() && h.random.IntN(2) == 0 {
		p.named, pod.Annotations[key] = true, text
	}
	if len(p.chosen) > 0 {
		key, text := p.choosing()
		pod.Annotations[key] = text
	}
	p.uid = string(h.api.put("pods", pod).GetUID())
	h.pods[p.name], h.every[p.uid] = p, p
	h.logf("pod %s is created, uid %s, with %s and the annotations %v", p.name, p.uid, p.interfaces, pod.Annotations)
	if p.sticky() || p.restored {
		h.rehome(p)
		for _, n := range p.networks {
			h.visited[p.identity()+" "+n.name] = true
		}
	}
}

// owners are those of a StatefulSet's pod.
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
// that has only cards.
func (p *simPod) naming(each bool) (key, value string) {
	var list []map[string]any
	for _, ifname := range slices.DeleteFunc(p.networks.interfaces(), dranet.IsCard) {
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

// update changes a pod's object.
func (h *sim) update(p *simPod, change func(*corev1.Pod)) {
	pod := simGet[*corev1.Pod](h.api, "pods", p.key()).DeepCopy()
	change(pod)
	h.api.put("pods", pod)
}

// schedule binds a pod to a node.
func (h *sim) schedule() {
	p := h.some(func(p *simPod) bool { return p.node == nil })
	n := h.nodes[h.random.IntN(len(h.nodes))]
	if p == nil || !n.fit(h) || n.cut() || p.machine != nil && slices.ContainsFunc(h.livePods(p.machine), func(o *simPod) bool { return o.node == n }) {
		return
	}
	h.bind(p, n)
}

func (h *sim) bind(p *simPod, n *simNode) {
	h.logf("pod %s is bound to %s", p.name, n.name)
	h.endFormer(p, n)
	p.node = n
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
	if simGet[*v2beta1.SpiderEndpoint](h.api, "spiderendpoints", p.endpoint()) == nil {
		// Somebody has deleted it, and its agent was away all the while: no
		// other node can follow.
		h.forgetHome(p.identity())
	}
	h.releaseCards(p)
	h.api.remove("pods", p.key())
	delete(h.pods, p.name)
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
	h.releaseCards(p)
	h.update(p, func(pod *corev1.Pod) {
		pod.Status.Phase = corev1.PodSucceeded
		pod.Status.ContainerStatuses = []corev1.ContainerStatus{{
			Name: "c", State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{}},
		}}
	})
}

// kubelet makes one step with one pod: an interface of its sandbox, its
// status, its end.
func (h *sim) kubelet() {
	p := h.some(func(p *simPod) bool { return (p.sticky() || p.feigned) && h.due(p) })
	if p == nil || h.random.IntN(3) == 0 {
		p = h.some(h.due)
	}
	if p != nil {
		h.lookAfter(p)
	}
}

// lookAfter is one step of a kubelet with a pod that is due.
func (h *sim) lookAfter(p *simPod) {
	switch {
	case p.leaving && !p.node.cut() && p.sandbox != nil:
		h.kill(p)
	case p.leaving && !p.node.cut():
		h.gone(p)
	case !p.finished:
		h.nextInterface(p)
	}
}

func (h *sim) due(p *simPod) bool {
	if p.node == nil || p.node.off || p.adding != nil {
		return false
	}
	return p.leaving && !p.node.cut() || !p.sandbox.whole(p) && !p.finished
}

// nextInterface sends the ADD for the next interface of a pod's sandbox.
func (h *sim) nextInterface(p *simPod) {
	a := p.node.agent
	if a == nil || !a.serving || a.process.paused || p.back && a.booted.Before(h.setBackAt) {
		return
	}
	if p.sandbox == nil {
		h.sandboxes++
		p.sandbox = &simSandbox{container: fmt.Sprintf("s%d", h.sandboxes), nodeUID: a.node.UID, begun: time.Now(), addrs: map[string][]netip.Addr{}}
		h.nameNetns(p.node, p.sandbox.container)
		h.moveCards(p)
	}
	if p.sandbox.whole(p) {
		h.report(p)
		return
	}
	s, ifname := p.sandbox, p.interfaces[len(p.sandbox.addrs)]
	q, begun := withNetns(a, h.request(p, s.container, ifname)), h.steps
	free := h.warm(p, a, q)
	var mine *simOp
	op := h.add(p, q, func(got *cni.AddResult, err error) {
		if p.adding != mine || mine == nil && p.adding != nil {
			return // nobody waits any more
		}
		p.adding = nil
		if err != nil {
			h.checkServed(p, ifname, err)
			h.addFailed(p)
			return
		}
		h.answered(p, s, ifname, got, begun)
		h.report(p)
		h.checkCost(p, mine, free)
	})
	if mine = op; !op.Ended() {
		p.adding = op
	}
}

// request is the ADD for one interface, with the network's pools in one order
// or the other, or in that in which the pod names them.
func (h *sim) request(p *simPod, container, ifname string) *cni.AddRequest {
	n := p.networks[ifname]
	if dranet.IsCard(ifname) {
		return cardRequest(p, n)
	}
	q := &cni.AddRequest{
		Attachment: cni.Attachment{
			ContainerID: container, Interface: ifname,
			Pod: cni.Pod{Namespace: p.namespace, Name: p.name, UID: p.uid},
		},
		Network: n.name, Link: n.link,
	}
	if q.DefaultIPv4Pools, q.DefaultIPv6Pools = p.pools(ifname); !p.named && h.random.IntN(2) == 0 {
		slices.Reverse(q.DefaultIPv4Pools)
	}
	return q
}

// addFailed is the end of a sandbox that could not be made.
func (h *sim) addFailed(p *simPod) {
	p.adding = nil
	h.kill(p)
}

// kill ends a pod's sandbox. DELs follow, sooner or later.
func (h *sim) kill(p *simPod) {
	s := p.sandbox
	if s == nil {
		return
	}
	h.logf("sandbox %s of %s is dead", s.container, p.name)
	if h.ended(p, s); !p.fromBefore { // no journal has it, and its kubelet keeps the pod until the sandbox is gone
		h.linger(p, s)
	}
	p.sandbox, p.fromBefore = nil, false
	h.sendDelsOf(p, s)
}

// sendDelsOf has the DELs of a sandbox sent, sooner or later.
func (h *sim) sendDelsOf(p *simPod, s *simSandbox) {
	for _, ifname := range slices.DeleteFunc(slices.Clone(p.interfaces), dranet.IsCard) {
		d := simDel{p.node, *h.request(p, s.container, ifname)}
		h.dels, h.past = append(h.dels, d), append(h.past, d)
	}
}

// tearDown ends a sandbox whose pod stays.
func (h *sim) tearDown() {
	if p := h.some(func(p *simPod) bool { return p.sandbox != nil && p.adding == nil }); p != nil {
		h.kill(p)
	}
}

// report writes a pod's first addresses into its status, or that it has no
// sandbox any more, as its kubelet does as soon as it can, and all addresses of
// one with several interfaces beside it, as Multus does. Those of its last
// sandbox stay there until it has others.
func (h *sim) report(p *simPod) {
	whole := p.sandbox.whole(p)
	if p.node == nil || p.node.off || p.node.cut() || h.away.Load() || p.finished || p.told == p.sandbox || !whole && p.told == nil {
		return
	}
	h.update(p, func(pod *corev1.Pod) {
		if p.told = nil; whole {
			p.told = p.sandbox
			pod.Status.Phase, pod.Status.PodIPs = corev1.PodRunning, nil
			for _, addr := range p.sandbox.addrs["eth0"] {
				pod.Status.PodIPs = append(pod.Status.PodIPs, corev1.PodIP{IP: addr.String()})
			}
			if len(pod.Status.PodIPs) == 0 {
				pod.Status.PodIPs = []corev1.PodIP{{IP: simElsewhere}}
			}
			pod.Status.PodIP = pod.Status.PodIPs[0].IP
			if len(p.networks.annotations("")) > 0 && !p.withoutMultus {
				pod.Annotations[nadv1.NetworkStatusAnnot] = p.networkStatus()
			}
		}
		setReady(pod, whole)
	})
}

// networkStatus is what Multus writes on a pod (multi-network specification
// 1.3, section 5).
func (p *simPod) networkStatus() string {
	var statuses []nadv1.NetworkStatus
	if !slices.Contains(p.interfaces, simFirst) {
		statuses = append(statuses, nadv1.NetworkStatus{Name: "calico", Interface: simFirst, Default: true, IPs: []string{simElsewhere}})
	}
	for _, ifname := range slices.DeleteFunc(slices.Clone(p.interfaces), dranet.IsCard) {
		s := nadv1.NetworkStatus{Name: p.networks[ifname].name, Interface: ifname, Default: ifname == "eth0"}
		for _, addr := range p.sandbox.addrs[ifname] {
			s.IPs = append(s.IPs, addr.String())
		}
		statuses = append(statuses, s)
	}
	return simJSON(statuses)
}

// setReady says whether a pod has a sandbox (KEP-3085).
func setReady(pod *corev1.Pod, ready bool) {
	status := corev1.ConditionFalse
	if ready {
		status = corev1.ConditionTrue
	}
	conditions := slices.DeleteFunc(slices.Clone(pod.Status.Conditions), func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReadyToStartContainers
	})
	pod.Status.Conditions = append(conditions, corev1.PodCondition{
		Type: corev1.PodReadyToStartContainers, Status: status, LastTransitionTime: metav1.NewTime(time.Now()),
	})
}

// kubelets do what they do when time passes: they report what they could not
// report before, and give up a sandbox that is not whole after two minutes
// (runtimeRequestTimeout).
func (h *sim) kubelets() {
	for _, name := range h.names() {
		p := h.pods[name]
		h.report(p)
		if p.sandbox != nil && !p.sandbox.whole(p) && time.Since(p.sandbox.begun) >= 2*time.Minute {
			h.abandon(p)
		}
	}
}

// deliverDel is a DEL, sooner or later, once, twice or never.
func (h *sim) deliverDel() {
	if len(h.dels) > 0 {
		h.deliver(h.random.IntN(len(h.dels)))
	}
}

// deliver is the i-th DEL.
func (h *sim) deliver(i int) {
	d := h.dels[i]
	a := d.node.agent
	if a == nil || !a.serving || a.process.paused || d.node.off {
		return
	}
	if h.rate == 0 || h.random.IntN(5) > 0 {
		h.dels = slices.Delete(h.dels, i, i+1)
	} else {
		h.count("DEL repeated")
	}
	if h.rate > 0 && h.random.IntN(12) == 0 {
		h.count("DEL never sent")
		return
	}
	h.del(a, d)
}

func (h *sim) del(a *simAgent, d simDel) {
	q := &cni.DelRequest{Attachment: d.request.Attachment}
	var op *simOp
	op = h.begin(a.process, "DEL "+q.ContainerID+" "+q.Interface, func(ctx context.Context) error {
		_, err := a.del(ctx, q)
		return err
	}, func(error) {
		if op != nil && op.cost.Load() > 0 {
			h.fail("a DEL made %d requests to the API server", op.cost.Load())
		}
	})
}

// giveUp is a runtime that waits no longer for an ADD.
func (h *sim) giveUp() {
	if p := h.some(func(p *simPod) bool { return p.adding != nil }); p != nil {
		h.abandon(p)
	}
}

func (h *sim) abandon(p *simPod) {
	op := p.adding
	h.addFailed(p)
	if op != nil {
		h.logf("%s #%03d is given up", op.process.name, op.n)
		h.count("ADD given up")
		op.cancel()
		h.director.Reap()
	}
}

// addAgain repeats an ADD of a sandbox that runs: it gets the same answer, unless
// the Node was made anew since. Its agent begins with an empty journal, and knows
// of such a sandbox what status and endpoint tell, which may be nothing yet. An
// agent that has heard of its Node lately asks nobody.
func (h *sim) addAgain() {
	p := h.some(func(p *simPod) bool {
		return p.sandbox.whole(p) && p.adding == nil && !p.node.off && !p.fromBefore && len(p.interfaces) > 0
	})
	if p == nil || p.node.agent == nil || !p.node.agent.serving || p.node.agent.process.paused {
		return
	}
	s, ifname := p.sandbox, p.interfaces[h.random.IntN(len(p.interfaces))]
	h.count("ADD repeated")
	trusted := p.node.agent.lessee.Ready() == nil
	var mine *simOp
	op := h.add(p, withNetns(p.node.agent, h.request(p, s.container, ifname)), func(got *cni.AddResult, err error) {
		if p.adding == mine {
			p.adding = nil
		}
		if err != nil || p.sandbox != s || p.hostile() {
			return
		}
		addrs := addressesIn(got)
		if !slices.Equal(addrs, s.addrs[ifname]) && s.nodeUID == p.node.uid(h) && !h.mayLose(p) {
			h.fail("interface %s of %s had %v and is told %v", ifname, s.container, s.addrs[ifname], addrs)
		}
		if h.rate == 0 && p.machine == nil && trusted && mine != nil && mine.cost.Load() > 0 {
			h.fail("the ADD of %s, which has its address, waited for %d requests", p.name, mine.cost.Load())
		}
	})
	if mine = op; !op.Ended() {
		p.adding = op
	}
}

// lateAdd is an ADD of a sandbox that is long dead. Nobody uses its answer.
func (h *sim) lateAdd() {
	if len(h.past) == 0 {
		return
	}
	d := h.past[h.random.IntN(len(h.past))]
	a := d.node.agent
	if a == nil || !a.serving || a.process.paused || d.node.off {
		return
	}
	h.count("ADD of a dead sandbox")
	q := d.request
	withNetns(a, &q)
	h.begin(a.process, "late ADD "+q.ContainerID+" "+q.Interface, func(ctx context.Context) error {
		_, err := a.add(metrics.WithCause(ctx, "add"), &q)
		return err
	}, func(error) { h.dels = append(h.dels, d) })
}

// validate is CNI GC: the runtime names the sandboxes there are, while it has
// no ADD under way.
func (h *sim) validate(n *simNode) {
	q := &cni.GCRequest{Network: oneOf(h, simNet(), simStorage()).name, Valid: h.validLeft(n)}
	for _, name := range h.names() {
		p := h.pods[name]
		if p.node != n {
			continue
		}
		if p.adding != nil {
			return
		}
		if p.sandbox != nil {
			for _, ifname := range p.interfaces {
				q.Valid = append(q.Valid, cni.ValidAttachment{ContainerID: p.sandbox.container, Interface: ifname})
			}
		}
	}
	h.alone(n, "GC", func(ctx context.Context, a *Agent) error {
		_, err := a.gc(ctx, q)
		return err
	}, nil)
}

func addressesIn(r *cni.AddResult) []netip.Addr {
	var addrs []netip.Addr
	for _, a := range r.Addresses {
		addrs = append(addrs, a.Prefix.Addr())
	}
	return addrs
}
