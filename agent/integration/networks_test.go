package integration

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// networkPlays show that an address belongs to its network, and not to the name of an interface.
func networkPlays() []play {
	plays := []play{
		{"MachineThatMigratesToAnotherNetworkKeepsBothAddressesUntilItHasArrived", (*scene).migrationToAnotherNetwork},
		{"StatefulSetKeepsTheNetworksOfItsGroupThroughAnOutageOfTheWebhook", (*scene).withoutGroup},
		{"MachineThatIsStoppedDuringAnUpgradeIsJudgedByTheJournalOfItsNode", (*scene).stoppedDuringUpgrade},
	}
	for _, p := range []struct {
		claim string
		run   func(*workload)
	}{
		{"PodInAnotherNetworkGetsAnAddressOfIt", (*workload).changesNetwork},
		{"NetworksKeepTheirAddressesOnOtherInterfaces", (*workload).changesInterfaces},
		{"RecordsWithoutANetworkKeepTheirAddressOnlyInItsSubnet", (*workload).upgradesWithoutNetwork},
		{"JournalOfAnEarlierReleaseTellsTheNetwork", (*workload).upgradesWithNetwork},
	} {
		for _, v := range []variant{
			{}, {moves: true}, {namesPools: true}, {namesPools: true, moves: true}, {isMachine: true}, {isMachine: true, moves: true},
		} {
			plays = append(plays, play{p.claim + "/" + v.String(), func(r *scene) { p.run(r.workload(v, r.victim)) }})
		}
	}
	return plays
}

// variant says how the pods of a workload follow each other.
type variant struct {
	// isMachine is set for a virtual machine, and not for a StatefulSet.
	isMachine bool
	// namesPools is set if the pods name the pools of their networks, so that the agent places addresses ahead.
	namesPools bool
	// moves is set if each pod is on another node than the last one.
	moves bool
}

func (v variant) String() string {
	return map[bool]string{false: "StatefulSet", true: "Machine"}[v.isMachine] +
		map[bool]string{true: "ThatNamesPools"}[v.namesPools] + map[bool]string{false: "OnOneNode", true: "OnTwoNodes"}[v.moves]
}

// vlan is a network with a link, a subnet and a pool of its own.
type vlan struct {
	name, link, pool string
	subnet           netip.Prefix
	// ofCluster is set for the network of pods without annotations.
	ofCluster bool
}

func (r *scene) vlan(name string, id byte) vlan {
	r.Helper()
	return vlan{name: name, link: fmt.Sprint("ens192.", id), pool: r.pool(name, r.addr(id, 1), 9), subnet: netip.PrefixFrom(r.addr(id, 0), 24)}
}

// workload is an identity with its nodes.
type workload struct {
	*scene
	variant
	namespace, name string
	nodes           []*sceneNode
	// started counts its pods.
	started int
}

func (r *scene) workload(v variant, namespace string) *workload {
	r.Helper()
	w := &workload{scene: r, variant: v, namespace: namespace, name: "db-0", nodes: []*sceneNode{r.node("one-of-" + namespace)}}
	if v.moves {
		w.nodes = append(w.nodes, r.node("two-of-"+namespace))
	}
	if v.isMachine {
		w.name = "vm"
		r.machine(namespace, w.name)
	} else {
		r.set(namespace, "db", 1)
	}
	return w
}

// instance is a pod of a workload that runs.
type instance struct {
	*corev1.Pod
	on *sceneNode
	// has are its addresses by network, and interfaces the same by interface.
	has, interfaces map[string]netip.Addr
}

func interfaceAt(i int) string {
	if i == 0 {
		return "eth0"
	}
	return fmt.Sprint("net", i)
}

// annotate returns the annotations of a pod whose first network is on eth0, and the others on net1, net2 and so on.
func (w *workload) annotate(networks []vlan) annotations {
	if len(networks) == 1 && networks[0].ofCluster {
		return annotations{}
	}
	with := annotations{"v1.multus-cni.io/default-network": w.namespace + "/" + networks[0].name}
	var names, pools []string
	for i, n := range networks {
		names = append(names, n.name)
		pools = append(pools, fmt.Sprintf(`{"interface":%q,"ipv4":[%q]}`, interfaceAt(i), n.pool))
	}
	if len(networks) > 1 {
		with[nadv1.NetworkAttachmentAnnot] = strings.Join(names[1:], ",")
	}
	if w.namesPools {
		with[selection.PoolListAnnotation] = "[" + strings.Join(pools, ",") + "]"
	}
	return with
}

