package endpoints

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// A scene has the facts about default/web-0 on node a, and the answers to what next may need. The pod, if any, has the
// UID "u". Its eth0 has the address 10.0.0.1, and its net1 has 10.0.0.2.
type scene struct {
	facts
	block     lease.Block
	podOnAPI  lease.PodAt
	sandboxes []netip.Addr
	failing   string
}

// A step changes a scene.
type step func(*scene)

var addrOf = map[string]netip.Addr{"eth0": netip.MustParseAddr("10.0.0.1"), "net1": netip.MustParseAddr("10.0.0.2")}

func statelessPod(s *scene) {
	s.pod = &corev1.Pod{Namespace: "default", Name: "web-0", UID: "u"}
}

func setPod(s *scene) {
	statelessPod(s)
	s.pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "web", UID: "set", Controller: new(true)}}
}

func runsWith(addr string) step {
	return func(s *scene) { s.pod.Status = corev1.PodStatus{PodIP: addr, PodIPs: []corev1.PodIP{{IP: addr}}} }
}

func annotated(key, value string) step {
	return func(s *scene) { metav1.SetMetaDataAnnotation(&s.pod.ObjectMeta, key, value) }
}

func finished(s *scene) { s.pod.Status.Phase = corev1.PodSucceeded }
func leaving(s *scene)  { s.pod.DeletionTimestamp = &metav1.Time{} }
func inDoubt(s *scene)  { s.hasUnansweredUpdate = true }

func on(o occasion) step     { return func(s *scene) { s.occasion = o } }
func fails(need string) step { return func(s *scene) { s.failing = need } }

// cached is an endpoint that was written for the pod with this UID.
func cached(uid string, sticky bool, interfaces ...string) step {
	return func(s *scene) {
		s.wasCached, s.stored = true, lease.Endpoint{Namespace: "default", Pod: "web-0", Version: "1", PodUID: uid, Node: "a", Sticky: sticky}
		for _, ifname := range interfaces {
			s.stored.Addresses = append(s.stored.Addresses, lease.EndpointAddress{Interface: ifname, Addr: addrOf[ifname], Detail: []byte("{}")})
		}
	}
}

func journalHas(state lessee.State, sticky bool, ifname string) step {
	return func(s *scene) {
		s.journal = append(s.journal, lessee.Entry{
			Addr: addrOf[ifname], State: state, Sticky: sticky, Namespace: "default", Pod: "web-0", Container: "c",
			Owner: lessee.Owner{PodUID: "u", Interface: ifname}, Detail: []byte("{}"),
		})
		s.journal[len(s.journal)-1].NamePhase()
	}
}

func pinned(ifname string) step {
	return func(s *scene) {
		e := lessee.Entry{Namespace: "default", Pod: "web-0", Sticky: true, Owner: lessee.Owner{Interface: ifname}}
		s.block.Claim(s.node, 0b110)
		if err := s.block.Pin(s.node.UID, addrOf[ifname], e.Identity()); err != nil {
			panic(err)
		}
	}
}

// play calls next until it needs nothing. It returns the needs, and then the result.
func play(t *testing.T, steps []step) string {
	t.Helper()
	block, err := lease.NewBlock(lease.BlockOf(addrOf["eth0"]))
	if err != nil {
		t.Fatal(err)
	}
	s := &scene{block: block, podOnAPI: lease.PodAt{UID: "u", Node: "a"},
		subject: subject{"default", "web-0", "web-0", queued}, isCacheFilled: true,
		node: lease.Node{Name: "a", UID: "a"}, identities: identity.AddressKeepingRules{StatefulSets: true},
		isSurveyed: block.Prefix().Contains, blocks: map[netip.Prefix]fact[lease.Block]{}}
	s.detailOf = func(addr netip.Addr) json.RawMessage {
		return map[bool][]byte{true: []byte("{}")}[block.Prefix().Contains(addr)]
	}
	for _, change := range steps {
		change(s)
	}
	if s.entries = entriesForEndpoint(s.where(s.isOfPod)); s.pod != nil {
		s.id = s.identities.IdentityOf(s.pod)
	}
	var words []string
	asked := func(need string) error {
		if slices.Contains(words, need+"?") {
			t.Fatalf("next asks twice: %v", words)
		}
		words = append(words, need+"?")
		return map[string]error{s.failing: errors.New("no answer")}[need]
	}
	for before := fmt.Sprint(s.stored, s.journal); ; {
		d, missing, err := next(&s.facts)
		if after := fmt.Sprint(s.stored, s.journal); after != before {
			t.Fatalf("next has changed its facts from %s to %s", before, after)
		}
		switch {
		case missing == nil:
			return strings.Join(append(words, describe(&d, err)...), " ")
		case missing.fact == &s.read:
			s.read = answer(s.stored, asked("endpoint"))
		case missing.fact == &s.podAt:
			s.podAt = answer(s.podOnAPI, asked("pod"))
		case missing.fact == &s.inSandboxes:
			s.inSandboxes = answer(s.sandboxes, asked("sandboxes"))
		default:
			s.blocks[block.Prefix()] = answer(s.block, asked("block"))
		}
	}
}

