package endpoints

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// The address of net1's other family is at another node, from where the next
// ADD takes it over: until then the endpoint is all that leads there.
func TestEndpointOfAPodKeepsTheFamilyThatALostJournalDoesNotTell(t *testing.T) {
	answered := func(ifname, addr, container string) lessee.Entry {
		e := lessee.Entry{Addr: netip.MustParseAddr(addr), State: lessee.Assigned, Sticky: true, Container: container, Owner: lessee.Owner{PodUID: "u", Interface: ifname}}
		e.NamePhase()
		return e
	}
	old := lease.Endpoint{Sticky: true, Addresses: []lease.EndpointAddress{
		{Interface: "net1", Addr: netip.MustParseAddr("10.0.0.1")}, {Interface: "net1", Addr: netip.MustParseAddr("fd00::1")},
		{Interface: "net2", Addr: netip.MustParseAddr("10.0.0.2")},
	}}
	pod := &corev1.Pod{Annotations: map[string]string{"k8s.v1.cni.cncf.io/networks": "a, b, c"}}
	for name, test := range map[string]struct {
		entry lessee.Entry
		want  string
	}{
		"a lost journal":               {answered("net1", "10.0.0.1", lessee.UnknownSandbox), "net1 10.0.0.1, net1 fd00::1, net2 10.0.0.2"},
		"another address of a family":  {answered("net1", "10.0.0.9", lessee.UnknownSandbox), "net1 10.0.0.9, net1 fd00::1, net2 10.0.0.2, was:net1 10.0.0.1"},
		"an ADD that has one family":   {answered("net1", "10.0.0.1", "c1"), "net1 10.0.0.1, net2 10.0.0.2, was:net1 fd00::1"},
		"an ADD of another interface":  {answered("net3", "10.0.0.3", "c1"), "net3 10.0.0.3, net1 10.0.0.1, net1 fd00::1, net2 10.0.0.2"},
		"a pod of no StatefulSet's":    {lessee.Entry{Addr: netip.MustParseAddr("10.0.0.3"), Owner: lessee.Owner{Interface: "net3"}}, "net3 10.0.0.3"},
		"a lost journal, of a v6 only": {answered("net1", "fd00::1", lessee.UnknownSandbox), "net1 fd00::1, net1 10.0.0.1, net2 10.0.0.2"},
	} {
		var got []string
		for _, a := range (&facts{pod: pod}).desiredEndpoint(old, []lessee.Entry{test.entry}).Addresses {
			got = append(got, a.Interface+" "+a.Addr.String())
		}
		if strings.Join(got, ", ") != test.want {
			t.Errorf("%s: the endpoint names %s, want %s", name, strings.Join(got, ", "), test.want)
		}
	}
}

func TestEndpointLosesTheInterfaceThatItsStatefulSetHasNoMore(t *testing.T) {
	first := lease.EndpointAddress{Interface: "eth0", Addr: netip.MustParseAddr("10.0.0.1")}
	old := lease.Endpoint{Sticky: true, Addresses: []lease.EndpointAddress{first, {Interface: "net1", Addr: netip.MustParseAddr("10.0.0.2")}}}
	entry := lessee.Entry{Addr: first.Addr, Phase: lessee.PhaseAnswered, State: lessee.Assigned, Sticky: true, Container: "c1", Owner: lessee.Owner{PodUID: "u", Interface: "eth0"}}
	for networks, want := range map[string]int{"": 1, "net": 2, "[": 2} {
		pod := &corev1.Pod{Annotations: map[string]string{"k8s.v1.cni.cncf.io/networks": networks}}
		if got := (&facts{pod: pod}).desiredEndpoint(old, []lessee.Entry{entry}).Addresses; len(got) != want {
			t.Errorf("a pod with the networks %q: the endpoint names %v, want %d addresses", networks, got, want)
		}
	}
}

