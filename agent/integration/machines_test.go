package integration

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// machinePlays show what KubeVirt 1.9 and its ipam-extensions do to machines. Names, annotations and owners are
// those of their sources.
func machinePlays() []play {
	var plays []play
	for _, p := range []struct {
		claim string
		run   func(*guest)
	}{
		{"WithAStaticAddressMigratesToAnotherNetwork", (*guest).movesWithStaticAddress},
		{"WithAnAnnotatedPoolMigratesToAnotherNetwork", (*guest).movesWithAnnotatedPool},
		{"WithAnIPAMClaimMigratesToAnotherNetwork", (*guest).movesWithIPAMClaim},
		{"ReleasesTheIPAMClaimOfARemovedNetwork", (*guest).losesNetworkWithIPAMClaim},
		{"WithCapitalsInNetworkNamesGetsEachIPAMClaim", (*guest).hasCapitals},
		{"KeepsItsAddressesWhenAMigrationRenamesItsInterfaces", (*guest).isRenamed},
		{"GetsANewInterfaceAlthoughItsAnnotationsAreOutdated", (*guest).replugs},
		{"ProbesOnlyNewAddressesInAMigration", (*guest).probesNewAddresses},
		{"FromElsewhereNeedsItsAddressNamed", (*guest).isReceived},
		{"IsSilencedOnEth0OnlyWithTheBindingBridge", (*guest).bindsFirstInterface},
		{"OfAPoolGetsTheStaticAddressOfItsOrdinal", (*guest).isInPool},
		{"ThatIsClonedIsToldOfTheCopiedAnnotation", (*guest).isCloned},
	} {
		plays = append(plays, play{"KubeVirt/Machine" + p.claim, func(r *scene) { p.run(r.guest()) }})
	}
	return plays
}

// guest is a virtual machine that moves between two nodes.
type guest struct {
	*scene
	name  string
	uid   types.UID
	nodes []*sceneNode
	// template has the annotations of the machine's template.
	template annotations
	launched int
}

func (r *scene) guest() *guest {
	r.settings.EnableIPConflictDetection = true
	return &guest{scene: r, name: "erp", nodes: []*sceneNode{r.node("one"), r.node("two")}, template: annotations{}}
}

// nic is a secondary network of a machine. The pod's interface has the hashed name unless ifname is set.
type nic struct {
	name string
	vlan
	ifname, claim string
}

func (n nic) podInterface() string {
	if n.ifname != "" {
		return n.ifname
	}
	return selection.KubeVirtInterfaceName(n.name)
}

// network is [scene.vlan] with a NetworkAttachmentDefinition.
func (g *guest) network(name string, id byte) vlan {
	g.did(g.store.Kube().Networks(g.victim).Create(g.Context(), &nadv1.NetworkAttachmentDefinition{
		Name: name,
		Spec: nadv1.NetworkAttachmentDefinitionSpec{Config: fmt.Sprintf(`{"name":%q,"allowPersistentIPs":true}`, name)},
	}, metav1.CreateOptions{}))
	return g.vlan(name, id)
}

// define writes the VirtualMachine and its instance with the given networks, which all have the binding bridge.
func (g *guest) define(nics ...nic) {
	var networks, interfaces []string
	for _, n := range nics {
		networks = append(networks, fmt.Sprintf(`{"name":%q,"multus":{"networkName":%q}}`, n.name, n.vlan.name))
		interfaces = append(interfaces, fmt.Sprintf(`{"name":%q,"bridge":{}}`, n.name))
	}
	g.defineAs(strings.Join(networks, ","), strings.Join(interfaces, ","))
}

func (g *guest) defineAs(networks, interfaces string) {
	g.Helper()
	spec := fmt.Sprintf(`{"networks":[%s],"domain":{"devices":{"interfaces":[%s]}}}`, networks, interfaces)
	apply := func(kind, spec string) []byte {
		return apitest.Must[[]byte](g.T)(g.kube.Discovery().RESTClient().Patch(types.ApplyPatchType).Param("fieldManager", "test").
			AbsPath("/apis/kubevirt.io/v1/namespaces", g.victim, strings.ToLower(kind)+"s", g.name).
			Body(fmt.Appendf(nil, `{"apiVersion":"kubevirt.io/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`, kind, g.name, spec)).DoRaw(g.Context()))
	}
	apply("VirtualMachineInstance", spec)
	var machine metav1.PartialObjectMetadata
	g.must(json.Unmarshal(apply("VirtualMachine", `{"template":{"spec":`+spec+`}}`), &machine))
	g.uid = machine.UID
}

