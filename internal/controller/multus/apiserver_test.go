package multus_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const (
	multusConfigs = "/apis/spiderpool.spidernet.io/v2beta1/namespaces/%s/spidermultusconfigs"
	definitions   = "/apis/k8s.cni.cncf.io/v1/namespaces/%s/network-attachment-definitions"
)

var servers apitest.Servers

func TestMain(m *testing.M) { os.Exit(servers.Main(m)) }

// networks is an API server on which SpiderMultusConfigs are rendered.
type networks struct {
	kube  kubernetes.Interface
	kinds *crds.Clients
	raw   rest.Interface
	// controller is the API server for the controller, with the rights that the chart gives it.
	controller *cluster.Client
}

// render runs the controller until the test ends or end is called. trusted are the namespaces in
// which networks may act on the nodes.
func (n *networks) render(t *testing.T, trusted string) (end func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		term := reconcile.Term{Cluster: n.controller, Caches: reconcile.NewCaches(ctx, n.controller, 0), Log: slog.New(slog.NewTextHandler(t.Output(), nil))}
		duty := multus.Config{TrustedNamespaces: trusted}.Duty(ctx, term)
		duty.Feeds = append(duty.Feeds, term.Networks.Run)
		apitest.Check(t, duty.Run(ctx))
	}()
	end = func() { cancel(); <-ended }
	t.Cleanup(end)
	return end
}

// TestNetworksAreRendered applies SpiderMultusConfigs as users do.
func TestNetworksAreRendered(t *testing.T) {
	config := cluster.NewRESTConfig(servers.Config(t), "holdfast-test")
	apitest.InstallNetworks(t, config)
	apitest.Grant(t, config, "")
	n := &networks{
		kube:       apitest.Must[kubernetes.Interface](t)(kubernetes.NewForConfig(config)),
		kinds:      apitest.Must[*cluster.Client](t)(cluster.New(config, nil)).Kinds(),
		controller: apitest.Must[*cluster.Client](t)(cluster.New(apitest.As(t, config, apitest.ControllerAccount), nil)),
	}
	n.raw = n.kube.Discovery().RESTClient()
	end := n.render(t, "")
	for _, test := range []struct {
		name string
		run  func(*testing.T, *networks)
	}{
		{"EveryNetworkIsRenderedByteForByte", goldenNetworks},
		{"EditedDefinitionIsRepaired", repairedNetwork},
		{"DeletedDefinitionComesBack", deletedDefinition},
		{"DefinitionWrittenByHandIsLeftAloneUntilItIsLabelled", handwrittenDefinition},
		{"DefinitionThatSaysTheSameIsTakenOver", sameDefinition},
		{"EmptyDefinitionIsAdoptedUnlessAnotherControllerOwnsIt", emptyDefinition},
		{"DefinitionOfAnotherControllerIsLeftAlone", foreignDefinition},
		{"RenamedNetworkLeavesNothingBehind", renamedNetwork},
		{"SecondForANameWaitsForIt", rivalNetworks},
		{"SuccessorOfADeletedConfigTakesOver", successorNetwork},
		{"WrongNetworkKeepsWhatWasRenderedAndSaysSoOnce", wrongNetwork},
	} {
		t.Run(test.name, func(t *testing.T) { test.run(t, n) })
	}
	t.Run("UntrustedNamespaceLosesWhatActsOnTheNodes", func(t *testing.T) { untrustedNetwork(t, n, end) })
}

