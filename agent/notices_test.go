package agent

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestPodsAuthorIsToldWhatHasNoEffect(t *testing.T) {
	kept := lessee.Entry{
		Addr: netip.MustParseAddr("10.65.0.1"), Owner: lessee.Owner{PodUID: "u", Interface: "eth0"}, Sticky: true,
		Detail: json.RawMessage(`{"pool":"former","prefix":"10.65.0.1/24"}`),
	}
	named := selection.SelectedPools{IPv4: []*v2beta1.SpiderIPPool{{Name: "present"}}, From: "annotation ippool"}
	left := func(addr string) lease.Candidate {
		return lease.Candidate{Addr: netip.MustParseAddr(addr), Refusal: lease.LostByMove, Loss: "pool rack-1 is for other nodes"}
	}
	for name, test := range map[string]struct {
		annotations map[string]string
		of          assignmentOutcome
		want        string
	}{
		"a kept address of another pool":       {nil, assignmentOutcome{selected: named}, "AddressKept: eth0 keeps 10.65.0.1 of pool former, although annotation ippool names other pools"},
		"a kept address of another IP version": {nil, assignmentOutcome{selected: selection.SelectedPools{IPv6: named.IPv4, From: "annotation ippool"}}, "AddressKept: eth0 keeps 10.65.0.1 of pool former, although annotation ippool names other pools"},
		"a kept address of a default pool":     {nil, assignmentOutcome{selected: selection.SelectedPools{IPv4: named.IPv4, Default: true}}, ""},
		"a kept address of a pool for others":  {nil, assignmentOutcome{selected: selection.SelectedPools{IPv4: named.IPv4, Refused: []selection.PoolRefusal{{Pool: "former"}}}}, ""},
		"a kept address and a chosen one":      {nil, assignmentOutcome{selected: selection.SelectedPools{Chosen: []selection.StaticAddress{{Addr: netip.MustParseAddr("10.65.0.2"), From: "annotation ips"}}}}, "AddressKept: eth0 has 10.65.0.1, which this pod keeps, and annotation ips asks for 10.65.0.2"},
		"the chosen address":                   {nil, assignmentOutcome{selected: selection.SelectedPools{Chosen: []selection.StaticAddress{{Addr: kept.Addr}}}}, ""},
		"an address left behind":               {nil, assignmentOutcome{judged: []lease.Candidate{left("10.64.0.1")}}, "AddressReplaced: eth0 has 10.65.0.1 instead of 10.64.0.1 after its move: pool rack-1 is for other nodes"},
		"an address left behind of IPv6":       {nil, assignmentOutcome{judged: []lease.Candidate{left("fd00::1")}}, ""},
		"an address that ranks lower":          {nil, assignmentOutcome{judged: []lease.Candidate{{Addr: kept.Addr}, left("10.64.0.1")}}, ""},
		"an unknown key":                       {map[string]string{selection.PoolAnnotation: `{"ipv4":["known"],"ipv6pool":["six"]}`}, assignmentOutcome{selected: selection.SelectedPools{Last: true}}, `UnknownKey: annotation ipam.spidernet.io/ippool has unknown keys, which have no effect: "ipv6pool"`},
		"an unknown key at an earlier address": {map[string]string{selection.PoolAnnotation: `{"ipv4":["known"],"ipv6pool":["six"]}`}, assignmentOutcome{}, ""},
		"a key in capitals":                    {map[string]string{selection.PoolAnnotation: `{"ipv4":["known"],"IPV6":[]}`}, assignmentOutcome{selected: selection.SelectedPools{Last: true}}, ""},
		"a pod without owner that keeps":       {map[string]string{identity.KeepAnnotation: "true"}, assignmentOutcome{selected: selection.SelectedPools{Last: true}}, "AddressNotKept: annotation " + identity.KeepAnnotation + " has no effect: it is a bare pod"},
	} {
		test.of.pod, test.of.addresses = &corev1.Pod{Annotations: test.annotations}, []lessee.Entry{kept}
		var got string
		for _, n := range test.of.podWarnings(identity.AddressKeepingRules{}, func(_ netip.Addr, pool string) string { return pool }) {
			got += n.Reason + ": " + n.Text
		}
		if !strings.HasPrefix(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%s: the pod's author is told %q, want %q", name, got, test.want)
		}
	}
}

