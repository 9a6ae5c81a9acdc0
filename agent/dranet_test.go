package agent

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	pernode "github.com/holdfast-ipam/holdfast/internal/feature/pernode/onnode"
	"github.com/holdfast-ipam/holdfast/internal/feature/rails/dranet"
	rails "github.com/holdfast-ipam/holdfast/internal/feature/rails/onnode"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// numbered returns the agent of a new node with a number.
func (s *realServer) numbered(t *testing.T, name string, number int) *life {
	t.Helper()
	l := &life{s: s, clock: newTestTime()}
	l.Agent = s.readyAgentAt(t, name, l.clock)
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{%q:"%d"}}}`, v2beta1.LabelNodeNumber, number)
	apitest.Must[*corev1.Node](t)(s.kube.CoreV1().Nodes().Patch(t.Context(), name, types.MergePatchType, patch, metav1.PatchOptions{}))
	eventually(t, func() bool { return len(l.ownNode.Cached().Labels) > 0 }, "the watch shows the number")
	return l
}

func (s *realServer) rail(t *testing.T, name, subnet string, length int32, on ...*life) {
	t.Helper()
	pool := apitest.Must[*v2beta1.SpiderIPPool](t)(apitest.CreatePool(t.Context(), on[0].Kinds, name, v2beta1.IPPoolSpec{
		Subnet: subnet, PerNode: &v2beta1.PerNode{PrefixLength: length, GatewayIndex: new(int32(1))}, Routes: []v2beta1.Route{{Dst: subnet}},
	}))
	for _, l := range on {
		s.seesSurveyed(t, l.Agent, pool)
	}
}

func (l *life) post(t *testing.T, path, body string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	featureOf[*rails.Feature](l.features).Handler().ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), "POST", path, strings.NewReader(body)))
	return answer
}

func (l *life) addNIC(t *testing.T, pod *corev1.Pod, device apitest.DRANETDevice, profile string) netip.Addr {
	t.Helper()
	answer := l.post(t, "/GetProfileConfig", device.GetRequest(pod, profile))
	var config dranet.NICConfig
	if err := json.Unmarshal(answer.Body.Bytes(), &config); err != nil || answer.Code != 200 {
		t.Fatalf("%d: %s", answer.Code, answer.Body)
	}
	return config.Interface.Addresses[0].Addr()
}

// leaves releases devices of a pod, and deletes it.
func (l *life) leaves(t *testing.T, pod *corev1.Pod, devices ...apitest.DRANETDevice) {
	t.Helper()
	for _, device := range devices {
		if answer := l.post(t, "/ReleaseProfileConfig", device.ReleaseRequest(pod)); answer.Code != 200 {
			t.Fatalf("%d: %s", answer.Code, answer.Body)
		}
	}
	l.s.deletePod(t, pod.Name)
	eventually(t, func() bool { _, ok := l.pods.Cached("default", pod.Name); return !ok }, "the watch shows that the pod is gone")
}

func TestCardHasItsAddressUntilItIsReleasedOrItsPodHasFinished(t *testing.T) {
	s := startServer(t)
	l := s.numbered(t, "cards", 3)
	s.rail(t, "cards-a", "10.180.0.0/16", 31, l)
	s.rail(t, "cards-b", "10.181.0.0/16", 31, l)
	pod := l.bear(t, "with-cards", false)
	request := apitest.PCIDevice(1).GetRequest(pod, "cards-a")
	first := l.post(t, "/GetProfileConfig", request).Body.String()
	const want = `{"interface":{"addresses":["10.180.0.6/31"],"arpIgnore":1,"arpAnnounce":2,"arpNotify":true},"routes":[{"destination":"10.180.0.0/16","gateway":"10.180.0.7"},`
	if again := l.post(t, "/GetProfileConfig", request).Body.String(); !strings.HasPrefix(first, want) || strings.Contains(first, "0.0.0.0/0") || again != first {
		t.Fatalf("the answers are %s and %s", first, again)
	}
	a, b := l.addNIC(t, pod, apitest.PCIDevice(1), "cards-a"), l.addNIC(t, pod, apitest.PCIDevice(2), "cards-b")
	for body, status := range map[string]int{"{": 400, `{"claim_uid": "of 1.4"}`: 400, apitest.PCIDevice(3).GetRequest(pod, "no-such-rail"): 404} {
		if answer := l.post(t, "/GetProfileConfig", body); answer.Code != status {
			t.Errorf("%s: %d %s, want %d", body, answer.Code, answer.Body, status)
		}
	}
	l.post(t, "/ReleaseProfileConfig", apitest.PCIDevice(2).ReleaseRequest(&corev1.Pod{}, netip.PrefixFrom(b, 31)))
	l.post(t, "/ReleaseProfileConfig", apitest.DRANETDevice{}.ReleaseRequest(pod, netip.PrefixFrom(a, 31)))
	l.clock.pass(time.Hour)
	if err := l.leaks.check(t.Context()); err != nil || l.state(a) != lessee.Cooling || l.state(b) != lessee.Assigned {
		t.Errorf("the released card is %s, and the other %s: %v", l.state(a), l.state(b), err)
	}
	l.status(t, pod, corev1.PodSucceeded)
	eventually(t, func() bool { return l.leaks.check(t.Context()) == nil && l.state(b) == lessee.Cooling }, "the card of a finished pod is released")
}

func TestWorkerKeepsItsCardsOnItsNodeAndGetsAllAnewOnAnother(t *testing.T) {
	s := startServer(t)
	one, two := s.numbered(t, "rails-1", 1), s.numbered(t, "rails-2", 2)
	s.rail(t, "rails-a", "10.182.0.0/16", 24, one, two)
	s.rail(t, "rails-b", "10.183.0.0/16", 24, one, two)
	run := func(on *life, devices ...apitest.DRANETDevice) [2]netip.Addr {
		pod := on.bear(t, "railed-0", true)
		defer on.leaves(t, pod, devices...)
		return [2]netip.Addr{on.addNIC(t, pod, devices[0], "rails-a"), on.addNIC(t, pod, devices[1], "rails-b")}
	}
	if first, next := run(one, apitest.PCIDevice(1), apitest.PCIDevice(2)), run(one, apitest.PCIDevice(3), apitest.PCIDevice(4)); first != next {
		t.Errorf("the worker had %v, and with other devices %v", first, next)
	}
	run(two, apitest.PCIDevice(1), apitest.PCIDevice(2))
	for _, e := range two.lessee.Entries() {
		if e.Addr.As4()[2] != 2 {
			t.Errorf("node 2 has taken %s, which is not in its part", e.Addr)
		}
	}
}

func TestWorkerThatIsAwayGivesWayInAnExhaustedPart(t *testing.T) {
	s := startServer(t)
	l := s.numbered(t, "gives-way", 0)
	s.rail(t, "narrow", "10.184.0.0/16", 31, l)
	pod := l.bear(t, "yields-0", true)
	addr := l.addNIC(t, pod, apitest.PCIDevice(1), "narrow")
	l.leaves(t, pod, apitest.PCIDevice(1))
	pod = l.bear(t, "yields-0", true)
	makeRoom := func() {
		joined := apitest.Must[agentapi.Joined](t)(featureOf[*pernode.Feature](l.features).Join(t.Context(), agentapi.Addition{}))
		joined.Part.MakeRoom(t.Context(), agentapi.Decision{}, []string{"narrow"})
	}
	if makeRoom(); l.state(addr) != lessee.Retained {
		t.Fatalf("the address of a pod that restarts here is %s", l.state(addr))
	}
	l.leaves(t, pod)
	makeRoom()
	if err := l.lessee.Tidy(t.Context()); err != nil {
		t.Fatal(err)
	}
	l.clock.pass(l.config.CoolDown.Duration)
	if got := l.addNIC(t, l.bear(t, "yields-1", true), apitest.PCIDevice(1), "narrow"); got != addr {
		t.Errorf("the next worker has %s, want %s", got, addr)
	}
}

func TestEveryKindOfNICGetsAndReleasesItsAddress(t *testing.T) {
	s := startServer(t)
	l := s.numbered(t, "kinds", 1)
	s.rail(t, "kinds", "10.185.0.0/16", 24, l)
	type device = apitest.DRANETDevice
	physical := apitest.PCIDevice(0x8a)
	function := device{Name: "pci-0000-8a-01-2", Link: "ens1f0v8", MAC: "5e:11:00:00:00:08", PCIAddress: "0000:8a:01.2"}
	infiniBand := device{
		Name: "pci-0101-00-00-0", Link: "ibP257s63109", PCIAddress: "0101:00:00.0",
		MAC: "00:00:01:49:fe:80:00:00:00:00:00:00:00:15:5d:ff:fd:33:ff:0b",
	}
	renamed := physical
	renamed.Link = "dev7"
	underscore, vlan := device{Name: "net-ojqws3c7ge", Link: "rail_1"}, device{Name: "net-mjxw4zbqfyytema", Link: "bond0.120"}
	capitals, label := device{Name: "net-kjqws3br", Link: "Rail1"}, device{Name: "rail1", Link: "rail1"}
	for name, test := range map[string]struct{ atStart, atRelease device }{
		"physical":             {physical, physical},
		"not-back-yet":         {physical, physical.WithoutLink()},
		"not-yet-seen-again":   {physical.WithoutLink(), physical},
		"back-as-another":      {physical, renamed},
		"virtual-function":     {function, function},
		"infiniband":           {infiniBand, infiniBand},
		"link-with-underscore": {underscore, underscore},
		"link-with-dot":        {vlan, vlan},
		"link-with-capitals":   {capitals, capitals},
		"link-with-dns-label":  {label, label},
		"link-is-destroyed":    {underscore, device{}},
	} {
		t.Run(name, func(t *testing.T) {
			pod := l.bear(t, "nic-"+name, false)
			addr, other := l.addNIC(t, pod, test.atStart, "kinds"), apitest.PCIDevice(2).WithoutLink()
			// The stored form is the same in all releases, so that each releases what another has assigned.
			want := []string{fmt.Sprintf("claim-%s/%s", pod.UID, test.atStart.Name)}
			if got := l.lessee.OfPod(string(pod.UID))[0].Sandboxes(); !slices.Equal(got, want) {
				t.Errorf("the journal has the sandboxes %q, want %q", got, want)
			}
			if l.post(t, "/ReleaseProfileConfig", other.ReleaseRequest(pod)); l.state(addr) != lessee.Assigned {
				t.Errorf("after the release of another device the address is %s", l.state(addr))
			}
			if l.post(t, "/ReleaseProfileConfig", test.atRelease.ReleaseRequest(pod, netip.PrefixFrom(addr, 24))); l.state(addr) != lessee.Cooling {
				t.Errorf("after its release the address is %s", l.state(addr))
			}
		})
	}
}
