package holder

import (
	"encoding/json"
	"net/netip"
	"slices"
	"testing"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// anyJournal returns a Journal in which each address is one of a pool.
func anyJournal() *JournalRebuilder {
	return &JournalRebuilder{DetailOf: func(netip.Addr) json.RawMessage { return json.RawMessage(`{}`) }, Now: time.Unix(1000, 0)}
}

func TestOfTwoAddressesOfALostJournalThePodGoesOnWithItsStatus(t *testing.T) {
	tell := func(ifname, addr string, status, detail bool) journalEntryCandidate {
		r := journalEntryCandidate{entry: lessee.Entry{Addr: netip.MustParseAddr(addr), Owner: lessee.Owner{PodUID: "u", Interface: ifname}}, evidence: Evidence{InStatus: status}}
		if detail {
			r.entry.Detail = json.RawMessage(`{}`)
		}
		return r
	}
	for name, test := range map[string]struct {
		listed []journalEntryCandidate
		want   []string // those a sandbox may be answered with
	}{
		"they agree":                {[]journalEntryCandidate{tell("eth0", "10.0.0.1", true, true)}, []string{"10.0.0.1"}},
		"they differ":               {[]journalEntryCandidate{tell("eth0", "10.0.0.1", false, true), tell("eth0", "10.0.0.2", true, true)}, []string{"10.0.0.2"}},
		"nothing tells its pool":    {[]journalEntryCandidate{tell("eth0", "10.0.0.1", false, true), tell("eth0", "10.0.0.2", true, false)}, []string{"10.0.0.1"}},
		"another family":            {[]journalEntryCandidate{tell("eth0", "fd00::1", false, true), tell("eth0", "10.0.0.2", true, true)}, []string{"fd00::1", "10.0.0.2"}},
		"another interface":         {[]journalEntryCandidate{tell("net1", "10.0.0.1", false, true), tell("eth0", "10.0.0.2", true, true)}, []string{"10.0.0.1", "10.0.0.2"}},
		"the status has two":        {[]journalEntryCandidate{tell("eth0", "10.0.0.1", true, true), tell("eth0", "10.0.0.2", true, true)}, []string{"10.0.0.1"}},
		"no status to be listed of": {[]journalEntryCandidate{tell("eth0", "10.0.0.1", false, true)}, []string{"10.0.0.1"}},
	} {
		demoteEarlierSandboxAddresses(test.listed)
		var got []string
		for _, r := range test.listed {
			if r.entry.Detail != nil {
				got = append(got, r.entry.Addr.String())
			}
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: goes on with %v, want %v", name, got, test.want)
		}
	}
}

// What an earlier sandbox of the pod had on one interface, a later one may have
// on another, and the endpoint may not say so yet.
func TestAddressOfALostJournalIsOnTheInterfaceThatTheStatusTells(t *testing.T) {
	pod := &corev1.Pod{UID: "u", Annotations: map[string]string{
		nadv1.NetworkStatusAnnot: `[{"interface":"eth0","default":true,"ips":["10.0.0.1"]},{"interface":"net1","ips":["10.0.0.2"]}]`,
	}}
	pod.Status.PodIPs = []corev1.PodIP{{IP: "10.0.0.1"}}
	ep := lease.Endpoint{PodUID: "u", Addresses: []lease.EndpointAddress{
		{Interface: "eth0", Addr: netip.MustParseAddr("10.0.0.2"), Detail: json.RawMessage(`{}`)},
	}}
	listed := anyJournal().entryCandidatesForPod(pod, identity.AddressKeepingRules{}.IdentityOf(pod), &ep)
	demoteEarlierSandboxAddresses(listed)
	var got []string
	for _, r := range listed {
		if r.entry.Detail != nil {
			got = append(got, r.entry.Owner.Interface+" "+r.entry.Addr.String())
		}
	}
	slices.Sort(got)
	if want := []string{"eth0 10.0.0.1", "net1 10.0.0.2"}; !slices.Equal(got, want) {
		t.Errorf("the pod goes on with %v, want %v", got, want)
	}
	if kept := (&JournalRebuilder{all: listed}).Entries()[1]; kept.Addr != netip.MustParseAddr("10.0.0.2") || kept.Owner.Interface != "net1" {
		t.Errorf("%s is kept for %s, want 10.0.0.2 for net1", kept.Addr, kept.Owner.Interface)
	}
}

// What the status tells is of the last sandbox that was whole. The endpoint may be
// of the next one, which waits for its other interfaces.
func TestAddressOfALostJournalIsNotThatOfASandboxThatIsGone(t *testing.T) {
	pod := &corev1.Pod{UID: "u"}
	pod.Status.PodIPs = []corev1.PodIP{{IP: "10.0.0.1"}}
	ep := lease.Endpoint{PodUID: "u", Addresses: []lease.EndpointAddress{
		{Interface: "eth0", Addr: netip.MustParseAddr("10.0.0.2"), Detail: json.RawMessage(`{}`)},
	}}
	for ready, want := range map[corev1.ConditionStatus]string{corev1.ConditionTrue: "10.0.0.1", corev1.ConditionFalse: "10.0.0.2"} {
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReadyToStartContainers, Status: ready}}
		listed := anyJournal().entryCandidatesForPod(pod, identity.AddressKeepingRules{}.IdentityOf(pod), &ep)
		demoteEarlierSandboxAddresses(listed)
		for _, r := range listed {
			if goesOn := r.entry.Detail != nil; goesOn != (r.entry.Addr.String() == want) {
				t.Errorf("with a sandbox: %s; the pod goes on with %s: %t, want %s", ready, r.entry.Addr, goesOn, want)
			}
		}
	}
}