// generateClaim creates an IPAMClaim as the ipam-extensions do, and then writes addresses to its status.
func (g *guest) generateClaim(name string, in vlan, addrs ...netip.Addr) {
	g.Helper()
	client := g.store.Kube().IPAMClaims(g.victim)
	claim, err := client.Create(g.Context(), &ipamclaim.IPAMClaim{Spec: ipamclaim.Spec{Network: in.name},
		Name: name, Labels: map[string]string{"kubevirt.io/vm": g.name}, Finalizers: []string{"kubevirt.io/persistent-ipam"},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "kubevirt.io/v1", Kind: "VirtualMachine", Name: g.name, UID: g.uid, Controller: new(true)}}}, metav1.CreateOptions{})
	g.must(err)
	for _, addr := range addrs {
		claim.Status.IPs = []string{addr.String() + "/24"}
		g.did(client.UpdateStatus(g.Context(), claim, metav1.UpdateOptions{}))
	}
}

func (g *guest) awaitClaim(name, reason string, addr netip.Addr) {
	g.Helper()
	g.await(fmt.Sprintf("IPAMClaim %s lists %s with the reason %s", name, addr, reason), func() bool {
		claim, err := g.store.Kube().IPAMClaims(g.victim).Get(g.Context(), name, metav1.GetOptions{})
		c := meta.FindStatusCondition(claim.Status.Conditions, ipamclaim.ConditionIPsAllocated)
		return err == nil && c != nil && c.Reason == reason && slices.Equal(claim.Status.Addresses(), []netip.Addr{addr})
	})
}

func (g *guest) hasClaim(name string) bool {
	_, err := g.store.Kube().IPAMClaims(g.victim).Get(g.Context(), name, metav1.GetOptions{})
	return !apierrors.IsNotFound(err)
}

// launcher is a pod of a guest.
type launcher struct {
	*corev1.Pod
	on   *sceneNode
	nics []nic
	// answers has the answered address of each network of the machine.
	answers map[string]cni.Address
}

func (l *launcher) addr(network string) netip.Addr { return l.answers[network].Prefix.Addr() }

func asTarget() annotations { return annotations{"kubevirt.io/migrationJobName": "move"} }

// create creates the machine's next pod, on the other node.
func (g *guest) create(more annotations, nics ...nic) *launcher {
	g.Helper()
	with := maps.Clone(g.template)
	maps.Copy(with, more)
	var elements []nadv1.NetworkSelectionElement
	for _, n := range nics {
		elements = append(elements, nadv1.NetworkSelectionElement{Namespace: g.victim, Name: n.vlan.name, InterfaceRequest: n.podInterface(), IPAMClaimReference: n.claim})
	}
	if len(elements) > 0 {
		with[nadv1.NetworkAttachmentAnnot] = string(apitest.Must[[]byte](g.T)(json.Marshal(elements)))
	}
	l := &launcher{on: g.nodes[g.launched%2], nics: nics, answers: map[string]cni.Address{}}
	g.launched++
	l.Pod = g.pod(l.on, g.victim, fmt.Sprint("virt-launcher-", g.launched), with, ofMachine(g.name), func(p *corev1.Pod) {
		if revision := with["pool"]; revision != "" {
			p.Labels["kubevirt.io/vm-pool-revision-name"] = revision
		}
	})
	return l
}

func (g *guest) add(l *launcher, n nic) (*cni.AddResult, error) {
	q := inLAN(l.Pod, n.podInterface(), n.pool)
	q.Network, q.Link = n.vlan.name, n.link
	return l.on.Add(g.Context(), q)
}

// start is create for a pod that gets an address of each of its networks, and runs.
func (g *guest) start(more annotations, nics ...nic) *launcher {
	g.Helper()
	l := g.create(more, nics...)
	for _, n := range nics {
		apitest.Eventually(g.T, func() string {
			got, err := g.add(l, n)
			if err != nil {
				return fmt.Sprintf("%s of %s gets no address: %v", n.name, l.Name, err)
			}
			l.answers[n.name] = got.Addresses[0]
			return ""
		})
		if !n.subnet.Contains(l.addr(n.name)) {
			g.Fatalf("%s has %s in network %s, whose subnet is %s", l.Name, l.addr(n.name), n.vlan.name, n.subnet)
		}
	}
	g.runs(l.Pod, g.ofAnotherIPAM())
	g.await("the endpoint shows "+l.Name, func() bool {
		e, err := g.store.Endpoint(g.Context(), g.victim, g.name)
		return err == nil && e.PodUID == string(l.UID) && len(e.Addresses) == len(nics)
	})
	return l
}