// untrustedNetwork has one controller end and another begin, with the setting.
func untrustedNetwork(t *testing.T, n *networks, end func()) {
	trusted, tenant := n.namespace(t, "trusted"), n.namespace(t, "tenant")
	custom := func(namespace string) *v2beta1.SpiderMultusConfig {
		return n.apply(t, []byte(`{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderMultusConfig, metadata: {name: any, namespace: `+namespace+`}, spec: {cniType: custom, customCNI: '{"type":"any"}'}}`))
	}
	ours, theirs := custom(trusted), custom(tenant)
	plain := n.macvlan(t, tenant, "lan", "ens192", nil)
	as := func(smc *v2beta1.SpiderMultusConfig) func() string {
		return func() string { return n.rendered(t, smc, "any", nil, `{"type":"any"}`) }
	}
	apitest.Eventually(t, as(ours))
	apitest.Eventually(t, as(theirs))
	end()
	n.render(t, "kube-system,"+trusted)
	apitest.Eventually(t, func() string { return n.gone(t, tenant, "any") })
	apitest.Eventually(t, func() string {
		return n.warnedOf(t, tenant, "any", "is not rendered: spec.cniType custom runs any CNI plugin as root on the nodes, which namespace tenant may not", "multus.pluginNamespaces")
	})
	apitest.Eventually(t, as(ours))
	apitest.Eventually(t, func() string { return n.rendered(t, plain, "lan", nil, macvlanConfig("lan", "ens192")) })
}

func (n *networks) namespace(t *testing.T, name string) string {
	t.Helper()
	apitest.Must[*corev1.Namespace](t)(n.kube.CoreV1().Namespaces().Create(t.Context(),
		&corev1.Namespace{Name: name}, metav1.CreateOptions{}))
	return name
}

// apply applies a SpiderMultusConfig in YAML, and fails on unknown fields.
func (n *networks) apply(t *testing.T, manifest []byte) *v2beta1.SpiderMultusConfig {
	t.Helper()
	var smc v2beta1.SpiderMultusConfig
	if err := yaml.Unmarshal(manifest, &smc); err != nil {
		t.Fatal(err)
	}
	body := apitest.Must[[]byte](t)(yaml.YAMLToJSON(manifest))
	answer, err := n.raw.Patch("application/apply-patch+yaml").AbsPath(fmt.Sprintf(multusConfigs, smc.Namespace), smc.Name).
		Param("fieldManager", "kubectl").Param("force", "true").Param("fieldValidation", "Strict").Body(body).DoRaw(t.Context())
	if err != nil {
		t.Fatalf("apply %s: %v: %s", smc.Name, err, answer)
	}
	if err := json.Unmarshal(answer, &smc); err != nil {
		t.Fatal(err)
	}
	return &smc
}

// macvlan applies a network with a name, in a namespace, on a master.
func (n *networks) macvlan(t *testing.T, namespace, name, master string, annotations map[string]string) *v2beta1.SpiderMultusConfig {
	t.Helper()
	smc := map[string]any{
		"apiVersion": "spiderpool.spidernet.io/v2beta1", "kind": "SpiderMultusConfig",
		"metadata": map[string]any{"namespace": namespace, "name": name, "annotations": annotations},
		"spec":     map[string]any{"cniType": "macvlan", "enableCoordinator": false, "macvlan": map[string]any{"master": []string{master}}},
	}
	return n.apply(t, apitest.Must[[]byte](t)(yaml.Marshal(smc)))
}

// macvlanConfig is what such a network is rendered into.
func macvlanConfig(name, master string) string {
	return `{"cniVersion":"0.3.1","name":"` + name + `","plugins":[{"type":"macvlan","master":"` + master + `","mode":"bridge","mtu":0,"ipam":{"type":"spiderpool"}}]}`
}

func (n *networks) nad(t *testing.T, namespace, name string) (*nadv1.NetworkAttachmentDefinition, error) {
	t.Helper()
	raw, err := n.raw.Get().AbsPath(fmt.Sprintf(definitions, namespace), name).DoRaw(t.Context())
	if err != nil {
		return nil, err
	}
	var nad nadv1.NetworkAttachmentDefinition
	if err := json.Unmarshal(raw, &nad); err != nil {
		t.Fatal(err)
	}
	return &nad, nil
}