// mute connects to an API server that accepts connections and requests, and answers none while silent
// is set.
type mute struct {
	net.Conn
	silent *atomic.Bool
}

func (m mute) Read(b []byte) (int, error) {
	n, err := m.Conn.Read(b)
	for err == nil && m.silent.Load() {
		n, err = m.Conn.Read(b)
	}
	return n, err
}

func TestADDWithNoticesWaitsForNoAPIServer(t *testing.T) {
	s := startServer(t)
	var silent atomic.Bool
	s.config = rest.CopyConfig(s.config)
	s.config.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return mute{conn, &silent}, err
	}
	a := s.readyAgent(t, "mute")
	s.pool(t, a, "mute", v2beta1.IPPoolSpec{Subnet: "10.64.0.0/16", IPs: []string{"10.64.0.1-10.64.0.250"}})
	pods := map[string]*corev1.Pod{}
	for name, annotations := range map[string]map[string]string{
		"mute-first": nil,
		"mute-plain": nil,
		"mute-noticed": {
			identity.KeepAnnotation:    "true",
			selection.RoutesAnnotation: `[{"dst":"10.72.0.0/16","gw":"192.0.2.1"}]`,
			selection.PoolAnnotation:   `{"ipv4":["mute"],"ipv6pool":["six"]}`,
		},
	} {
		if annotations == nil {
			annotations = map[string]string{selection.PoolAnnotation: `{"ipv4":["mute"]}`}
		}
		pods[name] = s.podWith(t, "mute", name, annotations)
		eventually(t, func() bool { _, ok := a.pods.Cached("default", name); return ok }, "the agent sees pod %s", name)
	}
	took := func(name string) time.Duration {
		t.Helper()
		began := time.Now()
		if _, err := attempt(metrics.WithRequestCause(t.Context(), "add"), a, pods[name], name, "eth0"); err != nil {
			t.Fatal(err)
		}
		return time.Since(began)
	}
	took("mute-first") // the node leases addresses
	a.Events = kube.NewEventRecorder(t.Context(), a.Kube, "mute")
	a.Metrics.Requests.DeletePartialMatch(prometheus.Labels{"cause": "add"})
	silent.Store(true)
	plain, noticed := took("mute-plain"), took("mute-noticed")
	if requests := a.Metrics.Requests.DeletePartialMatch(prometheus.Labels{"cause": "add"}); requests > 0 || noticed > plain+time.Second {
		t.Errorf("while the API server does not answer, an ADD takes %s, and %s with three events to record; %d kinds of requests were waited for", plain, noticed, requests)
	}
	eventually(t, func() bool { return a.Metrics.Requests.DeletePartialMatch(prometheus.Labels{"resource": "events"}) > 0 }, "an event is sent")
}

func TestDELOfAFailedSandboxReportsAMissingMasterWithTheNodesNICs(t *testing.T) {
	s := startServer(t)
	a := s.readyAgentAt(t, "masterless", newTestTime())
	pod := s.pod(t, "masterless", "masterless")
	at := cni.Attachment{ContainerID: "c", Interface: "eth0", Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
	eventually(t, func() bool { return a.pods.IsStarting(at.Pod) }, "the agent knows the pod")
	for master, want := range map[string]string{"": "", "lo": "", "absent9": "NoNetwork network lan: node masterless has no interface absent9. Its NICs are "} {
		if _, err := a.handleCNIDel(t.Context(), &cni.DelRequest{Attachment: at, Network: "lan", Master: master}); err != nil {
			t.Fatal(err)
		}
		if events := strings.Join(recordedEvents(a), "; "); !strings.Contains(events, want) || (want == "") != (events == "") {
			t.Errorf("with the master %q, the events are %q", master, events)
		}
	}
}