func (g *guest) stop(l *launcher) {
	g.Helper()
	var interfaces []string
	for _, n := range l.nics {
		interfaces = append(interfaces, n.podInterface())
	}
	g.ends(l.on, l.Pod, interfaces...)
}

// refuses waits until an ADD fails with the given words, and fails if one succeeds.
func (g *guest) refuses(l *launcher, n nic, words string) {
	g.Helper()
	apitest.Eventually(g.T, func() string {
		got, err := g.add(l, n)
		if err == nil {
			g.Fatalf("%s gets %+v, want an error with %q", l.Name, got.Addresses, words)
		}
		if !strings.Contains(err.Error(), words) {
			return fmt.Sprintf("the error is %q, want %q", err, words)
		}
		return ""
	})
}

// moves migrates the machine to another network, and once more within that network.
func (g *guest) moves(from, to vlan) {
	source := g.start(nil, nic{name: "lan", vlan: from})
	target := g.start(asTarget(), nic{name: "lan", vlan: to})
	g.wantPin(source.addr("lan"), g.name)
	g.stop(source)
	g.awaitPin(source.addr("lan"), "")
	if next := g.start(asTarget(), nic{name: "lan", vlan: to}); next.addr("lan") != target.addr("lan") {
		g.Errorf("the machine migrates from %s to %s", target.addr("lan"), next.addr("lan"))
	}
}

func (g *guest) movesWithStaticAddress() {
	g.define()
	g.template[selection.AddressesAnnotation] = fmt.Sprintf(`{"lan":[%q]}`, g.addr(120, 5))
	g.moves(g.vlan("vlan-120", 120), g.vlan("vlan-130", 130))
}

func (g *guest) movesWithAnnotatedPool() {
	g.define()
	from := g.vlan("vlan-120", 120)
	g.template[selection.PoolListAnnotation] = fmt.Sprintf(`[{"interface":"lan","ipv4":[%q]}]`, from.pool)
	g.moves(from, g.vlan("vlan-130", 130))
}

func (g *guest) movesWithIPAMClaim() {
	from := nic{name: "lan", vlan: g.network("vlan-120", 120), claim: "erp.lan"}
	to := nic{name: "lan", vlan: g.network("vlan-130", 130), claim: "erp.lan"}
	g.define(from)
	g.generateClaim("erp.lan", from.vlan)
	source := g.start(nil, from)
	g.awaitClaim("erp.lan", "SuccessfulAllocation", source.addr("lan"))
	g.define(to)
	target := g.start(asTarget(), to)
	g.awaitClaim("erp.lan", "NetworkChanged", source.addr("lan"))
	g.wantPin(source.addr("lan"), g.name)
	g.stop(source)
	g.await("the IPAMClaim of the old network is gone", func() bool { return !g.hasClaim("erp.lan") })
	g.awaitPin(source.addr("lan"), "")
	g.generateClaim("erp.lan", to.vlan)
	g.stop(target)
	g.start(nil, to)
	g.awaitClaim("erp.lan", "SuccessfulAllocation", target.addr("lan"))
}

// The controls are an IPAMClaim of a network that the machine has, and one that a user has written.
func (g *guest) losesNetworkWithIPAMClaim() {
	lan := nic{name: "lan", vlan: g.network("vlan-120", 120), claim: "erp.lan"}
	backup := nic{name: "backup", vlan: g.network("vlan-130", 130), claim: "erp.backup"}
	later := nic{name: "Later_On", vlan: backup.vlan}
	g.define(lan, backup, later)
	g.generateClaim("erp.lan", lan.vlan)
	g.generateClaim("erp.backup", backup.vlan, g.addr(130, 1))
	g.generateClaim("erp.later.on", backup.vlan, g.addr(130, 2))
	g.claim(g.victim, "erp.own", backup.vlan.name, g.addr(130, 3))
	g.stop(g.start(nil, lan, backup))
	g.define(lan, later)
	g.start(nil, lan)
	g.awaitPin(g.addr(130, 1), "")
	g.wantPin(g.addr(130, 2), "erp.later.on")
	g.wantPin(g.addr(130, 3), "erp.own")
	if g.hasClaim("erp.backup") || !g.hasClaim("erp.lan") || !g.hasClaim("erp.later.on") || !g.hasClaim("erp.own") {
		g.Error("erp.backup is not the only IPAMClaim that is gone")
	}
}