// rendered returns a problem unless the definition belongs to smc, and has exactly the annotations and the
// config.
func (n *networks) rendered(t *testing.T, smc *v2beta1.SpiderMultusConfig, name string, annotations map[string]string, config string) string {
	t.Helper()
	nad, err := n.nad(t, smc.Namespace, name)
	if err != nil {
		return err.Error()
	}
	controls := true
	want := []metav1.OwnerReference{{
		APIVersion: "spiderpool.spidernet.io/v2beta1", Kind: "SpiderMultusConfig", Name: smc.Name, UID: smc.UID,
		Controller: &controls, BlockOwnerDeletion: &controls,
	}}
	if nad.Spec.Config != config {
		return fmt.Sprintf("the config of %s is\n%s\nwant\n%s", name, nad.Spec.Config, config)
	}
	if len(annotations)+len(nad.Annotations) > 0 && !maps.Equal(annotations, nad.Annotations) {
		return "annotations (-want +got):\n" + cmp.Diff(annotations, nad.Annotations)
	}
	return cmp.Diff(want, nad.OwnerReferences)
}

// gone returns a problem unless there is no such definition.
func (n *networks) gone(t *testing.T, namespace, name string) string {
	t.Helper()
	if _, err := n.nad(t, namespace, name); !apierrors.IsNotFound(err) {
		return fmt.Sprintf("NetworkAttachmentDefinition %s is there (%v), want it gone", name, err)
	}
	return ""
}

func goldenNetworks(t *testing.T, n *networks) {
	files := apitest.Must[[]string](t)(filepath.Glob("testdata/nad/*.nad.yaml"))
	if len(files) < 30 {
		t.Fatalf("only %d cases", len(files))
	}
	for _, file := range files {
		manifest := strings.TrimSuffix(file, ".nad.yaml") + ".yaml"
		t.Run(strings.TrimSuffix(filepath.Base(manifest), ".yaml"), func(t *testing.T) {
			var want struct {
				Name        string
				Annotations map[string]string
				Config      string
			}
			if err := yaml.UnmarshalStrict(apitest.Must[[]byte](t)(os.ReadFile(file)), &want); err != nil {
				t.Fatal(err)
			}
			smc := n.apply(t, apitest.Must[[]byte](t)(os.ReadFile(manifest)))
			apitest.Eventually(t, func() string { return n.rendered(t, smc, want.Name, want.Annotations, want.Config) })
		})
	}
}

func (n *networks) patch(t *testing.T, namespace, name, patch string) {
	t.Helper()
	if err := n.raw.Patch("application/merge-patch+json").AbsPath(fmt.Sprintf(definitions, namespace), name).Body([]byte(patch)).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
}

func repairedNetwork(t *testing.T, n *networks) {
	ns := n.namespace(t, "repair")
	annotations := map[string]string{"team": "net"}
	smc := n.macvlan(t, ns, "lan", "ens192", annotations)
	right := func() string { return n.rendered(t, smc, "lan", annotations, macvlanConfig("lan", "ens192")) }
	apitest.Eventually(t, right)
	for _, edit := range []string{
		`{"spec":{"config":"{}"}}`,
		`{"spec":null}`,
		`{"metadata":{"annotations":{"team":"other"}}}`,
		`{"metadata":{"annotations":{"further":"one"}}}`,
		`{"metadata":{"annotations":null}}`,
		`{"metadata":{"ownerReferences":null}}`,
		`{"metadata":{"ownerReferences":null,"annotations":null},"spec":{"config":""}}`,
	} {
		n.patch(t, ns, "lan", edit)
		apitest.Eventually(t, func() string {
			if problem := right(); problem != "" {
				return "after " + edit + ": " + problem
			}
			return ""
		})
	}
	n.patch(t, ns, "lan", `{"metadata":{"labels":{"mine":"yes"}}}`)
	n.patch(t, ns, "lan", `{"spec":{"config":"{}"}}`)
	apitest.Eventually(t, right)
	if nad, err := n.nad(t, ns, "lan"); err != nil || nad.Labels["mine"] != "yes" {
		t.Errorf("labels, which are not rendered, are %v (%v)", nad.Labels, err)
	}
	annotations = map[string]string{"team": "storage"}
	smc = n.macvlan(t, ns, "lan", "ens193", annotations)
	apitest.Eventually(t, func() string { return n.rendered(t, smc, "lan", annotations, macvlanConfig("lan", "ens193")) })
}

