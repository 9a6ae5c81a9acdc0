package main

import (
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/network/readahead"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const lanConfig = `{"cniVersion": "1.0.0", "name": "vlan", "plugins": [{"type": "macvlan", "ipam": {"type": "spiderpool"}}]}`

// startAgent serves a reader that finds this configuration in each network.
func (n *node) startAgent(config string) *readahead.Reader {
	n.must(os.WriteFile(filepath.Join(n.bin, "macvlan"), []byte(delegate), 0o755))
	reader := readahead.NewReader(func(context.Context, string, string) (*nadv1.NetworkAttachmentDefinition, error) {
		return &nadv1.NetworkAttachmentDefinition{Spec: nadv1.NetworkAttachmentDefinitionSpec{Config: config}}, nil
	})
	listener := apitest.Must[net.Listener](n)(net.Listen("unix", n.agentSocket))
	n.Cleanup(func() { listener.Close() })
	go reader.Run(n.Context())
	go http.Serve(listener, reader)
	return reader
}

func TestPodOnTheLANSendsNoRequestAndGetsItsStatusAndEventAfterwards(t *testing.T) {
	n := newNode(t)
	sandbox := n.pod("lan", defaultNetworkAnnotation, "default/vlan")
	n.startAgent(lanConfig).Expect(sandbox.Args[3][1], true, "default/vlan")
	n.answers(isDown)
	n.must(n.add(sandbox))
	n.must(n.del(sandbox))
	sandbox.ContainerID = "next"
	n.must(n.add(sandbox))
	n.sent(0)
	n.deliver(0)
	n.hasStatus("lan", "10.6.0.3")
	events := apitest.Must[*corev1.EventList](t)(n.admin.CoreV1().Events("default").List(t.Context(), metav1.ListOptions{FieldSelector: "reason=AddedInterface"})).Items
	if len(events) != 1 || events[0].Message != "Add eth0 [10.6.0.3/24] from default/vlan" || string(events[0].InvolvedObject.UID) != sandbox.Args[3][1] {
		t.Errorf("the events are %+v", events)
	}
}

func TestPodOnTheLANWaitsForOneReadWithoutTheAgentAndForItsStatusWithASecondInterface(t *testing.T) {
	n := newNode(t)
	n.must(os.WriteFile(filepath.Join(n.bin, "macvlan"), []byte(delegate), 0o755))
	n.define("default", "vlan", lanConfig)
	n.must(n.add(n.pod("one", defaultNetworkAnnotation, "default/vlan")))
	n.sent(0, getNetwork)
	n.must(n.add(n.pod("two", defaultNetworkAnnotation, "default/vlan", nadv1.NetworkAttachmentAnnot, "vlan")))
	n.sent(2, getNetwork, patchStatus)
	three := n.pod("three", nadv1.NetworkAttachmentAnnot, "vlan")
	n.startAgent(lanConfig).Expect(three.Args[3][1], true, "default/vlan")
	n.must(n.add(three))
	n.sent(2, patchStatus)
}

func TestAgentOpensNoClosedNamespaceAndChoosesNoOtherPlugin(t *testing.T) {
	n := newNode(t)
	n.startAgent(lanConfig).Expect("uid", true, "kube-public/vlan")
	s := &sandbox{namespace: "default", podUID: "uid", AgentSocket: n.agentSocket, NamespaceIsolation: true}
	if _, err := s.readNetwork("kube-public", "vlan"); err == nil || s.askAgent("kube-public/vlan") == "" {
		t.Errorf("the agent has the network %q, and Multus gets the error %v", s.askAgent("kube-public/vlan"), err)
	}
	for _, config := range []string{
		strings.Replace(lanConfig, "macvlan", "host-device", 1),
		strings.Replace(lanConfig, "}}]", `}}, {"type": "bridge", "ipam": {"type": "host-local"}}]`, 1),
		strings.Replace(lanConfig, `"type": "macvlan"`, `"type": "host-device", "Type": "macvlan"`, 1),
		strings.Replace(lanConfig, `"name"`, `"type": "host-device", "name"`, 1),
		`{"type": "macvlan"}`,
	} {
		n.agentSocket += "x"
		s.AgentSocket = n.agentSocket
		if n.startAgent(config).Expect("uid", true, "default/vlan"); s.askAgent("default/vlan") != "" {
			t.Errorf("the plugin takes %s from the agent", config)
		}
	}
}