// A pod's status names the addresses of its last sandbox until it has another
// one, and by then they may be another pod's.
func TestOfTwoPodsOfALostJournalTheOneThatLostItsSandboxGivesWay(t *testing.T) {
	const addr = "10.0.0.1"
	for name, test := range map[string]struct {
		last   bool
		status bool // the other pod's
		want   string
	}{
		"it has a sandbox":                  {false, false, "first"},
		"it has lost it":                    {true, false, "second"},
		"it has lost it, the other says so": {true, true, "second"},
	} {
		j := JournalRebuilder{all: []journalEntryCandidate{
			{entry: lessee.Entry{Addr: netip.MustParseAddr(addr), Pod: "first"}, evidence: Evidence{InStatus: !test.last, Version: "9"}},
			{entry: lessee.Entry{Addr: netip.MustParseAddr(addr), Pod: "second"}, evidence: Evidence{InStatus: test.status, Version: "10"}},
		}}
		if got := j.Entries(); len(got) != 1 || got[0].Pod != test.want {
			t.Errorf("%s: the entries are %+v, want one of the %s", name, got, test.want)
		}
	}
}

// A StatefulSet has adopted the pod, and the journal was lost before the address was
// pinned.
func TestAddressOfALostJournalThatIsNotPinnedYetStaysItsPods(t *testing.T) {
	addr, node := netip.MustParseAddr("10.0.0.1"), lease.Node{Name: "a", UID: "a"}
	for name, test := range map[string]struct {
		plain, status bool
		pinnedTo      string
		want, sticky  bool
	}{
		"its endpoint goes with it":   {plain: true, want: true},
		"its status names it":         {status: true, want: true},
		"nothing says that it has it": {},
		"pinned":                      {plain: true, pinnedTo: "web-0", want: true, sticky: true},
		"pinned to another one":       {plain: true, status: true, pinnedTo: "web-1"},
	} {
		b := leasedBlock(t, node, addr)
		if test.pinnedTo != "" {
			if err := b.Pin(node.UID, addr, lease.Identity{Namespace: "default", Pod: test.pinnedTo, Interface: "eth0"}); err != nil {
				t.Fatal(err)
			}
		}
		c := journalEntryCandidate{endsWithPod: test.plain, listed: test.status, entry: lessee.Entry{
			Addr: addr, Namespace: "default", Pod: "web-0", Sticky: true, Owner: lessee.Owner{PodUID: "u", Interface: "eth0"},
		}}
		c.matchOwnerToPin(&corev1.Pod{Name: "web-0"}, []lease.Block{b})
		if got := EntryAgreesWithPins(&c.entry, []lease.Block{b}); got != test.want || got && c.entry.Sticky != test.sticky {
			t.Errorf("%s: the pod has it %t, as its identity's %t; want %t, %t", name, got, c.entry.Sticky, test.want, test.sticky)
		}
	}
}

func TestLostJournalFindsTheAddressOfAPodWhoseOwnerHasChanged(t *testing.T) {
	node, addr := lease.Node{Name: "a", UID: "node"}, netip.MustParseAddr("10.0.0.1")
	for name, c := range map[string]struct {
		now           identity.Identity
		pinnedTo      string
		found, sticky bool
	}{
		"it plays a machine now":            {identity.Identity{Name: "vm", Kind: identity.KindMachine, Pod: "p", Sticky: true}, "", true, false},
		"a StatefulSet has adopted it":      {identity.Identity{Name: "p", Sticky: true}, "", true, false},
		"it has left its StatefulSet":       {identity.Identity{Name: "p"}, "p", true, true},
		"it has left it to play a machine":  {identity.Identity{Name: "vm", Kind: identity.KindMachine, Pod: "p", Sticky: true}, "p", true, true},
		"the address is another identity's": {identity.Identity{Name: "p"}, "q", false, false},
	} {
		b := leasedBlock(t, node, addr)
		if c.pinnedTo != "" {
			b.Hold(addr, lease.Identity{Namespace: "tenant", Pod: c.pinnedTo, Interface: "eth0"})
		}
		pod := &corev1.Pod{Namespace: "tenant", Name: "p", UID: "u"}
		pod.Status.PodIPs = []corev1.PodIP{{IP: addr.String()}}
		j := anyJournal()
		j.Node, j.Blocks = node, []lease.Block{b}
		j.AddPod(pod, c.now, &lease.Endpoint{})
		got := j.Entries()
		if len(got) > 0 != c.found || c.found && (got[0].Pod != "p" || got[0].Kind != "" || got[0].Sticky != c.sticky) {
			t.Errorf("%s: the journal has %+v", name, got)
		}
	}
}