func deletedDefinition(t *testing.T, n *networks) {
	ns := n.namespace(t, "deleted")
	smc := n.macvlan(t, ns, "lan", "ens192", nil)
	right := func() string { return n.rendered(t, smc, "lan", nil, macvlanConfig("lan", "ens192")) }
	apitest.Eventually(t, right)
	first := apitest.Must[*nadv1.NetworkAttachmentDefinition](t)(n.nad(t, ns, "lan"))
	n.remove(t, fmt.Sprintf(definitions, ns), "lan")
	apitest.Eventually(t, func() string {
		if nad, err := n.nad(t, ns, "lan"); err == nil && nad.UID == first.UID {
			return "it is the deleted one"
		}
		return right()
	})
}

func (n *networks) remove(t *testing.T, path, name string) {
	t.Helper()
	if err := n.raw.Delete().AbsPath(path, name).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
}

// put creates a definition by hand.
func (n *networks) put(t *testing.T, namespace, name, metadata string) {
	t.Helper()
	body := `{"apiVersion":"k8s.cni.cncf.io/v1","kind":"NetworkAttachmentDefinition","metadata":{"name":"` + name + `"` + metadata + `},"spec":{"config":"{\"type\":\"bridge\"}"}}`
	if err := n.raw.Post().AbsPath(fmt.Sprintf(definitions, namespace)).Body([]byte(body)).SetHeader("Content-Type", "application/json").Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
}

func handwrittenDefinition(t *testing.T, n *networks) {
	ns := n.namespace(t, "handwritten")
	n.put(t, ns, "lan", `,"annotations":{"old":"one"}`)
	before := apitest.Must[*nadv1.NetworkAttachmentDefinition](t)(n.nad(t, ns, "lan"))
	smc := n.macvlan(t, ns, "lan", "ens192", map[string]string{"team": "net"})
	apitest.Eventually(t, func() string {
		return n.warnedOf(t, ns, "lan", "NetworkAttachmentDefinition lan was not rendered from a SpiderMultusConfig and stays as it is", "multus.spidernet.io/cr-name", "label the other holdfast.dev/rendered=true")
	})
	if diff := cmp.Diff(before, apitest.Must[*nadv1.NetworkAttachmentDefinition](t)(n.nad(t, ns, "lan"))); diff != "" {
		t.Errorf("it was changed:\n%s", diff)
	}
	n.patch(t, ns, "lan", `{"metadata":{"labels":{"holdfast.dev/rendered":"true"}}}`)
	apitest.Eventually(t, func() string {
		return n.rendered(t, smc, "lan", map[string]string{"team": "net"}, macvlanConfig("lan", "ens192"))
	})
}

// A backup of a namespace brings definitions back without their owners.
func sameDefinition(t *testing.T, n *networks) {
	ns := n.namespace(t, "same")
	n.put(t, ns, "lan", "")
	n.patch(t, ns, "lan", string(apitest.Must[[]byte](t)(json.Marshal(map[string]any{"spec": map[string]string{"config": macvlanConfig("lan", "ens192")}}))))
	smc := n.macvlan(t, ns, "lan", "ens192", nil)
	apitest.Eventually(t, func() string { return n.rendered(t, smc, "lan", nil, macvlanConfig("lan", "ens192")) })
}

func emptyDefinition(t *testing.T, n *networks) {
	ns := n.namespace(t, "empty")
	n.put(t, ns, "owned", `,"ownerReferences":[{"apiVersion":"example.org/v1","kind":"Fabric","name":"red","uid":"u-1","controller":true}]`)
	n.patch(t, ns, "owned", `{"spec":null}`)
	n.macvlan(t, ns, "owned", "ens192", nil)
	for name, patch := range map[string]string{"no-spec": `{"spec":null}`, "no-config": `{"spec":{"config":""}}`} {
		n.put(t, ns, name, "")
		n.patch(t, ns, name, patch)
		smc := n.macvlan(t, ns, name, "ens192", nil)
		apitest.Eventually(t, func() string { return n.rendered(t, smc, name, nil, macvlanConfig(name, "ens192")) })
	}
	apitest.Eventually(t, func() string { return n.warnedOf(t, ns, "owned", "belongs to Fabric red") })
	if nad := apitest.Must[*nadv1.NetworkAttachmentDefinition](t)(n.nad(t, ns, "owned")); nad.Spec.Config != "" {
		t.Errorf("the definition of another controller got the config %s", nad.Spec.Config)
	}
}

