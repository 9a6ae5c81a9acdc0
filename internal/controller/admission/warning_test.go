package admission_test

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// warningCollector collects the warnings of the API server, as kubectl prints them.
type warningCollector struct {
	mu       sync.Mutex
	warnings []string
}

func (w *warningCollector) HandleWarningHeader(_ int, _, text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !strings.HasPrefix(text, "metadata.finalizers") { // about the name that Spiderpool has given
		w.warnings = append(w.warnings, text)
	}
}

// warns applies an object that is taken, and compares the warnings with a part of each.
func (s *server) warns(t *testing.T, kind, name, spec string, want ...string) {
	t.Helper()
	w := &warningCollector{}
	config := rest.CopyConfig(s.apiConfig)
	config.WarningHandler = w
	usual := s.kinds
	defer func() { s.kinds = usual }()
	s.kinds = apitest.Must[*crds.Clients](t)(crds.NewClients(config, apitest.Must[*http.Client](t)(rest.HTTPClientFor(config))))
	s.taken(t, kind, name, spec)
	if !slices.EqualFunc(w.warnings, want, strings.Contains) {
		t.Errorf("%s %s %s: the warnings are\n%s\nwant\n%s", kind, name, spec, strings.Join(w.warnings, "\n"), strings.Join(want, "\n"))
	}
}

func (s *server) warnings(t *testing.T, _ *server) {
	s.warns(t, "SpiderIPPool", "warned", `{subnet: 10.30.0.0/24, ips: [10.30.0.1-10.30.0.9], excludeIPs: [10.30.0.9]}`)
	s.warns(t, "SpiderIPPool", "warned", `{subnet: 10.30.0.0/24, ips: [10.30.0.1-10.30.0.9], excludeIPs: [10.30.0.1-10.30.0.9]}`, "spec.excludeIPs leaves no address of spec.ips")
	s.warns(t, "SpiderIPPool", "warned", `{subnet: 10.30.0.0/24, ips: [10.30.0.1-10.30.0.9], excludeIPs: [10.30.0.3, 10.30.0.10, 10.30.0.20]}`,
		"spec.excludeIPs: 10.30.0.10 is not among spec.ips", "10.30.0.20 is not among spec.ips")
	s.warns(t, "SpiderIPPool", "warned", `{subnet: 10.30.0.0/24, ips: [], excludeIPs: [10.30.0.3]}`, "spec.ips is empty")
	s.warns(t, "SpiderIPPool", "warned", `{subnet: 10.30.0.0/24}`, "spec.ips is empty")
	s.warns(t, "SpiderIPPool", "warned", `{subnet: 10.30.0.0/24, ips: [10.30.0.255]}`, "leaves no address")
	s.warns(t, "SpiderReservedIP", "warned", `{ips: [10.30.0.1-10.30.0.5]}`, "no pool has 10.30.0.1-10.30.0.5")
	s.warns(t, "SpiderIPPool", "warned", `{subnet: 10.30.0.0/24, ips: [10.30.0.2-10.30.0.3]}`, "SpiderReservedIPs have every address of this pool")
	s.warns(t, "SpiderReservedIP", "warned", `{ips: [10.30.0.3-10.30.0.5]}`)

	apitest.InstallNetworks(t, s.apiConfig)
	written := `{"apiVersion":"k8s.cni.cncf.io/v1","kind":"NetworkAttachmentDefinition","metadata":{"name":"by-hand"},"spec":{"config":"{}"}}`
	apitest.Eventually(t, func() string {
		err := s.kube.Discovery().RESTClient().Post().AbsPath("/apis/k8s.cni.cncf.io/v1/namespaces/default/network-attachment-definitions").
			SetHeader("Content-Type", "application/json").Body([]byte(written)).Do(t.Context()).Error()
		if err != nil && !apierrors.IsAlreadyExists(err) {
			return err.Error()
		}
		return ""
	})
	s.warns(t, "SpiderMultusConfig", "by-hand", `{cniType: macvlan, macvlan: {master: [a]}}`, "NetworkAttachmentDefinition by-hand was not rendered from a SpiderMultusConfig and stays as it is")
	empty := `{"apiVersion":"k8s.cni.cncf.io/v1","kind":"NetworkAttachmentDefinition","metadata":{"name":"left-empty"}}`
	apitest.Must[[]byte](t)(s.kube.Discovery().RESTClient().Post().AbsPath("/apis/k8s.cni.cncf.io/v1/namespaces/default/network-attachment-definitions").
		SetHeader("Content-Type", "application/json").Body([]byte(empty)).DoRaw(t.Context()))
	s.warns(t, "SpiderMultusConfig", "left-empty", `{cniType: macvlan, macvlan: {master: [a]}}`)
	s.warns(t, "SpiderMultusConfig", "ens192.100", `{cniType: macvlan, macvlan: {master: [a]}}`, `write '[{"name":"ens192.100","namespace":"default"}]' there`)
}

