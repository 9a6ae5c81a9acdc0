package agent

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

func TestNetworkWithTheNameOfTheRoutedOneIsNamed(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "namesakes")
	a.network.Routed = "holdfast"
	s.pool(t, a, "namesakes", v2beta1.IPPoolSpec{Subnet: "10.187.0.0/16", IPs: v2beta1.Ranges{"10.187.0.1-10.187.0.9"}})
	for name, plugin := range map[string]string{"routed": "ptp", "namesake": "macvlan"} {
		pod := s.podWith(t, "namesakes", name, map[string]string{selection.PoolAnnotation: `{"ipv4":["namesakes"]}`})
		at := cni.Attachment{ContainerID: name, Interface: "eth0", Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
		if _, err := a.handleCNIAdd(t.Context(), &cni.AddRequest{Attachment: at, Network: "holdfast", Plugin: plugin}); err != nil {
			t.Fatal(err)
		}
		events := recordedEvents(a)
		if named := len(events) == 1 && strings.Contains(events[0], "of type macvlan, has the name holdfast"); named != (name == "namesake") {
			t.Errorf("pod %s has the events %q", name, events)
		}
	}
}