// complaints returns the events of a SpiderMultusConfig.
func (n *networks) complaints(t *testing.T, namespace, name string) []corev1.Event {
	t.Helper()
	events := apitest.Must[*corev1.EventList](t)(n.kube.CoreV1().Events(namespace).List(t.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + name}))
	return events.Items
}

// warnedOf returns a problem unless the user of a SpiderMultusConfig is sent all
// of it, in one event.
func (n *networks) warnedOf(t *testing.T, namespace, name string, words ...string) string {
	t.Helper()
	events := n.complaints(t, namespace, name)
	if len(events) != 1 {
		return fmt.Sprintf("%s has %d events, want one: %+v", name, len(events), events)
	}
	for _, word := range words {
		if !strings.Contains(events[0].Message, word) {
			return fmt.Sprintf("%s is told %q, want %q in it", name, events[0].Message, word)
		}
	}
	return ""
}

func foreignDefinition(t *testing.T, n *networks) {
	ns := n.namespace(t, "foreign")
	n.put(t, ns, "lan", `,"ownerReferences":[{"apiVersion":"example.org/v1","kind":"Fabric","name":"red","uid":"u-1","controller":true}]`)
	before := apitest.Must[*nadv1.NetworkAttachmentDefinition](t)(n.nad(t, ns, "lan"))
	n.macvlan(t, ns, "lan", "ens192", nil)
	apitest.Eventually(t, func() string {
		return n.warnedOf(t, ns, "lan", "NetworkAttachmentDefinition lan belongs to Fabric red", "multus.spidernet.io/cr-name")
	})
	if diff := cmp.Diff(before, apitest.Must[*nadv1.NetworkAttachmentDefinition](t)(n.nad(t, ns, "lan"))); diff != "" {
		t.Errorf("it was changed:\n%s", diff)
	}
}

func renamedNetwork(t *testing.T, n *networks) {
	ns := n.namespace(t, "renamed")
	smc := n.macvlan(t, ns, "lan", "ens192", nil)
	apitest.Eventually(t, func() string { return n.rendered(t, smc, "lan", nil, macvlanConfig("lan", "ens192")) })
	n.put(t, ns, "other", "") // without owner, so it must stay
	was := "lan"
	for _, is := range []string{"blue", "green"} {
		annotations := map[string]string{"multus.spidernet.io/cr-name": is}
		n.macvlan(t, ns, "lan", "ens192", annotations)
		apitest.Eventually(t, func() string { return n.rendered(t, smc, is, annotations, macvlanConfig(is, "ens192")) })
		apitest.Eventually(t, func() string { return n.gone(t, ns, was) })
		was = is
	}
	n.macvlan(t, ns, "lan", "ens192", nil)
	apitest.Eventually(t, func() string { return n.rendered(t, smc, "lan", nil, macvlanConfig("lan", "ens192")) })
	apitest.Eventually(t, func() string { return n.gone(t, ns, "green") })
	if nad, err := n.nad(t, ns, "other"); err != nil || nad.Spec.Config != `{"type":"bridge"}` {
		t.Errorf("another's definition is %+v (%v)", nad, err)
	}
}