func describe(d *draft, err error) []string {
	words := []string{map[action]string{leave: "leave", put: "put", remove: "remove", forget: "forget"}[d.action]}
	if d.action == put {
		words = append(words, fmt.Sprintf("%s@%s", d.PodUID, d.Node), map[bool]string{true: "kept", false: "stateless"}[d.Sticky])
		for _, a := range d.Addresses {
			words = append(words, a.Interface)
		}
	}
	for _, e := range d.unassign {
		words = append(words, "unassign:"+e.Owner.Interface)
	}
	for _, addr := range d.confirmed {
		words = append(words, "confirm:"+addr.String())
	}
	if err != nil {
		words = append(words, "retry")
	}
	return words
}

type claims map[string]struct {
	steps []step
	want  string
}

func (c claims) check(t *testing.T) {
	for name, claim := range c {
		t.Run(name, func(t *testing.T) {
			if got := play(t, claim.steps); got != claim.want {
				t.Errorf("got %q, want %q", got, claim.want)
			}
		})
	}
}

func TestEndpointListsWhatTheJournalAssigns(t *testing.T) {
	plain, kept := journalHas(lessee.Assigned, false, "eth0"), journalHas(lessee.Assigned, true, "eth0")
	twoNetworks := annotated("k8s.v1.cni.cncf.io/networks", "lan")
	claims{
		"a new stateless pod costs no read":      {[]step{statelessPod, plain}, "put u@a stateless eth0"},
		"unless the cache is not filled":         {[]step{statelessPod, plain, func(s *scene) { s.isCacheFilled = false }}, "endpoint? put u@a stateless eth0"},
		"another node may know a name":           {[]step{setPod, kept}, "endpoint? put u@a kept eth0"},
		"up to date":                             {[]step{setPod, kept, cached("u", true, "eth0")}, "leave"},
		"up to date, but an update may land":     {[]step{statelessPod, plain, cached("u", false, "eth0"), inDoubt}, "put u@a stateless eth0"},
		"an interface is missing":                {[]step{statelessPod, plain, journalHas(lessee.Assigned, false, "net1"), cached("u", false, "eth0")}, "put u@a stateless eth0 net1"},
		"an interface too many":                  {[]step{statelessPod, plain, cached("u", false, "eth0", "net1")}, "put u@a stateless eth0"},
		"the next pod has yet to ask for net1":   {[]step{setPod, twoNetworks, kept, cached("earlier", true, "eth0", "net1")}, "pod? put u@a kept eth0 net1"},
		"the next pod has no net1":               {[]step{setPod, kept, cached("earlier", true, "eth0", "net1")}, "pod? put u@a kept eth0"},
		"a newer pod has the name":               {[]step{setPod, kept, cached("newer", true, "eth0"), func(s *scene) { s.podOnAPI.UID = "newer" }}, "pod? leave"},
		"the watch lacks the pod":                {[]step{plain, cached("u", false, "eth0")}, "leave retry"},
		"stateless pods get none":                {[]step{statelessPod, plain, func(s *scene) { s.stickyOnly = true }}, "leave"},
		"an adopted pod's pins are not yet made": {[]step{setPod, plain, on(pinningFailed)}, "leave"},
	}.check(t)
}

func TestEndpointLosesWhatItsPodDoesNotUse(t *testing.T) {
	declines, elsewhere, cooling := annotated(identity.KeepAnnotation, "false"), runsWith("192.168.0.1"), journalHas(lessee.Cooling, false, "eth0")
	claims{
		"a pod declines the addresses of its name": {[]step{setPod, declines, cached("earlier", true, "eth0")}, "endpoint? pod? put u@a kept"},
		"but is gone":                                    {[]step{setPod, declines, cached("earlier", true, "eth0"), func(s *scene) { s.podOnAPI = lease.PodAt{} }}, "endpoint? pod? leave"},
		"another IPAM serves the next pod":               {[]step{setPod, elsewhere, cached("earlier", true, "eth0")}, "endpoint? pod? put u@a kept"},
		"the next pod has not started":                   {[]step{setPod, cached("earlier", true, "eth0")}, "leave"},
		"a stateless pod has finished":                   {[]step{statelessPod, finished, cached("u", false, "eth0")}, "endpoint? remove"},
		"it leaves, and has released its address":        {[]step{statelessPod, leaving, cooling, cached("u", false, "eth0")}, "remove"},
		"it leaves, and may use one of another IPAM":     {[]step{statelessPod, leaving, cooling, cached("u", false, "eth0", "net1"), func(s *scene) { s.readiness = lessee.ErrNotStarted }}, "leave"},
		"it leaves, and has ended":                       {[]step{statelessPod, leaving, finished, cached("u", false, "eth0", "net1")}, "remove"},
		"the pod of a StatefulSet leaves":                {[]step{setPod, leaving, finished, journalHas(lessee.Retained, true, "eth0"), cached("u", true, "eth0")}, "endpoint? leave"},
		"a stateless pod is bound to another node":       {[]step{cached("u", false, "eth0"), func(s *scene) { s.podOnAPI.Node = "b" }}, "pod? remove"},
		"it is gone, so Kubernetes deletes the endpoint": {[]step{cached("u", false, "eth0"), func(s *scene) { s.podOnAPI = lease.PodAt{} }}, "pod? forget"},
	}.check(t)
}