// The ipam-extensions name the last IPAMClaim of a network for all interfaces in it.
func (g *guest) hasCapitals() {
	in := g.network("vlan-120", 120)
	nics := []nic{{name: "FrontEnd", vlan: in}, {name: "LAN1", vlan: in}, {name: "Back_End", vlan: in}}
	g.define(nics...)
	for i, name := range []string{"erp.frontend", "erp.lan1", "erp.back.end"} {
		nics[i].claim = "erp.back.end"
		g.generateClaim(name, in, g.addr(120, byte(3+i)))
	}
	l := g.start(nil, nics...)
	for i, n := range nics {
		if want := g.addr(120, byte(3+i)); l.addr(n.name) != want {
			g.Errorf("%s has %s, want %s", n.name, l.addr(n.name), want)
		}
	}
}

// The target's ADDs come in the other order, so that no interface gets its address by luck.
func (g *guest) isRenamed() {
	in := g.vlan("vlan-120", 120)
	g.define()
	source := g.start(nil, nic{name: "front", vlan: in, ifname: "net1"}, nic{name: "back", vlan: in, ifname: "net2"})
	front, back := nic{name: "front", vlan: in}, nic{name: "back", vlan: in}
	target := g.create(asTarget(), front, back)
	for _, n := range []nic{back, front} {
		got, err := g.add(target, n)
		if g.must(err); got.Addresses[0].Prefix.Addr() != source.addr(n.name) {
			g.Errorf("%s had %s, and gets %s", n.name, source.addr(n.name), got.Addresses[0].Prefix)
		}
	}
}

func (g *guest) replugs() {
	lan, old, fresh := nic{name: "lan", vlan: g.vlan("a", 1)}, nic{name: "old", vlan: g.vlan("b", 2)}, nic{name: "fresh", vlan: g.vlan("c", 3)}
	g.define()
	g.template[selection.AddressesAnnotation] = fmt.Sprintf(`{"lan":[%q],"old":[%q]}`, g.addr(1, 5), g.addr(2, 5))
	g.template[selection.PoolListAnnotation] = fmt.Sprintf(`[{"interface":"lan","ipv4":[%q]},{"interface":"old","ipv4":[%q]}]`, lan.pool, old.pool)
	g.start(nil, lan, old)
	if target := g.start(asTarget(), lan, fresh); target.addr("lan") != g.addr(1, 5) {
		g.Errorf("lan has %s after the migration", target.addr("lan"))
	}
}

func (g *guest) probesNewAddresses() {
	lan, fresh := nic{name: "lan", vlan: g.vlan("a", 1)}, nic{name: "fresh", vlan: g.vlan("b", 2)}
	g.define()
	g.start(nil, lan)
	target := g.start(asTarget(), lan, fresh)
	again, err := g.add(target, fresh) // The runtime repeats an ADD whose probe has found a conflict.
	if g.must(err); target.answers["lan"].Probe != "" || target.answers["fresh"].Probe == "" || again.Addresses[0].Probe == "" {
		g.Errorf("the answers are %+v, and then %+v", target.answers, again.Addresses)
	}
}

func (g *guest) isReceived() {
	lan := nic{name: "lan", vlan: g.vlan("a", 1)}
	g.define()
	alone := g.create(asTarget(), lan)
	g.refuses(alone, lan, "name the guest's address")
	g.stop(alone)
	g.stop(g.start(nil, lan)) // The receiving machine has an address of its own, which the guest does not know.
	receiver := asTarget()
	receiver["kubevirt.io/create-migration-target"] = "true"
	unnamed := g.create(receiver, lan)
	g.refuses(unnamed, lan, "name the guest's address")
	g.stop(unnamed)
	receiver[selection.AddressesAnnotation] = fmt.Sprintf(`{"lan":[%q]}`, g.addr(1, 7))
	if got := g.start(receiver, lan).answers["lan"]; got.Prefix.Addr() != g.addr(1, 7) || got.Probe != "" {
		g.Errorf("the receiver gets %+v", got)
	}
	g.name = "renamed"
	g.define()
	g.refuses(g.create(receiver, lan), lan, "no live migration takes an address to another virtual machine")
}

