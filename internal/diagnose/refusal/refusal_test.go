package refusal

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// wrappings returns the kubelet's messages for an error of Multus: from containerd with the thin and the thick plugin,
// and from CRI-O.
func wrappings(err string) []string {
	const kubelet, multus = "Failed to create pod sandbox: rpc error: code = Unknown desc = ", `plugin type="multus" name="multus-cni-network" failed (add): `
	const containerd = kubelet + `failed to setup network for sandbox "0a1b": ` + multus
	return []string{
		containerd + err,
		"(combined from similar events): " + containerd + `CmdAdd (shim): CNI request failed with status 400: 'ContainerID:"0a1b" Netns:"/var/run/netns/cni-1" IfName:"eth0" ` +
			`Args:"K8S_POD_NAME=web" Path:"" ERRORED: error configuring pod [shop/web] networking: ` + err + "\n': StdinData: {\"cniVersion\":\"0.3.1\"}",
		kubelet + `failed to create pod network sandbox k8s_web_shop_u_0(0a1b): error adding pod shop_web to CNI network "multus-cni-network": ` + multus + err,
	}
}

func ofPlugin(plugin, text string) string {
	return `[shop/web/u:lan]: error adding container to network "lan": plugin type="` + plugin + `" failed (add): ` + text
}

func TestEventHasOnlyCauseAndCureWhoeverWrappedThem(t *testing.T) {
	const delegates = "Multus: [shop/web/u]: error loading k8s delegates k8s args: TryLoadPodDelegates: error in getting k8s network for pod: GetNetworkDelegates: "
	for err, want := range map[string]string{
		ofPlugin("macvlan", cni.AddFailed+"; pool a is full: add addresses"):                                                                    "network lan: pool a is full: add addresses",
		ofPlugin("coordinator", "the coordinator failed; try this"):                                                                             "network lan: the coordinator failed; try this",
		ofPlugin("macvlan", "Link not found"):                                                                                                   "network lan: the node has no interface with the name of the network's master. Make",
		ofPlugin("ipvlan", `failed to lookup master "e9": Link not found`):                                                                      "network lan: the node has no interface with the name",
		ofPlugin("ifacer", `failed to find plugin "ifacer" in path [/opt/cni/bin]`):                                                             "network lan: the node has no CNI plugin ifacer in /opt/cni/bin. Install",
		ofPlugin("ipvlan", "failed to create ipvlan: operation not supported"):                                                                  "network lan: plugin ipvlan has failed: failed to create ipvlan: operation not supported. The node's kernel",
		ofPlugin("sriov", "SRIOV-CNI failed to load netconf:\n LoadConf(): ${1} is needed"):                                                     "network lan: plugin sriov has failed: SRIOV-CNI failed to load netconf: LoadConf(): ${1} is needed. Correct",
		delegates + "namespace isolation enabled, annotation violates permission, pod is in namespace shop but refers to target namespace bank": "the networks of namespace bank are closed to namespace shop. Name",
		"Multus: [shop/web/u]: error loading k8s delegates k8s args: TryLoadPodDelegates: error in loading K8s cluster default network from pod annotation: " +
			"tryLoadK8sPodDefaultNetwork: failed getting the delegate: getKubernetesDelegate: cannot find a network-attachment-definition (vlan) in namespace (bank): " +
			"namespace isolation enabled, annotation violates permission, pod is in namespace shop but refers to target namespace bank": "the networks of namespace bank are closed to namespace shop. Name",

		"Multus: [shop/web/u]: error waiting for pod: context deadline exceeded": "plugin multus has failed: error waiting for pod: context deadline exceeded. The node or",
	} {
		for _, message := range wrappings(err) {
			if got, ok := NewExplainer().Explain(message); !ok || !strings.HasPrefix(got.String(), want) || strings.Contains(got.String(), "StdinData") {
				t.Errorf("%s\nbecomes %q, want %q", message, got, want)
			}
		}
	}
}

func TestSandboxThatFailsForAnotherReasonIsNotHoldfastsBusiness(t *testing.T) {
	if r, ok := NewExplainer().Explain(`Failed to create pod sandbox: rpc error: code = Unknown desc = failed to get sandbox image "pause"`); ok {
		t.Errorf("it is explained as %q", r)
	}
}

func TestLatestAttemptCountsWithTheNICsThatTheAgentHasNamed(t *testing.T) {
	event := func(second int64, reason, host, message string) *corev1.Event {
		return &corev1.Event{Reason: reason, Message: message, Source: corev1.EventSource{Host: host}, LastTimestamp: metav1.Unix(second, 0)}
	}
	events := []*corev1.Event{event(2, KubeletReason, "a", wrappings(ofPlugin("macvlan", "Link not found"))[0]), event(1, Reason, "a", "its NICs are eno1")}
	if got, _ := NewExplainer().Latest(events); got.String() != "its NICs are eno1" {
		t.Errorf("with a missing master: %q", got)
	}
	events = append([]*corev1.Event{event(3, KubeletReason, "a", wrappings(ofPlugin("macvlan", cni.AddFailed+": full"))[0])}, events...)
	if got, _ := NewExplainer().Latest(events); got.String() != "network lan: full" {
		t.Errorf("after the master was corrected: %q", got)
	}
}

