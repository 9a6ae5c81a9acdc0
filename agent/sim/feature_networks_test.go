package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	"go4.org/netipx"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/ipam/ipamkeys"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Pods are in several networks, and the templates of StatefulSets and machines change their lists of networks in
// any way. The first interface may get its address from another IPAM.

// simNetwork is the configuration of a network at one time.
type simNetwork struct {
	name string
	// link is the master interface, and subnet has the IPv4 addresses that work there.
	link, subnet string
	// pool4 and pool6 are its pools, with commas.
	pool4, pool6 string
}

// simNet is the network of most pods.
func simNet() simNetwork { return simNetwork{"net", "ens1", "10.0.0.0/16", "four,overlapping", "six"} }

// simRenamed is [simNet] under another name.
func simRenamed() simNetwork {
	n := simNet()
	n.name = "renamed"
	return n
}

func simStorage() simNetwork { return simNetwork{"storage", "ens2", "10.1.0.0/24", "storage", ""} }

// simRewired is [simStorage] after a move to another link and subnet.
func simRewired() simNetwork { return simNetwork{"storage", "ens5", "10.5.0.0/24", "rewired", ""} }

// networks returns the networks that a pod of a namespace may have in this run.
func (h *sim) networks(namespace string) []simNetwork {
	all := []simNetwork{simNet(), simStorage()}
	if h.plays.networks {
		otherPool, sameLink := simStorage(), simStorage()
		otherPool.pool4 = "backup"
		sameLink.name, sameLink.pool4 = "backup", "backup"
		all = append(all, simRenamed(), otherPool, sameLink, simRewired())
	}
	if h.plays.tenant {
		closed := simNetwork{namespace, "ens4", "10.2.0.0/24", "only-" + namespace, ""}
		all = append(all, closed, closed)
	}
	if h.plays.subnets {
		all = append(all, simApps())
	}
	if h.plays.racks {
		all = append(all, simRacks(), simRacks(), simRacks())
	}
	if h.plays.parts {
		all = append(all, simRail(), simRail(), simRail())
	}
	return all
}

// addressIn returns one of the IPv4 addresses that a network usually has.
func (h *sim) addressIn(n simNetwork) netip.Addr {
	text := cmp.Or(map[string]string{simStorage().link: "10.1.0.1-10.1.0.6", simApps().link: "10.6.0.8-10.6.0.19", simRacks().link: "10.7.0.1-10.7.0.6"}[n.link], usual("four"))
	return oneOf(h, addressesOfSet([]netipx.IPRange{netipx.MustParseIPRange(text)})...)
}

// foundNetworks makes the namespaces, and the pools of all networks but [simNet].
func (h *sim) foundNetworks() {
	for _, name := range append(simNamespaces(), "victim") {
		namespace := &metav1.PartialObjectMetadata{Name: name, Labels: map[string]string{"team": name}}
		if h.plays.group && name == simNamespace {
			namespace.Annotations = map[string]string{admission.NetworkGroupAnnotationKeys()[1]: "group"}
		}
		h.api.Put("namespaces", namespace)
	}
	h.putSpec("storage", simStoragePool())
	if h.mode == modeOne {
		h.putPool(simWide().pool4, simWide().subnet, "10.9.0.0-10.9.0.255")
	}
	if h.plays.networks {
		h.putSpec("backup", v2beta1.IPPoolSpec{Subnet: "10.1.0.0/24", IPs: []string{"10.1.0.20-10.1.0.24"}})
		h.putSpec("rewired", v2beta1.IPPoolSpec{Subnet: "10.5.0.0/24", IPs: []string{"10.5.0.1-10.5.0.5"}})
	}
}

func simStoragePool() v2beta1.IPPoolSpec {
	return v2beta1.IPPoolSpec{Subnet: "10.1.0.0/24", IPs: []string{"10.1.0.1-10.1.0.6"}}
}

// simTemplate has the networks of a pod by its interfaces. Without eth0, another IPAM serves that one.
type simTemplate map[string]simNetwork

// simFirst is the first interface.
const simFirst = "eth0"