// Halfway through the DEL of a pod with two families its endpoint names both:
// they are its identity's.
func TestEndpointNamesWhatIsRetainedOfAPodThatHasMore(t *testing.T) {
	entry := func(addr, uid string, state lessee.State) lessee.Entry {
		return lessee.Entry{
			Addr: netip.MustParseAddr(addr), State: state, Sticky: true, Namespace: "default", Pod: "web-0",
			Owner: lessee.Owner{PodUID: uid, Interface: "eth0"}, Detail: json.RawMessage(`{}`),
		}
	}
	for name, test := range map[string]struct {
		journal []lessee.Entry
		want    []string
	}{
		"both assigned":              {[]lessee.Entry{entry("10.0.0.1", "u", lessee.Assigned), entry("fd00::1", "u", lessee.Assigned)}, []string{"10.0.0.1", "fd00::1"}},
		"one passed over by a DEL":   {[]lessee.Entry{entry("10.0.0.1", "u", lessee.Assigned), entry("fd00::1", "u", lessee.Retained)}, []string{"10.0.0.1", "fd00::1"}},
		"both given back":            {[]lessee.Entry{entry("10.0.0.1", "u", lessee.Retained), entry("fd00::1", "u", lessee.Retained)}, nil},
		"another instead of it":      {[]lessee.Entry{entry("10.0.0.1", "u", lessee.Assigned), entry("10.0.0.2", "u", lessee.Retained)}, []string{"10.0.0.1"}},
		"retained of an earlier pod": {[]lessee.Entry{entry("10.0.0.1", "u", lessee.Assigned), entry("fd00::1", "earlier", lessee.Retained)}, []string{"10.0.0.1"}},
	} {
		disk := leasetest.NewDisk(nil).Open()
		if err := disk.Write(test.journal, nil); err != nil {
			t.Fatal(err)
		}
		l, err := lessee.New(lessee.Config{Node: lease.Node{Name: "a", UID: "a"}, Cluster: leasetest.NewCluster(nil), Disk: disk, Now: time.Now})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, e := range entriesForEndpoint(l.Where(func(e *lessee.Entry) bool { return e.Owner.PodUID == "u" })) {
			got = append(got, e.Addr.String())
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: names %v, want %v", name, got, test.want)
		}
	}
}

func TestEndpointOutlivesAPodWithOnePinnedAddress(t *testing.T) {
	for pinned := range 2 {
		journal := []lessee.Entry{
			{Addr: netip.MustParseAddr("10.0.0.1"), State: lessee.Assigned, Owner: lessee.Owner{Interface: "net1"}, Detail: json.RawMessage(`{}`)},
			{Addr: netip.MustParseAddr("10.5.0.1"), State: lessee.Assigned, Owner: lessee.Owner{Interface: "eth0"}, Detail: json.RawMessage(`{}`)},
		}
		journal[pinned].Sticky = true
		got := (&facts{pod: &corev1.Pod{}}).desiredEndpoint(lease.Endpoint{Sticky: true}, entriesForEndpoint(journal))
		if !got.Sticky || len(got.Addresses) != 2 {
			t.Errorf("%s is pinned, and the endpoint is %+v", journal[pinned].Addr, got)
		}
	}
}

func TestAnnotationKeepsNoAddressOnAnInterfaceWhoseAddWasAnswered(t *testing.T) {
	answered := lessee.Entry{
		Addr: netip.MustParseAddr("10.0.0.1"), Phase: lessee.PhaseAnswered, State: lessee.Assigned, Sticky: true, Container: "c1", Owner: lessee.Owner{PodUID: "u", Interface: "eth0"},
	}
	earlier := netip.MustParseAddr("10.0.0.2")
	old := lease.Endpoint{Sticky: true, Addresses: []lease.EndpointAddress{{Interface: "data", Addr: earlier}}}
	for ifname, isKept := range map[string]bool{"eth0": false, "net1": true} {
		pod := &corev1.Pod{Status: corev1.PodStatus{PodIP: "10.0.0.1", PodIPs: []corev1.PodIP{{IP: "10.0.0.1"}}}}
		pod.Annotations = map[string]string{"k8s.v1.cni.cncf.io/network-status": `[{"interface": "` + ifname + `", "ips": ["10.0.0.2"]}]`}
		if next := (&facts{pod: pod}).desiredEndpoint(old, []lessee.Entry{answered}); next.Has(earlier) != isKept {
			t.Errorf("the annotation lists %s on %s, and the endpoint has %v", earlier, ifname, next.Addresses)
		}
	}
}

func TestRequestThatTheJournalHasNeedsNoPinToBeRecorded(t *testing.T) {
	granted, undecided := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	answered := lessee.Entry{Addr: granted, Phase: lessee.PhaseAnswered, State: lessee.Assigned, Sticky: true, Container: "c1", Owner: lessee.Owner{PodUID: "u", Interface: "eth0"}}
	exported := lease.Endpoint{
		Sticky: true, Requested: []netip.Addr{granted, undecided},
		Addresses: []lease.EndpointAddress{{Interface: "eth0", Addr: granted}, {Interface: "net1", Addr: undecided}},
	}
	next := (&facts{pod: &corev1.Pod{}}).desiredEndpoint(exported, []lessee.Entry{answered})
	if !slices.Equal(next.Requested, []netip.Addr{undecided}) {
		t.Errorf("%v are still requests, want only %s", next.Requested, undecided)
	}
}