func FuzzEventStaysShort(f *testing.F) {
	for _, message := range wrappings(ofPlugin("macvlan", strings.Repeat("long ", 1000))) {
		f.Add(message)
	}
	explainer := NewExplainer()
	f.Fuzz(func(t *testing.T, message string) {
		if r, _ := explainer.Explain(message); len(r.String()) > 2*causeBytes {
			t.Errorf("the event has %d bytes", len(r.String()))
		}
	})
}

func TestFailedCheckOfCRIOIsExplained(t *testing.T) {
	const crio = `Failed to create pod sandbox: rpc error: code = Unknown desc = failed to get network status for pod sandbox k8s_web_shop_u_0(0a1b): ` +
		`error checking pod shop_web for CNI network "multus-cni-network": `
	const check = `DelegateCheck: error invoking ConflistCheck - "crio": conflistCheck: error in getting result from CheckNetworkList: Required prevResult missing`
	for _, err := range []string{check, `CmdCheck (shim): CNI request failed with status 400: 'ContainerID:"0a1b" Path:"" ERRORED: ` + check + "\n': StdinData: {}"} {
		got, ok := NewExplainer().Explain(crio + err)
		if want := "plugin multus has failed: " + check + ". The runtime has"; !ok || got.IsTransient || !strings.HasPrefix(got.String(), want) || !strings.Contains(got.Cure, "disableCheck") {
			t.Errorf("%s\nbecomes %q", err, got)
		}
	}
}

// The real Multus asks API servers on loopback that are broken or slow.
func TestOnlyASlowAPIServerMakesAnErrorOfMultusTransient(t *testing.T) {
	multus := apitest.Program(t, "multus")
	answer := func(err *apierrors.StatusError) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			status := err.Status()
			status.APIVersion, status.Kind = "v1", "Status"
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(int(status.Code))
			_ = json.NewEncoder(w).Encode(status)
		}
	}
	for _, test := range []struct {
		cure        string
		serve       http.HandlerFunc
		isUntrusted bool
	}{
		{cure: "The API server rejects its token", serve: answer(apierrors.NewUnauthorized("Unauthorized"))},
		{cure: "The API server denies it", serve: answer(apierrors.NewForbidden(corev1.Resource("pods"), "web", errors.New(`User "multus" cannot get resource "pods"`)))},
		{cure: "It does not trust the certificate", serve: http.NotFound, isUntrusted: true},
		{cure: "The node or the API server is busy", serve: func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }},
	} {
		server, dir := httptest.NewTLSServer(test.serve), t.TempDir()
		t.Cleanup(server.Close)
		kubeconfig := fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c}}],
			clusters: [{name: c, cluster: {server: %q, insecure-skip-tls-verify: %t}}]}`, server.URL, !test.isUntrusted)
		if err := os.WriteFile(dir+"/kubeconfig", []byte("---\n"+strings.ReplaceAll(kubeconfig, "\t", " ")), 0o600); err != nil {
			t.Fatal(err)
		}
		apitest.Eventually(t, func() string { // On a busy machine, Multus can time out before it has the answer.
			add := exec.CommandContext(t.Context(), multus)
			add.Env = []string{"CNI_COMMAND=ADD", "CNI_CONTAINERID=0a1b", "CNI_IFNAME=eth0", "CNI_NETNS=" + dir + "/netns", "CNI_PATH=" + dir,
				"CNI_ARGS=K8S_POD_NAMESPACE=shop;K8S_POD_NAME=web;K8S_POD_UID=u"}
			add.Stdin = strings.NewReader(fmt.Sprintf(`{"cniVersion": "0.3.1", "name": "multus-cni-network", "type": "multus", "kubeconfig": %q, "cniDir": %q,
				"delegates": [{"cniVersion": "0.3.1", "name": "cluster", "type": "absent"}]}`, dir+"/kubeconfig", dir))
			out, _ := add.Output()
			var printed struct{ Msg string }
			if err := json.Unmarshal(out, &printed); err != nil {
				return fmt.Sprintf("%v: %s", err, out)
			}
			t.Log(printed.Msg)
			for _, message := range wrappings(printed.Msg) {
				if got, _ := NewExplainer().Explain(message); !strings.HasPrefix(got.Cure, test.cure) || got.IsTransient != strings.HasSuffix(test.cure, "busy") {
					return fmt.Sprintf("%s\nbecomes %+v, want %q", message, got, test.cure)
				}
			}
			return ""
		})
	}
}