// growth is a network that becomes larger while its pools are in use.
func (s *server) growth(t *testing.T, _ *server) {
	s.taken(t, "SpiderIPPool", "grows-a", `{subnet: 10.31.0.0/24, ips: [10.31.0.1-10.31.0.9]}`)
	s.taken(t, "SpiderIPPool", "grows-b", `{subnet: 10.31.0.0/24, ips: [10.31.0.11-10.31.0.19]}`)
	s.refuses(t, "SpiderIPPool", "wide", `{subnet: 10.31.0.0/23, ips: [10.31.1.1]}`,
		`overlaps subnet 10.31.0.0/24 of pool "grows-a" and 1 more, which is smaller: if the network has grown, change those pools first`,
		`kubectl patch spiderippool grows-a grows-b --type merge -p '{"spec":{"subnet":"10.31.0.0/23"}}'`)
	s.warns(t, "SpiderIPPool", "grows-a", `{subnet: 10.31.0.0/23, ips: [10.31.0.1-10.31.0.9]}`, "change it there too: grows-b (10.31.0.0/24)")
	s.refuses(t, "SpiderIPPool", "grows-a", `{subnet: 10.31.0.0/23, ips: [10.31.0.1-10.31.0.11]}`, `"10.31.0.11": is also in pool "grows-b"`)
	s.refuses(t, "SpiderIPPool", "grows-b", `{subnet: 10.31.0.0/24, ips: [10.31.0.9-10.31.0.19]}`, `"10.31.0.9": is also in pool "grows-a"`)
	s.warns(t, "SpiderIPPool", "grows-b", `{subnet: 10.31.0.0/23, ips: [10.31.0.11-10.31.0.19, 10.31.1.9]}`)
	s.taken(t, "SpiderIPPool", "wide", `{subnet: 10.31.0.0/23, ips: [10.31.1.1]}`)
	if is := s.pool(t, "grows-b").Labels["ipam.spidernet.io/ippool-cidr"]; is != "10-31-0-0-23" {
		t.Errorf("the pool has the label of subnet %s", is)
	}
}

func asJSON(t *testing.T, text string) string {
	t.Helper()
	return string(apitest.Must[[]byte](t)(yaml.YAMLToJSON([]byte(text))))
}

// types are mistakes with quotes and brackets.
func (s *server) types(t *testing.T, _ *server) {
	for spec, want := range map[string][]string{
		`{subnet: 10.32.0.0/24, ipVersion: "4"}`:                    {`spec.ipVersion in body must be of type integer`},
		`{subnet: 10.32.0.0/24, ipVersion: "4", default: "yes"}`:    {`spec.ipVersion in body must be of type integer`, `spec.default in body must be of type boolean`},
		`{subnet: 10.32.0.0/24, ips: 10.32.0.1}`:                    {`spec.ips in body must be of type array`},
		`{subnet: 10.32.0.0/24, routes: [{dst: 7, gw: 10.32.0.1}]}`: {`spec.routes[0].dst in body must be of type string`},
		`{subnet: 10.32.0.0/24, ipVersion: 5}`:                      {`spec.ipVersion: Unsupported value: 5`},
		`{ips: [10.32.0.1]}`:                                        {`spec.subnet: Required value`},
	} {
		client, _, plural := s.client("SpiderIPPool")
		body := []byte(`{"apiVersion": "spiderpool.spidernet.io/v2beta1", "kind": "SpiderIPPool", "metadata": {"name": "typed"}, "spec": ` + asJSON(t, spec) + `}`)
		err := client.Post().Resource(plural).Param("dryRun", metav1.DryRunAll).Body(body).Do(t.Context()).Error()
		if !apierrors.IsInvalid(err) {
			t.Errorf("%s: the user is told %v, want a refusal", spec, err)
			continue
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: the user is told %v, want %s", spec, err, w)
			}
		}
	}
}

// networkTypes is the same for networks.
func (s *server) networkTypes(t *testing.T, _ *server) {
	for spec, want := range map[string]string{
		`{cniType: macvlan, macvlan: {master: ens192}}`:                 `spec.macvlan.master in body must be of type array`,
		`{cniType: macvlan, macvlan: {master: [ens192], vlanID: "7"}}`:  `spec.macvlan.vlanID in body must be of type integer`,
		`{cniType: custom, customCNI: {type: bridge}}`:                  `spec.customCNI in body must be of type string`,
		`{cniType: macvlan, macvlan: {master: [a]}, disableIPAM: "no"}`: `spec.disableIPAM in body must be of type boolean`,
		`{cniType: vlan, vlan: {master: [ens192], vlanID: "7"}}`:        `spec.vlan.vlanID in body must be of type integer`,
	} {
		client, namespace, plural := s.client("SpiderMultusConfig")
		body := []byte(`{"apiVersion": "spiderpool.spidernet.io/v2beta1", "kind": "SpiderMultusConfig", "metadata": {"name": "typed"}, "spec": ` + asJSON(t, spec) + `}`)
		err := client.Post().Namespace(namespace).Resource(plural).Param("dryRun", metav1.DryRunAll).Body(body).Do(t.Context()).Error()
		if !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: the user is told %v, want %s", spec, err, want)
		}
	}
}

func (s *server) trust(t *testing.T, _ *server) {
	s.taken(t, "SpiderMultusConfig", "before", `{cniType: custom, customCNI: '{"type":"a"}'}`)
	s.restricted.Store(true)
	defer s.restricted.Store(false)
	s.refuses(t, "SpiderMultusConfig", "after", `{cniType: custom, customCNI: '{"type":"a"}'}`, "spec.cniType: Invalid value: spec.cniType custom runs any CNI plugin as root on the nodes, which namespace default may not")
	s.refuses(t, "SpiderMultusConfig", "before", `{cniType: custom, customCNI: '{"type":"b"}'}`, "which namespace default may not")
	s.taken(t, "SpiderMultusConfig", "after", `{cniType: macvlan, macvlan: {master: [a]}}`)
	s.refuses(t, "SpiderMultusConfig", "after", `{cniType: macvlan, macvlan: {master: [a]}, chainCNIJsonData: ['{"type":"a"}']}`, "spec.chainCNIJsonData runs any CNI plugin")
}