// leasedBlock returns a block in which a node leases the address.
func leasedBlock(t *testing.T, node lease.Node, addr netip.Addr) lease.Block {
	t.Helper()
	b, err := lease.NewBlock(lease.BlockOf(addr))
	if err != nil {
		t.Fatal(err)
	}
	b.Claim(node, 1<<lease.Offset(addr))
	return b
}

// annotatedPod returns a pod whose network-status annotation lists the address on net1. The pod's UID equals its name.
func annotatedPod(name string, addr netip.Addr, phase corev1.PodPhase) *corev1.Pod {
	return &corev1.Pod{
		Namespace: "default", Name: name, UID: types.UID(name), Annotations: map[string]string{
			nadv1.NetworkStatusAnnot: `[{"interface":"net1","ips":["` + addr.String() + `"]}]`,
		},
		Status: corev1.PodStatus{Phase: phase},
	}
}

func onNet1(addr netip.Addr) []lease.EndpointAddress {
	return []lease.EndpointAddress{{Interface: "net1", Addr: addr, Detail: json.RawMessage(`{}`)}}
}

func TestLostJournalAnswersNoPodWithTheAddressOfACopiedAnnotation(t *testing.T) {
	node, addr := lease.Node{Name: "a", UID: "a"}, netip.MustParseAddr("10.0.0.1")
	for name, c := range map[string]struct {
		phase    corev1.PodPhase
		endpoint lease.Endpoint
		answers  bool
	}{
		"the pod has never started":        {corev1.PodPending, lease.Endpoint{}, false},
		"an earlier pod's endpoint agrees": {corev1.PodPending, lease.Endpoint{PodUID: "earlier", Version: "1", Addresses: onNet1(addr)}, false},
		"the pod's own endpoint agrees":    {corev1.PodPending, lease.Endpoint{PodUID: "p", Version: "1", Addresses: onNet1(addr)}, true},
		"the pod runs":                     {corev1.PodRunning, lease.Endpoint{}, true},
	} {
		j := anyJournal()
		j.Node, j.Blocks = node, []lease.Block{leasedBlock(t, node, addr)}
		j.AddPod(annotatedPod("p", addr, c.phase), identity.Identity{Name: "p"}, &c.endpoint)
		if got := j.Entries(); len(got) != 1 || got[0].PoolKnown() != c.answers {
			t.Errorf("%s: the journal has %+v, want one entry that answers an ADD: %t", name, got, c.answers)
		}
	}
}

func TestLostJournalGivesTheAddressOfARunningPodToNoRestoredPod(t *testing.T) {
	node, addr := lease.Node{Name: "a", UID: "a"}, netip.MustParseAddr("10.0.0.1")
	own := lease.Endpoint{PodUID: "running", Version: "1", Addresses: onNet1(addr)}
	for name, c := range map[string]struct{ ofRestored, ofRunning lease.Endpoint }{
		"its endpoint was restored too":    {lease.Endpoint{Sticky: true, OwnerKind: "StatefulSet", Version: "2", Addresses: onNet1(addr)}, own},
		"its endpoint is an earlier pod's": {lease.Endpoint{PodUID: "earlier", Version: "2", Addresses: onNet1(addr)}, own},
		"neither pod has an endpoint":      {},
	} {
		j := anyJournal()
		j.Node, j.Blocks = node, []lease.Block{leasedBlock(t, node, addr)}
		j.AddPod(annotatedPod("restored", addr, corev1.PodPending), identity.Identity{Name: "restored"}, &c.ofRestored)
		j.AddPod(annotatedPod("running", addr, corev1.PodRunning), identity.Identity{Name: "running"}, &c.ofRunning)
		if got := j.Entries(); len(got) != 1 || got[0].Pod != "running" {
			t.Errorf("%s: the journal has %+v, want the address for the running pod", name, got)
		}
	}
}

func TestLostJournalBelievesNoRestoredEndpointInAClosedPool(t *testing.T) {
	node, addr := lease.Node{Name: "a", UID: "a"}, netip.MustParseAddr("10.0.0.1")
	j := anyJournal()
	j.Node, j.Blocks = node, []lease.Block{leasedBlock(t, node, addr)}
	j.NamespaceMayUse = func(string, netip.Addr) bool { return false }
	restored := lease.Endpoint{Sticky: true, OwnerKind: "StatefulSet", Version: "1", Addresses: onNet1(addr)}
	j.AddPod(annotatedPod("p", addr, corev1.PodPending), identity.Identity{Name: "p"}, &restored)
	if got := j.Entries(); len(got) > 0 {
		t.Errorf("the journal has %+v", got)
	}
}
