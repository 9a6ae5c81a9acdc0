package netpolicy

import (
	"context"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/boundedtest"
)

// kubectlApply registers the chart's webhook for NetworkPolicies, and applies policies with kubectl.
func kubectlApply(n *tenant) {
	server := httptest.NewTLSServer(admission.NewHandler(admission.Config{
		WarnAboutPolicy: AdmissionWarner{Kube: n.api.Kube()}.Warn, Log: slog.New(slog.NewTextHandler(n.Output(), nil)),
	}))
	defer server.Close()
	rendered := apitest.Must[[]byte](n.T)(exec.CommandContext(n.Context(), filepath.Join(apitest.BinDir(), "helm"), "template", "../../../charts/holdfast",
		"--kube-version=1.37.0", "--show-only=templates/webhook.yaml").Output())
	documents := strings.Split(string(rendered), "\n---\n")
	var config admissionregistrationv1.ValidatingWebhookConfiguration
	n.must(nil, yaml.Unmarshal([]byte(documents[len(documents)-1]), &config))
	for i := range config.Webhooks {
		config.Webhooks[i].ClientConfig = admissionregistrationv1.WebhookClientConfig{
			URL: new(server.URL + admission.PathValidate), CABundle: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		}
	}
	webhooks := n.api.Kube().ValidatingWebhooks()
	n.must(webhooks.Create(n.Context(), &config, metav1.CreateOptions{}))
	n.Cleanup(func() {
		n.must(nil, webhooks.Delete(context.WithoutCancel(n.Context()), config.Name, metav1.DeleteOptions{}))
	})
	kubeconfig := filepath.Join(n.TempDir(), "kubeconfig")
	n.must(nil, apitest.WriteKubeconfig(n.config, kubeconfig, n.namespace, rest.ImpersonationConfig{}))
	apply := func(name, app string) string {
		kubectl := exec.CommandContext(n.Context(), filepath.Join(apitest.BinDir(), "kubectl"),
			"--kubeconfig", kubeconfig, "--cache-dir", filepath.Dir(kubeconfig), "apply", "--validate=false", "--dry-run=server", "-f", "-")
		kubectl.Stdin = strings.NewReader(fmt.Sprintf(
			"apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: %s}\nspec: {podSelector: {matchLabels: {app: %s}}}", name, app))
		return string(apitest.Must[[]byte](n.T)(kubectl.CombinedOutput()))
	}
	n.podWithoutEndpoint("name: db-0, labels: {app: db}, "+onNet1, "")
	n.policy("changed", "matchLabels: {app: web}")
	for _, name := range []string{"new", "changed"} {
		apitest.Eventually(n.T, func() string {
			if printed := apply(name, "db"); !strings.Contains(printed, "Warning: the policy does not cover net1 (network kube-system/lan) of pod db-0") {
				return "kubectl printed " + printed
			}
			return ""
		})
	}
	server.Close()
	apply("new", "db") // The policy is accepted without the webhook too.
}

func FuzzPolicyAndNetwork(f *testing.F) {
	boundedtest.Fuzz(f, func(t *testing.T, text string) {
		parseNetwork(text)
		var stored networkingv1.NetworkPolicy
		if bounded.Object([]byte(text), bounded.ReviewedValues, &stored) != nil {
			stored.Annotations = map[string]string{policy.ExemptAnnotation: text}
		}
		decoded := policy.NewNamespace([]*policy.Policy{policy.Decode(&stored)})[0]
		got := Settings{Enforced: true}.newWarning(decoded, findGaps(decoded, []exposedPod{{&pod{}, []attachment{{"net1", "shop/lan"}}}})).message
		if len(got) > bounded.MessageBytes || strings.HasPrefix(got, "the policy isolates") != (decoded.Exceeded != nil) {
			t.Errorf("the warning has %d bytes: %.200s", len(got), got)
		}
	}, [3]string{`{"plugins":[`, "0,", "0]}"}, [3]string{"", "a,", ""},
		[3]string{`{"spec":{"podSelector":{"matchExpressions":[`, `{"key":"a","operator":"DoesNotExist"},`, `{"key":"b","operator":"DoesNotExist"}]}}}`})
}