// template returns a list of networks. No network is in it twice, except [simNet].
func (h *sim) template(namespace string, nics bool) simTemplate {
	t, all := simTemplate{}, h.networks(namespace)
	put := func(ifname string, n simNetwork) {
		twice := slices.ContainsFunc(slices.Collect(maps.Values(t)), func(o simNetwork) bool { return o.name == n.name })
		if !twice || n == simNet() {
			t[ifname] = n
		}
	}
	draw := func() simNetwork { return all[h.random.IntN(len(all))] }
	switch h.random.IntN(3) {
	case 0:
		put(simFirst, simNet())
	case 1:
		put(simFirst, draw())
	}
	for _, ifname := range []string{"net1", []string{"net2", "data"}[h.random.IntN(2)]}[:h.random.IntN(3)] {
		put(ifname, draw())
	}
	if h.plays.group && len(t.further()) == 0 {
		t["net1"] = simNet()
	}
	if nics && h.plays.nics {
		for _, n := range []simNetwork{simStorage(), draw()} {
			if n.name == n.pool4 && h.random.IntN(2) == 0 {
				put(simNICOf(n), n)
			}
		}
	}
	return t
}

// changed returns a template after a change: another one, or the same networks under each other's names.
func (h *sim) changed(t simTemplate, nics bool) simTemplate {
	further := t.further()
	if len(further) < 2 || h.random.IntN(2) == 0 {
		return h.template(simNamespace, nics)
	}
	next := maps.Clone(t)
	next[further[0]], next[further[1]] = t[further[1]], t[further[0]]
	if h.random.IntN(2) == 0 {
		delete(next, further[1])
	}
	return next
}

// interfaces returns the interfaces in the order of their ADDs: NICs, the first one, and the others.
func (t simTemplate) interfaces() []string {
	all := slices.DeleteFunc(slices.Sorted(maps.Keys(t)), func(ifname string) bool { return !dra.IsInterface(ifname) })
	if _, ok := t[simFirst]; ok {
		all = append(all, simFirst)
	}
	return append(all, t.further()...)
}

// further returns the interfaces of the annotation networks.
func (t simTemplate) further() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(t)), func(ifname string) bool { return ifname == simFirst || dra.IsInterface(ifname) })
}

// annotations returns the annotations of Multus. claim is the IPAMClaim of net1, empty for none.
func (t simTemplate) annotations(claim string) map[string]string {
	of := map[string]string{}
	if n, ok := t[simFirst]; ok && n != simNet() {
		of["v1.multus-cni.io/default-network"] = n.name
	}
	var list []nadv1.NetworkSelectionElement
	for _, ifname := range t.further() {
		element := nadv1.NetworkSelectionElement{Name: t[ifname].name, InterfaceRequest: ifname}
		if ifname == "net1" {
			element.IPAMClaimReference = claim
		}
		list = append(list, element)
	}
	if len(list) > 0 {
		of[nadv1.NetworkAttachmentAnnot] = simJSON(list)
	}
	return of
}

func simJSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(text)
}

func (t simTemplate) String() string {
	var each []string
	for _, ifname := range t.interfaces() {
		each = append(each, fmt.Sprintf("%s=%s(%s %s)", ifname, t[ifname].name, t[ifname].link, t[ifname].pool4))
	}
	return "[" + strings.Join(each, " ") + "]"
}

// attach gives a pod the interfaces of a template.
func (p *simPod) attach(t simTemplate) { p.networks, p.interfaces = t, t.interfaces() }

// pools returns the pools of an interface, in the IP versions that the pod asks for.
func (p *simPod) pools(ifname string) (v4, v6 []string) {
	n := p.networks[ifname]
	if p.v4 {
		v4 = strings.Split(n.pool4, ",")
	}
	if p.v6 && n.pool6 != "" {
		v6 = []string{n.pool6}
	}
	return v4, v6
}

// families returns the number of addresses of an interface.
func (p *simPod) families(ifname string) int {
	v4, v6 := p.pools(ifname)
	return min(len(v4), 1) + len(v6)
}

// changeNetworks changes the networks in a StatefulSet's template. Pods get the change when they are created again.
func (h *sim) changeNetworks() {
	s := h.sets[h.random.IntN(len(h.sets))]
	h.count("networks changed")
	if s.template == nil {
		s.single = !s.single && !h.plays.group
		h.logf("StatefulSet %s has no second network: %t", s.name, s.single)
		return
	}
	s.template = h.changed(s.template, true)
	h.logf("StatefulSet %s has the networks %s", s.name, s.template)
	if s.namesSubnet && s.exists {
		h.scale(s, s.start, s.replicas)
	}
	for _, name := range h.names() { // a rollout
		if p := h.pods[name]; p.set == s && !p.leaving && h.random.IntN(2) == 0 {
			h.leave(p)
		}
	}
}