// launch starts the next pod, as kubelet and Multus do.
func (w *workload) launch(networks []vlan, change ...func(*corev1.Pod)) *instance {
	w.Helper()
	p := &instance{on: w.nodes[w.started%len(w.nodes)], has: map[string]netip.Addr{}, interfaces: map[string]netip.Addr{}}
	w.started++
	name, owner := w.name, ofSet
	if w.isMachine {
		name, owner = fmt.Sprint("launcher-", w.started), ofMachine(w.name)
	}
	p.Pod = w.pod(p.on, w.namespace, name, w.annotate(networks), append(change, owner)...)
	var status []nadv1.NetworkStatus
	for i, n := range networks {
		q := inLAN(p.Pod, interfaceAt(i), n.pool)
		q.Network, q.Link = n.name, n.link
		addr := w.answer(p.on, q)
		p.has[n.name], p.interfaces[q.Interface] = addr, addr
		status = append(status, nadv1.NetworkStatus{Name: w.namespace + "/" + n.name, Interface: q.Interface, IPs: []string{addr.String()}, Default: i == 0})
	}
	text, err := json.Marshal(status)
	w.must(err)
	w.patchPod(p.Pod, fmt.Sprintf(`{"metadata":{"annotations":{%q:%q}}}`, nadv1.NetworkStatusAnnot, text))
	w.runs(p.Pod, p.interfaces["eth0"])
	return p
}

// up starts the next pod, and waits until the endpoint shows its addresses and no others. Each is of its network.
func (w *workload) up(networks ...vlan) *instance {
	w.Helper()
	p := w.launch(networks)
	for _, n := range networks {
		if !n.subnet.Contains(p.has[n.name]) {
			w.Fatalf("pod %d has %s in network %s, whose subnet is %s", w.started, p.has[n.name], n.name, n.subnet)
		}
	}
	apitest.Eventually(w.T, func() string {
		e, shown := w.endpoint(), map[string]netip.Addr{}
		for _, a := range e.Addresses {
			shown[a.Interface] = a.Addr
		}
		if e.PodUID != string(p.UID) || !maps.Equal(shown, p.interfaces) {
			return fmt.Sprintf("pod %d (%s) has %v, and the endpoint shows %v for %s", w.started, p.UID, p.interfaces, shown, e.PodUID)
		}
		return ""
	})
	return p
}

func (w *workload) down(p *instance) {
	w.Helper()
	w.ends(p.on, p.Pod, slices.Collect(maps.Keys(p.interfaces))...)
}

func (w *workload) endpoint() lease.Endpoint {
	w.Helper()
	e, err := w.store.Endpoint(w.Context(), w.namespace, w.name)
	w.must(cluster.IgnoreNotFound(err))
	return e
}

// rollOut replaces a pod. The next one has the same address in each network that both have, and the other addresses
// return to their pools.
func (w *workload) rollOut(last *instance, networks ...vlan) *instance {
	w.Helper()
	w.down(last)
	next := w.up(networks...)
	for network, had := range last.has {
		if has, stays := next.has[network]; !stays {
			w.awaitPin(had, "")
		} else if has != had {
			w.Fatalf("pod %d has %s in network %s, and the last one had %s", w.started, has, network, had)
		}
	}
	for _, addr := range next.has {
		w.wantPin(addr, w.name)
	}
	return next
}

// awaitReplaced waits for the event that names the address which eth0 of a pod has lost.
func (w *workload) awaitReplaced(p *instance, had netip.Addr) {
	w.Helper()
	words := fmt.Sprintf("eth0 has %s instead of %s", p.interfaces["eth0"], had)
	w.await("an event says that "+words, func() bool {
		events, err := w.kube.CoreV1().Events(w.namespace).List(w.Context(), metav1.ListOptions{FieldSelector: "reason=AddressReplaced,involvedObject.uid=" + string(p.UID)})
		return err == nil && slices.ContainsFunc(events.Items, func(e corev1.Event) bool { return strings.Contains(e.Message, words) })
	})
}

func (w *workload) changesNetwork() {
	home, lan, wan := w.vlan("home", 1), w.vlan("lan", 2), w.vlan("wan", 3)
	home.link, home.ofCluster = "", true
	last := w.up(home)
	for _, move := range [][2]vlan{{home, lan}, {lan, wan}, {wan, home}} {
		next := w.rollOut(last, move[1])
		w.awaitReplaced(next, last.interfaces["eth0"])
		w.awaitPool(move[0].pool, "counts no address", func(p *v2beta1.SpiderIPPool) bool {
			return p.Status.AllocatedIPCount != nil && *p.Status.AllocatedIPCount == 0
		})
		last = next
	}
}

func (w *workload) changesInterfaces() {
	home, a, b, c := w.vlan("home", 1), w.vlan("a", 2), w.vlan("b", 3), w.vlan("c", 4)
	p := w.up(home, a, b)
	p = w.rollOut(p, home, b, a)    // two swap
	p = w.rollOut(p, home, c, b, a) // one is inserted before them
	p = w.rollOut(p, a, c, b, home) // eth0 swaps too
	p = w.rollOut(p, a, b, home)    // one is removed before the others
	w.down(p)
	renamed := b
	renamed.name = "renamed"
	if next := w.up(a, renamed, home); !maps.Equal(next.interfaces, p.interfaces) {
		w.Errorf("with another name of one network the pod has %v, and the last one had %v", next.interfaces, p.interfaces)
	}
}