func TestMissingEndpointIsMadeAgain(t *testing.T) {
	retained := journalHas(lessee.Retained, true, "eth0")
	earlierNode := func(s *scene) { s.block.Claim(lease.Node{Name: "a", UID: "earlier"}, 0b10) }
	claims{
		"from a retained address":                    {[]step{retained, pinned("eth0")}, "endpoint? block? put u@a kept eth0"},
		"not without its pin":                        {[]step{retained}, "endpoint? block? leave"},
		"not over another pod's":                     {[]step{retained, pinned("eth0"), cached("later", true, "net1")}, "endpoint? leave"},
		"in place of that of a pod that was adopted": {[]step{setPod, finished, retained, pinned("eth0"), cached("u", false, "eth0")}, "endpoint? block? put u@a kept eth0"},
		"from the status, after a new Node":          {[]step{statelessPod, runsWith("10.0.0.1"), earlierNode}, "block? endpoint? put u@a stateless eth0"},
		"not if no earlier Node has leased it":       {[]step{statelessPod, runsWith("10.0.0.1")}, "block? leave"},
		"after a restore of etcd":                    {[]step{retained, cached("earlier", true, "net1"), on(etcdRestored)}, "endpoint? put u@a kept net1 eth0"},
		"not if the snapshot has it":                 {[]step{retained, cached("u", true, "eth0"), on(etcdRestored)}, "endpoint? leave"},
	}.check(t)
}

func TestAddressStaysOnlyIfItIsBorneOut(t *testing.T) {
	running := []step{setPod, annotated("k8s.v1.cni.cncf.io/networks", "lan"), runsWith("10.0.0.1"), journalHas(lessee.Assigned, true, "eth0")}
	with := func(more ...step) []step { return slices.Concat(running, more) }
	both, requested := cached("u", true, "eth0", "net1"), func(s *scene) { s.stored.Requested = []netip.Addr{addrOf["net1"]} }
	confirmed := func(s *scene) { s.confirmed = []netip.Addr{addrOf["net1"]} }
	// The journal was lost while the endpoint listed net1, which the pod no longer has.
	assumed := func(more ...step) []step {
		return slices.Concat([]step{setPod, runsWith("10.0.0.1"), journalHas(lessee.Assigned, true, "eth0"), journalHas(lessee.Assigned, true, "net1"), both, func(s *scene) {
			s.canSearchSandboxes, s.journal[1].Container = true, lessee.UnknownSandbox
			s.journal[1].Enter(lessee.PhaseSandboxUnknown)
		}}, more)
	}
	claims{
		"by its pin":                             {with(both, pinned("net1")), "endpoint? block? leave confirm:10.0.0.2"},
		"which is read once":                     {with(both, confirmed), "leave"},
		"for each version":                       {with(cached("u", true, "net1"), confirmed), "endpoint? block? put u@a kept eth0"},
		"a failed read holds up no other rule":   {with(cached("u", true, "net1"), fails("block")), "endpoint? block? put u@a kept eth0 net1 retry"},
		"the journal shows it as released":       {[]step{statelessPod, journalHas(lessee.Cooling, false, "eth0"), cached("u", false, "eth0")}, "endpoint? put u@a stateless"},
		"a request that was granted":             {with(cached("", true, "net1"), requested, pinned("net1"), func(s *scene) { s.pod.Status.PodIP = "" }), "pod? block? put u@a kept eth0 net1"},
		"a request that was not":                 {with(cached("", true, "net1"), requested, func(s *scene) { s.pod.Status.PodIP = "" }), "pod? block? put u@a kept eth0"},
		"an assumed address that a sandbox has":  {assumed(func(s *scene) { s.sandboxes = []netip.Addr{addrOf["net1"]} }), "sandboxes? leave"},
		"an assumed address that no sandbox has": {assumed(), "sandboxes? put u@a kept eth0 unassign:net1"},
		"the sandboxes cannot be searched":       {assumed(fails("sandboxes")), "sandboxes? leave retry"},
	}.check(t)
}

// Whatever the check needs is asked for every half minute.
func TestPeriodicCheckTrustsTheCache(t *testing.T) {
	claims{
		"a finished pod without an endpoint": {[]step{statelessPod, finished, on(periodic)}, "leave"},
		"a finished pod with one":            {[]step{statelessPod, finished, cached("u", false, "eth0"), on(periodic)}, "remove"},
		"a pod that another IPAM serves":     {[]step{setPod, runsWith("192.168.0.1"), on(periodic)}, "leave"},
		"a pod between two sandboxes":        {[]step{setPod, journalHas(lessee.Retained, true, "eth0"), cached("u", true, "eth0"), on(periodic)}, "leave"},
		"a pod may wait for its own address": {[]step{setPod, annotated(identity.KeepAnnotation, "false"), on(periodic)}, "endpoint? leave"},
	}.check(t)
}