// strand lets a StatefulSet's pod start without networks that its template has, now and then: the webhook that
// adds the networks of a group does not answer, or the runtime does not call Multus yet.
func (h *sim) strand(p *simPod) {
	switch further := p.networks.further(); {
	case !h.suffers(troubleInjection) || h.calm || len(p.static) > 0 || len(further) == 0:
	case h.plays.group && (h.uninjected == p.name || h.random.IntN(3) == 0):
		h.uninjected = ""
		h.count("networks not injected")
		t := maps.Clone(p.networks)
		maps.DeleteFunc(t, func(ifname string, _ simNetwork) bool { return slices.Contains(further, ifname) })
		p.attach(t)
		p.stranded = true
	case h.plays.networks && len(p.networks) == len(further) && h.random.IntN(8) == 0:
		h.count("Multus not called")
		p.interfaces, p.stranded, p.withoutMultus = nil, true, true
	}
}

// simRecorded is an address in the endpoint of an identity.
type simRecorded struct {
	namespace, identity string
	addr                netip.Addr
}

// noteRecords notes what the endpoints say of their addresses. A journal keeps its copy when the endpoint drops one.
func (h *sim) noteRecords() {
	for _, e := range h.storedEndpoints() {
		for _, a := range e.Addresses {
			h.lastRecords[simRecorded{e.Namespace, e.Pod, a.Addr}] = a.Detail
		}
	}
}

// checkNetwork fails if an interface is answered with an address that does not work in its network. A record that
// was placed ahead of an ADD lacks the link, until the endpoint is written again. One without a network can only be
// judged by the subnets of the interface's pools, and these may be deleted.
func (h *sim) checkNetwork(p *simPod, ifname string, addr netip.Addr) {
	n := p.networks[ifname]
	works := addr.Is4() && netip.MustParsePrefix(n.subnet).Contains(addr) || addr.Is6() && n.pool6 != ""
	if _, err := h.ranges.Check(netip.PrefixFrom(addr, 24), netip.Addr{}, n.pool4); err != nil && !p.hostile() && !dra.IsInterface(ifname) {
		h.fail("the plugin rejects the answer for %s of %s: %v", ifname, p.name, err)
	}
	h.noteRecords()
	was, _ := cluster.DecodeAddressConfig(h.lastRecords[simRecorded{p.namespace, p.identity(), addr}])
	lacksLink, cannotBeJudged := was.Network == n.name && was.Link == "", was.Network == "" && h.isEdited(n)
	if !works && (lacksLink || cannotBeJudged) {
		h.linkless[addr] = p.identity()
	}
	if !works && !p.hostile() && !h.allows(keptWithoutItsNetwork, h.linkless[addr] == p.identity()) {
		h.failOrCount("%s of %s is in network %s, and got %s, which does not work there", ifname, p.name, n.name, addr)
	}
}

// notePinsWithoutRecords notes the pins of a restored snapshot whose settings neither an endpoint nor a journal has.
func (h *sim) notePinsWithoutRecords() {
	for _, b := range h.storedBlocks() {
		for _, pin := range b.Pins {
			isRecord := func(e lessee.Entry) bool {
				return e.Addr == pin.Addr && e.PoolKnown() && e.Sticky && pin.Identity.Same(e.Identity())
			}
			isInJournal := slices.ContainsFunc(h.nodes, func(n *simNode) bool { return slices.ContainsFunc(n.disk.Entries(), isRecord) })
			if e, _ := h.storedEndpoint(pin.Identity.Namespace, pin.Identity.Pod); !e.Has(pin.Addr) && !isInJournal {
				h.linkless[pin.Addr] = pin.Identity.Pod
			}
		}
	}
}

// lostRecords returns how many nodes have lost their journals since the cluster has last settled.
func (h *sim) lostRecords() int { return len(h.touched.journals) }

// restartIn deletes a StatefulSet's pod that runs in a network, and returns it. It returns nil if there is none.
func (h *sim) restartIn(n simNetwork) *simPod {
	p := h.some(func(p *simPod) bool {
		return p.set != nil && !p.leaving && p.sandbox.whole(p) && slices.Contains(slices.Collect(maps.Values(p.networks)), n)
	})
	if p != nil {
		h.leave(p)
	}
	return p
}

// missWebhook has a StatefulSet's pod created again while the webhook does not answer.
func (h *sim) missWebhook() {
	if p := h.restartIn(simStorage()); p != nil {
		h.uninjected = p.name
	}
}

// exclude leaves Whereabouts' key "exclude" in all networks.
func (h *sim) exclude(addr netip.Addr) {
	h.count("address excluded by the networks")
	h.ranges = ipamkeys.Ranges{{Exclude: []netip.Prefix{netip.PrefixFrom(addr, 32)}}}
}

func (h *sim) isExcluded(addr netip.Addr) bool {
	return slices.ContainsFunc(h.ranges, func(r ipamkeys.Range) bool { return slices.Contains(r.Exclude, netip.PrefixFrom(addr, 32)) })
}
