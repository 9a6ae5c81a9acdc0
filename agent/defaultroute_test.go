package agent

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// Earlier releases ignored the keys of a former IPAM, so the coordinator had a default route for replies.
func TestCoordinatorGetsTheGatewayThatKeysOfAFormerIPAMWithhold(t *testing.T) {
	n := startPluginNode(t, "withheld")
	follow(t, n.agent.coordinators)
	keys := n.createPools("withheld", `{subnet: 10.198.2.0/24, gateway: 10.198.2.1, ips: [10.198.2.2-10.198.2.200]}`) + `,"subnet":"10.198.2.0/24"`
	for i, c := range []struct{ keys, want string }{{keys, "[10.198.2.1]"}, {keys + `,"clean_gateway":true`, "[]"}} {
		pod := n.createPod(fmt.Sprint("withheld-", i), nil)
		if _, err := n.add(pod, "net1", "", c.keys); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(n.coordinate(pod, "net1", "").WithheldGateways); got != c.want {
			t.Errorf("with %s, the coordinator gets the gateways %s, want %s", c.keys, got, c.want)
		}
	}
}

// coordinate sends the request of the coordinator plugin.
func (n *pluginNode) coordinate(pod *corev1.Pod, ifname, mode string) *cni.Coordination {
	n.Helper()
	at := cni.Attachment{ContainerID: pod.Name, Interface: ifname, Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
	settings, err := (&cni.Client{Socket: n.socket}).Coordination(n.Context(), cni.CoordinationRequest{Attachment: at, Mode: mode})
	if err != nil {
		n.Fatal(err)
	}
	return settings
}

func TestPodHasAnEventAboutTheRoutesOfItsNetworkUnlessALaterPluginMovesThem(t *testing.T) {
	n := startPluginNode(t, "listed-routes")
	follow(t, n.agent.coordinators)
	keys := n.createPools("listed-routes", `{subnet: 10.198.3.0/24, ips: [10.198.3.2-10.198.3.200]}`)
	const listed = `,"routes":[{"dst":"0.0.0.0/0"}]`
	apitest.InstallNetworks(t, n.server.config)
	for _, c := range []struct{ name, keys, plugins, nic, want string }{
		{name: "sbr", keys: listed, plugins: `,{"type":"sbr"}`},
		{name: "quickstart", keys: listed, want: `Warning SecondDefaultRoute net1 has a default route from "routes"`},
		{name: "plain"},
		{name: "no-coordinator", nic: "net1", want: "Warning NoEffect annotation ipam.spidernet.io/default-route-nic has no effect"},
	} {
		definition := &nadv1.NetworkAttachmentDefinition{Name: c.name}
		definition.Spec.Config = `{"plugins":[{"type":"macvlan"}` + c.plugins + `]}`
		apitest.Must[*nadv1.NetworkAttachmentDefinition](t)(n.agent.Kube.Networks("default").Create(t.Context(), definition, metav1.CreateOptions{}))
		pod := n.createPod("listed-routes-"+c.name, map[string]string{"k8s.v1.cni.cncf.io/networks": c.name, forecast.DefaultRouteAnnotation: c.nic})
		if _, err := n.add(pod, "net1", "", keys+c.keys); err != nil {
			t.Fatal(err)
		}
		pod.Status.PodIP, pod.Status.PodIPs = "10.244.0.2", []corev1.PodIP{{IP: "10.244.0.2"}}
		n.agent.warnAboutRoutes(t.Context(), pod)
		n.agent.preparations.Wait()
		if got := strings.Join(recordedEvents(n.agent), "\n"); !strings.HasPrefix(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: the events are %q, want %q", c.name, got, c.want)
		}
	}
}

func TestPodWithASecondDefaultRouteAndNoCoordinatorHasAnEvent(t *testing.T) {
	n := startPluginNode(t, "second-default")
	follow(t, n.agent.coordinators)
	if err := n.agent.watchPods(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.agent.preparations.Wait)
	routed := n.createPools("second-default", `{subnet: 10.198.0.0/24, gateway: 10.198.0.1, ips: [10.198.0.2-10.198.0.200]}`)
	bare := n.createPools("second-default-bare", `{subnet: 10.198.1.0/24, ips: [10.198.1.2-10.198.1.200]}`)
	// The pods' events are recorded in order, so the event of the last pod follows all others.
	cases := []struct {
		name, networks, first, second, coordinator, podIP string
		warned                                            bool
	}{
		{name: "coordinated", second: routed, coordinator: "auto"},
		{name: "clean", second: routed + `,"clean_gateway":true`},
		{name: "no-gateway", second: bare},
		{name: "only-default", first: bare, second: routed},
		{name: "other-version", second: routed, podIP: "fd98::2"},
		{name: "multus-decides", second: routed, networks: `[{"name":"lan","default-route":["10.198.0.1"]}]`},
		{name: "disabled", second: routed, coordinator: cni.ModeDisabled, warned: true},
		{name: "both-ours", first: routed, second: routed, warned: true},
		{name: "alone", second: routed, warned: true},
	}
	var want []string
	for i, c := range cases {
		annotations, ifname := map[string]string{}, fmt.Sprint("net", i+1)
		if c.networks != "" {
			annotations["k8s.v1.cni.cncf.io/networks"] = c.networks
		}
		pod := n.createPod("second-default-"+c.name, annotations)
		for _, add := range [][2]string{{"eth0", c.first}, {ifname, c.second}} {
			if add[1] == "" {
				continue
			}
			if _, err := n.add(pod, add[0], "", add[1]); err != nil {
				t.Fatal(err)
			}
		}
		if c.coordinator != "" {
			n.coordinate(pod, ifname, c.coordinator)
		}
		if c.podIP == "" {
			c.podIP = "10.244.0.2"
		}
		pod.Status.PodIP, pod.Status.PodIPs = c.podIP, []corev1.PodIP{{IP: c.podIP}}
		if _, err := n.server.kube.CoreV1().Pods("default").UpdateStatus(t.Context(), pod, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		if c.warned {
			want = append(want, ifname)
		}
	}
	var got []string
	eventually(t, func() bool {
		for _, event := range recordedEvents(n.agent) {
			if text, ok := strings.CutPrefix(event, "Warning SecondDefaultRoute "); ok && strings.Contains(text, "clean_gateway") {
				got = append(got, strings.Fields(text)[0])
			}
		}
		return slices.Contains(got, want[len(want)-1])
	}, "the last pod has its event")
	if !slices.Equal(got, want) {
		t.Errorf("the events are about %v, want %v", got, want)
	}
}
