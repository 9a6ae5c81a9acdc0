package agent

import (
	"errors"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/skel"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
	"github.com/holdfast-ipam/holdfast/internal/feature"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// onePool has the pool "rack".
type onePool struct{ v2beta1.SpiderIPPool }

func (p onePool) Get(string) (*v2beta1.SpiderIPPool, bool) { return &p.SpiderIPPool, true }
func (p onePool) Default() []*v2beta1.SpiderIPPool         { return []*v2beta1.SpiderIPPool{&p.SpiderIPPool} }
func (p onePool) List() []*v2beta1.SpiderIPPool            { return p.Default() }

// TestMessagesHaveTheWordsThatAlertsLookFor has the errors that end in events of pods and in refusals,
// with the words that Spiderpool uses for the same.
func TestMessagesHaveTheWordsThatAlertsLookFor(t *testing.T) {
	// select asks for pools of an interface on node "worker", in network "kube-system/lan".
	selected := func(spec v2beta1.IPPoolSpec) error {
		spec.Subnet = "10.6.0.0/16"
		_, err := selection.Select(selection.Input{
			Sources: feature.PoolSources(),
			Pod:     &corev1.Pod{}, Namespace: &metav1.PartialObjectMetadata{}, Node: &corev1.Node{Name: "worker"},
			Interface: "eth0", ClusterNetwork: "kube-system/lan", EnableIPv4: true,
			Pools: onePool{v2beta1.SpiderIPPool{Name: "rack", Spec: spec}},
		})
		return agentapi.CNIError(err)
	}
	// applied applies a second SpiderMultusConfig, with the name of its NetworkAttachmentDefinition.
	applied := func(name string) error {
		network := func(name string) *v2beta1.SpiderMultusConfig {
			return &v2beta1.SpiderMultusConfig{Namespace: "shop", Name: name}
		}
		second := network("second")
		second.Annotations = map[string]string{"multus.spidernet.io/cr-name": name}
		render := func(smc *v2beta1.SpiderMultusConfig) error { _, err := multus.Render(smc); return err }
		return admission.ValidateMultusConfig(second, nil, []v2beta1.SpiderMultusConfig{*network("first")}, nil, render).ToAggregate()
	}
	added := func(conf, args string) error {
		return cni.Add(t.Context(), &skel.CmdArgs{ContainerID: "c", IfName: "eth0", StdinData: []byte(conf), Args: args})
	}
	const wrongName = "a lowercase RFC 1123 subdomain must consist of"
	for _, test := range []struct {
		about string
		err   error
		words string
	}{
		{"a pod in a network that cannot be read", added(`{`, ""), "spiderpool IP allocation error"},
		{"a pod that the runtime does not name", added(`{"cniVersion":"1.0.0","name":"n","ipam":{"type":"spiderpool"}}`, ""), "spiderpool IP allocation error"},
		{"a pod without an address for any reason", agentapi.CNIError(errors.New("any")), "spiderpool IP allocation error"},
		{"a pool that is used up", agentapi.CNIError(&lessee.ExhaustedError{Pools: []string{"rack"}}), "all IP addresses used out"},
		{"a pool for other nodes", selected(v2beta1.IPPoolSpec{NodeName: []string{"other"}}), "unmatched Node name of IPPool rack"},
		{"a pool for other networks", selected(v2beta1.IPPoolSpec{MultusName: []string{"kube-system/a", "b"}}),
			"the spec.multusName [kube-system/a b] in the IPPool rack used by the Pod interface eth0 is not matched"},
		{"a name that is taken", applied("first"), "the net-attach-def shop/first already exists and is managed by SpiderMultusConfig shop/first."},
		{"a name with wrong characters", applied("No_Name"), wrongName},
		{"an empty name", applied(""), wrongName},
	} {
		if test.err == nil || !strings.Contains(test.err.Error(), test.words) {
			t.Errorf("%s: the error is %v\nwant %s", test.about, test.err, test.words)
		}
	}
}