func rivalNetworks(t *testing.T, n *networks) {
	ns := n.namespace(t, "rivals")
	first := n.macvlan(t, ns, "first", "ens192", nil)
	right := func() string { return n.rendered(t, first, "first", nil, macvlanConfig("first", "ens192")) }
	apitest.Eventually(t, right)
	second := n.macvlan(t, ns, "second", "ens193", nil)
	apitest.Eventually(t, func() string { return n.rendered(t, second, "second", nil, macvlanConfig("second", "ens193")) })

	wish := map[string]string{"multus.spidernet.io/cr-name": "first"}
	n.macvlan(t, ns, "second", "ens193", wish)
	apitest.Eventually(t, func() string {
		return n.warnedOf(t, ns, "second", "/first already exists and is managed by SpiderMultusConfig "+ns+"/first", "another name with the annotation multus.spidernet.io/cr-name")
	})
	if problem := right(); problem != "" {
		t.Error(problem)
	}
	if _, err := n.nad(t, ns, "second"); err != nil {
		t.Errorf("its pods have lost the definition it had: %v", err)
	}
	// The name becomes free, and the second one gets it.
	n.macvlan(t, ns, "first", "ens192", map[string]string{"multus.spidernet.io/cr-name": "elsewhere"})
	apitest.Eventually(t, func() string { return n.rendered(t, second, "first", wish, macvlanConfig("first", "ens193")) })
	apitest.Eventually(t, func() string { return n.gone(t, ns, "second") })
}

// A definition whose SpiderMultusConfig is gone would go with it. The garbage
// collector, which does that, is not part of an API server.
func successorNetwork(t *testing.T, n *networks) {
	ns := n.namespace(t, "successor")
	first := n.macvlan(t, ns, "lan", "ens192", nil)
	apitest.Eventually(t, func() string { return n.rendered(t, first, "lan", nil, macvlanConfig("lan", "ens192")) })
	wish := map[string]string{"multus.spidernet.io/cr-name": "lan"}
	heir := n.macvlan(t, ns, "heir", "ens193", wish)
	apitest.Eventually(t, func() string { return n.warnedOf(t, ns, "heir", "is managed by SpiderMultusConfig "+ns+"/lan") })
	n.remove(t, fmt.Sprintf(multusConfigs, ns), "lan")
	apitest.Eventually(t, func() string { return n.rendered(t, heir, "lan", wish, macvlanConfig("lan", "ens193")) })
}

func wrongNetwork(t *testing.T, n *networks) {
	ns := n.namespace(t, "wrong")
	smc := n.macvlan(t, ns, "lan", "ens192", nil)
	right := func() string { return n.rendered(t, smc, "lan", nil, macvlanConfig("lan", "ens192")) }
	apitest.Eventually(t, right)
	const tooLong = "enp130s0f0np0"
	wrong := func(mark string) {
		smc := apitest.Must[*v2beta1.SpiderMultusConfig](t)(n.kinds.MultusConfigs(ns).Get(t.Context(), "lan", metav1.GetOptions{}))
		id := int32(100)
		smc.Spec.Macvlan.Master, smc.Spec.Macvlan.VlanID = []string{tooLong}, &id
		smc.Annotations = map[string]string{"mark": mark}
		apitest.Must[*v2beta1.SpiderMultusConfig](t)(n.kinds.MultusConfigs(ns).Update(t.Context(), smc, metav1.UpdateOptions{}))
	}
	warned := func() string {
		return n.warnedOf(t, ns, "lan", "spec.macvlan cannot be made on a node", tooLong+".100", "15", "give "+tooLong+" a name of 11 characters")
	}
	wrong("0")
	apitest.Eventually(t, warned)
	seen := n.complaints(t, ns, "lan")[0]
	apitest.Eventually(t, func() string {
		if time.Since(seen.LastTimestamp.Time) < 2*time.Second {
			return "another event would have the same time"
		}
		return ""
	})
	wrong("1")
	apitest.Eventually(t, func() string {
		if now := n.complaints(t, ns, "lan")[0]; now.Name != seen.Name || !seen.LastTimestamp.Before(&now.LastTimestamp) {
			return fmt.Sprintf("after another edit the event is %+v, was %+v", now, seen)
		}
		return warned()
	})
	if problem := right(); problem != "" {
		t.Error(problem)
	}
}