// upgrade restarts the agent of a pod, with the records that an earlier release would have left. These have the network
// in the entries of the journal at most.
func (w *workload) upgrade(p *instance, inEntries bool) {
	w.Helper()
	without := func(detail json.RawMessage) json.RawMessage {
		var fields map[string]json.RawMessage
		w.must(json.Unmarshal(detail, &fields))
		delete(fields, "network")
		delete(fields, "link")
		delete(fields, "podOrder")
		return apitest.Must[[]byte](w.T)(json.Marshal(fields))
	}
	p.on.end()
	w.rewriteJournal(p.on, func(e *lessee.Entry) {
		if e.Detail = without(e.Detail); !inEntries {
			e.Network = ""
		}
	})
	e := w.endpoint()
	for i, a := range e.Addresses {
		e.Addresses[i].Detail = without(a.Detail)
	}
	w.did(w.store.PutEndpoint(w.Context(), e))
	w.start(p.on)
}

func (w *workload) upgradesWithoutNetwork() {
	home, lan := w.vlan("home", 1), w.vlan("lan", 2)
	last := w.up(home)
	for _, network := range []vlan{home, lan} {
		w.down(last)
		w.upgrade(last, false)
		next := w.up(network)
		if stays := maps.Equal(next.interfaces, last.interfaces); stays != (network == home) {
			w.Errorf("in network %s the pod has %v, and the last one had %v", network.name, next.interfaces, last.interfaces)
		}
		last = next
	}
}

func (w *workload) upgradesWithNetwork() {
	home, lan := w.vlan("home", 1), w.vlan("lan", 2)
	p := w.up(home)
	w.upgrade(p, true)
	w.await("the endpoint records the network", func() bool {
		return slices.ContainsFunc(w.endpoint().Addresses, func(a lease.EndpointAddress) bool { return strings.Contains(string(a.Detail), `"network":"home"`) })
	})
	w.rollOut(p, lan)
}

// Without a pod no agent writes the endpoint, so it stays without the network.
func (r *scene) stoppedDuringUpgrade() {
	w := r.workload(variant{isMachine: true}, r.victim)
	home, lan := r.vlan("home", 1), r.vlan("lan", 2)
	last := w.up(home)
	w.down(last)
	w.upgrade(last, true)
	w.awaitReplaced(w.up(lan), last.has["home"])
	r.awaitPin(last.has["home"], "")
}

func (r *scene) migrationToAnotherNetwork() {
	w := r.workload(variant{isMachine: true, moves: true}, r.victim)
	home, from, to := r.vlan("home", 1), r.vlan("from", 2), r.vlan("to", 3)
	source := w.up(home, from)
	control := r.pod(source.on, r.tenant, "control", nil, ofMachine("control"))
	other := r.gets(source.on, control, "eth0", from.pool)
	target := w.launch([]vlan{home, to}, func(p *corev1.Pod) { p.Annotations["kubevirt.io/migrationJobName"] = "move" })
	if target.has["home"] != source.has["home"] || !to.subnet.Contains(target.has["to"]) {
		r.Fatalf("the machine migrates from %v to %v", source.has, target.has)
	}
	r.ends(source.on, control, "eth0")
	r.awaitPin(other, "") // the collector has judged the block
	r.wantPin(source.has["from"], w.name)
	w.down(source)
	r.awaitPin(source.has["from"], "")
	for _, addr := range target.has {
		r.wantPin(addr, w.name)
	}
}

// While the webhook does not answer, a pod starts without the networks of its namespace's group. The control is in a
// namespace without a group.
func (r *scene) withoutGroup() {
	r.did(r.kube.CoreV1().Namespaces().Patch(r.Context(), r.victim, types.MergePatchType,
		fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"storage"}}}`, admission.NetworkGroupAnnotationKeys()[1]), metav1.PatchOptions{}))
	home, storage := r.vlan("home", 1), r.vlan("storage", 2)
	w, control := r.workload(variant{moves: true}, r.victim), r.workload(variant{}, r.tenant)
	first, other := w.up(home, storage), control.up(home, storage)
	w.down(first)
	bare := w.launch([]vlan{home})
	r.await("the endpoint shows the pod", func() bool { return w.endpoint().PodUID == string(bare.UID) })
	control.rollOut(other, home) // the collector has judged the block
	r.wantPin(first.has["storage"], w.name)
	w.down(bare)
	if next := w.up(home, storage); !maps.Equal(next.has, first.has) {
		r.Errorf("the pod has %v, and had %v before the outage", next.has, first.has)
	}
}