func (g *guest) bindsFirstInterface() {
	const podNetwork = `{"name":"default","pod":{}}`
	eth0 := nic{vlan: g.vlan("a", 1), ifname: "eth0"}
	overridden := annotations{"v1.multus-cni.io/default-network": g.victim + "/a"}
	masqueraded := maps.Clone(overridden)
	masqueraded["traffic.sidecar.istio.io/kubevirtInterfaces"] = "k6t-eth0"
	for i, test := range []struct {
		networks, binding string
		with              annotations
		want              bool
	}{
		{podNetwork, `"masquerade":{}`, masqueraded, false},
		{podNetwork, `"passtBinding":{}`, overridden, false},
		{podNetwork, `"binding":{"name":"passt"}`, overridden, false},
		{podNetwork, `"bridge":{}`, overridden, true},
		{podNetwork, `"bridge":{}`, nil, true},
		{`{"name":"default","multus":{"networkName":"a","default":true}}`, `"bridge":{}`, overridden, true},
		{`{"name":"default","multus":{"networkName":"b"}}`, `"bridge":{}`, nil, false},
	} {
		g.name = fmt.Sprint("vm", i)
		g.defineAs(test.networks, `{"name":"default",`+test.binding+`}`)
		got, err := g.add(g.create(test.with), eth0)
		if g.must(err); got.Machine != test.want {
			g.Errorf("%s with %s and %v: eth0 is silenced: %t", test.networks, test.binding, test.with, got.Machine)
		}
	}
}

func (g *guest) isInPool() {
	lan := nic{name: "lan", vlan: g.vlan("a", 1)}
	g.template["pool"] = "web-1"
	g.template[selection.AddressesAnnotation] = fmt.Sprintf(`{"lan":[%q,%q]}`, g.addr(1, 7), g.addr(1, 4))
	for name, want := range map[string]netip.Addr{"web-0": g.addr(1, 7), "web-1": g.addr(1, 4)} {
		g.name = name
		g.define()
		if got := g.start(nil, lan).addr("lan"); got != want {
			g.Errorf("%s has %s, want %s", name, got, want)
		}
	}
}

func (g *guest) isCloned() {
	lan := nic{name: "lan", vlan: g.vlan("a", 1)}
	g.template[selection.AddressesAnnotation] = fmt.Sprintf(`{"lan":[%q]}`, g.addr(1, 7))
	g.define()
	g.start(nil, lan)
	g.name = "clone"
	g.define()
	g.refuses(g.create(nil, lan), lan, "template.annotationFilters")
}

// newSceneWithoutOtherKinds returns a scene whose API server has only Holdfast's kinds.
func newSceneWithoutOtherKinds(t *testing.T) *scene {
	config := apitest.Start(t)
	apitest.Grant(t, config, "")
	return newScene(t, config)
}

func TestMachinesAreServedWhereKubeVirtComesAfterHoldfast(t *testing.T) {
	if testing.Short() {
		t.Skip("short mode leaves whole agents out")
	}
	t.Parallel()
	r := newSceneWithoutOtherKinds(t)
	r.pool("early", r.addr(254, 1), 1) // The survey shows that the controller is at work.
	installOtherKinds(t, r.config)
	r.guest().losesNetworkWithIPAMClaim()
}

// A controller that polls for the CRD, or leaves the retries to its informer, needs up to 20 s and more.
func TestIPAMClaimIsSafeAsSoonAsItsCRDAppears(t *testing.T) {
	if testing.Short() {
		t.Skip("short mode leaves whole agents out")
	}
	t.Parallel()
	r := newSceneWithoutOtherKinds(t)
	pool, on := r.pool("p", r.addr(1, 1), 9), r.node("one")
	early := inLAN(r.pod(on, r.victim, "early", withClaim("import")), "net1", pool)
	_, err := on.Add(r.Context(), early)
	if err == nil || !strings.Contains(err.Error(), "install the CustomResourceDefinition "+ipamclaim.CRDName) {
		t.Errorf("without the CRD, the error is %v", err)
	}
	for _, addr := range []netip.Addr{r.addr(1, 3), r.addr(1, 4)} {
		apitest.InstallKind(t, r.config, []byte(apitest.IPAMClaims))
		r.claim(r.victim, "import", "lan", addr)
		written := time.Now()
		r.awaitPin(addr, "import")
		took := time.Since(written)
		if t.Logf("%s is pinned after %s", addr, took); took > 5*time.Second {
			t.Error("that is too late, even for a busy host")
		}
		r.did(r.kube.Discovery().RESTClient().Delete().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", ipamclaim.CRDName).DoRaw(r.Context()))
		r.awaitPin(addr, "")
		r.await("the CRD is gone", func() bool { return r.store.Defined(r.Context(), ipamclaim.CRDName) != nil })
	}
	apitest.InstallKind(t, r.config, []byte(apitest.IPAMClaims))
	r.claim(r.victim, "import", "lan", r.addr(1, 5))
	r.await("the refused pod gets its claim's address", func() bool {
		got, err := on.Add(r.Context(), early)
		return err == nil && got.Addresses[0].Prefix.Addr() == r.addr(1, 5)
	})
}
