package admission_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
	"github.com/holdfast-ipam/holdfast/internal/feature"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement"
	"github.com/holdfast-ipam/holdfast/internal/feature/placement/affinity"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// affinityServer is a real API server with the chart's webhooks for pods. The webhook has the chart's rights.
type affinityServer struct {
	admin   *cluster.Client
	handler http.Handler
	// reviews counts the requests for affinity, and meter counts the webhook's requests other than watches.
	reviews       atomic.Int64
	meter         apitest.Meter
	hangs, panics atomic.Bool
	// beforeEndpointRead is called before each read of a SpiderEndpoint, if it is set.
	beforeEndpointRead atomic.Pointer[func()]
}

func startAffinityServer(t *testing.T) *affinityServer {
	config := cluster.NewRESTConfig(servers.Config(t), "holdfast-test")
	s := &affinityServer{admin: apitest.Must[*cluster.Client](t)(cluster.New(config, nil))}
	apitest.Grant(t, config, "multus: {enableMultusConfig: false}")
	apitest.InstallNetworks(t, config)
	apitest.InstallKind(t, config, []byte(apitest.IPAMClaims))
	own := apitest.As(t, config, apitest.ControllerAccount)
	own.Wrap(s.observeReads)
	client := apitest.Must[*cluster.Client](t)(cluster.New(own, nil))
	settings := forecast.Facts{Settings: forecast.DefaultSettings(), Keeping: identity.NewRules(true, true, nil), Sources: feature.PoolSources()}
	reader := admission.NewFactsReader(client, settings, func(smc *v2beta1.SpiderMultusConfig) (string, error) {
		if s.panics.Load() {
			panic("a bug")
		}
		rendered, err := multus.Render(smc)
		return rendered.Config, err
	})
	var running sync.WaitGroup
	running.Go(func() { reader.Run(t.Context()) })
	t.Cleanup(running.Wait)
	s.handler = admission.NewHandler(admission.Config{
		CRDs: client.Kinds(), Metadata: metadata.NewForConfigOrDie(own), Affinity: placement.Reader{Cluster: client, Facts: reader}.Webhook(), Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	c := apitest.Must[admission.Certificate](t)(admission.NewCertificate(time.Now(), admission.Certificate{}, "127.0.0.1"))
	https := httptest.NewUnstartedServer(s)
	https.TLS = &tls.Config{Certificates: []tls.Certificate{apitest.Must[tls.Certificate](t)(tls.X509KeyPair(c.Certificate, c.Key))}}
	https.StartTLS()
	t.Cleanup(https.Close)
	s.registerChartWebhooks(t, https.URL, c.Authorities)
	for n, rack := range []string{"a", "b"} {
		s.create(t, "/apis/spiderpool.spidernet.io/v2beta1/spiderippools", fmt.Sprintf(`{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderIPPool,
  metadata: {name: rack-%s}, spec: {subnet: 10.152.%d.0/24, ips: [10.152.%[2]d.1-10.152.%[2]d.9], nodeAffinity: {matchLabels: {rack: %[1]s}}}}`, rack, n))
	}
	s.await(t, "annotations: {"+inBothRacks+"}", "rack In a,b")
	return s
}

func (s *affinityServer) observeReads(next http.RoundTripper) http.RoundTripper {
	return apitest.Transport(func(r *http.Request) (*http.Response, error) {
		if r.URL.Query().Get("watch") != "" {
			return next.RoundTrip(r)
		}
		if before := s.beforeEndpointRead.Load(); before != nil && strings.Contains(r.URL.Path, "spiderendpoints") {
			(*before)()
		}
		return s.meter.Wrap(next).RoundTrip(r)
	})
}

func (s *affinityServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == admission.PathAffinity {
		s.reviews.Add(1)
	}
	if s.hangs.Load() {
		_, _ = io.Copy(io.Discard, r.Body) // The server notices a closed connection only after the body.
		<-r.Context().Done()
		return
	}
	s.handler.ServeHTTP(w, r)
}

// registerChartWebhooks registers the chart's webhooks for a group of networks and for affinity, at another URL.
func (s *affinityServer) registerChartWebhooks(t *testing.T, url string, authorities []byte) {
	manifest := apitest.Must[[]byte](t)(exec.CommandContext(t.Context(), filepath.Join(apitest.BinDir(), "helm"), "template", "holdfast", "../../../charts/holdfast",
		"--namespace=kube-system", "--kube-version=1.37.0", "--show-only=templates/webhook.yaml", "--set=spiderpoolController.podResourceInject.enabled=true").Output())
	for document := range bytes.SplitSeq(manifest, []byte("\n---\n")) {
		var c admissionregistrationv1.MutatingWebhookConfiguration
		if yaml.Unmarshal(document, &c) != nil || c.Kind != "MutatingWebhookConfiguration" {
			continue
		}
		c.Webhooks = slices.DeleteFunc(c.Webhooks, func(w admissionregistrationv1.MutatingWebhook) bool {
			return w.Name != "pods.networks.holdfast.dev" && w.Name != "affinity.holdfast.dev"
		})
		for i, w := range c.Webhooks {
			c.Webhooks[i].ClientConfig = admissionregistrationv1.WebhookClientConfig{URL: new(url + *w.ClientConfig.Service.Path), CABundle: authorities}
		}
		apitest.Must[*admissionregistrationv1.MutatingWebhookConfiguration](t)(s.admin.Kube().MutatingWebhooks().Create(t.Context(), &c, metav1.CreateOptions{}))
	}
}

func (s *affinityServer) send(t *testing.T, request *rest.Request, path, body string) {
	t.Helper()
	if err := request.AbsPath(path).Body(apitest.Must[[]byte](t)(yaml.YAMLToJSON([]byte(body)))).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
}

func (s *affinityServer) create(t *testing.T, path, body string) {
	t.Helper()
	s.send(t, s.admin.Kube().REST().Post().SetHeader("Content-Type", "application/json"), path, body)
}

func podFrom(t *testing.T, metadata, spec string) *corev1.Pod {
	t.Helper()
	pod := &corev1.Pod{Namespace: "default", GenerateName: "web-"}
	if err := yaml.Unmarshal(fmt.Appendf(nil, "{metadata: {%s}, spec: {containers: [{name: c, image: i}], %s}}", metadata, spec), pod); err != nil {
		t.Fatal(err)
	}
	return pod
}

// admit creates a pod in a dry run, and returns its node affinity as a text.
func (s *affinityServer) admit(ctx context.Context, pod *corev1.Pod) string {
	created, err := s.admin.Kube().Pods(pod.Namespace).Create(ctx, pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err != nil {
		return err.Error()
	}
	var texts []string
	add := func(prefix string, term corev1.NodeSelectorTerm) {
		for _, r := range slices.Concat(term.MatchExpressions, term.MatchFields) {
			texts = append(texts, strings.TrimSpace(fmt.Sprintf("%s%s %s %s", prefix, r.Key, r.Operator, strings.Join(r.Values, ","))))
		}
	}
	nodes := affinity.NodeAffinityOf(created)
	if required := nodes.RequiredDuringSchedulingIgnoredDuringExecution; required != nil {
		for _, term := range required.NodeSelectorTerms {
			add("", term)
		}
	}
	for _, p := range nodes.PreferredDuringSchedulingIgnoredDuringExecution {
		add("prefers ", p.Preference)
	}
	return strings.Join(texts, "; ")
}

func (s *affinityServer) awaitPod(t *testing.T, pod *corev1.Pod, want string) {
	t.Helper()
	apitest.Eventually(t, func() string {
		if got := s.admit(t.Context(), pod); got != want {
			return fmt.Sprintf("the pod has the affinity %q, want %q", got, want)
		}
		return ""
	})
}

func (s *affinityServer) await(t *testing.T, metadata, want string) {
	t.Helper()
	s.awaitPod(t, podFrom(t, metadata, ""), want)
}

const (
	inBothRacks = `ipam.spidernet.io/ippool: '{"ipv4": ["rack-*"]}'`
	ofSetDB     = ", ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, uid: u, controller: true}]"
	spiderpool  = "/apis/spiderpool.spidernet.io/v2beta1/namespaces/default/"
	definitions = "/apis/k8s.cni.cncf.io/v1/namespaces/default/network-attachment-definitions"
)

func TestAffinity(t *testing.T) {
	s := startAffinityServer(t)
	t.Run("WebhookSeesOnlyPodsThatNameAPoolOrANetwork", s.otherPods)
	t.Run("PodFollowsItsNetworkAndNamespaceAsTheyChange", s.networksAndNamespaces)
	t.Run("KeptAddressIsPreferredOrRequired", s.keptAddresses)
	t.Run("IPAMClaimCountsBeforeThePodRefersToIt", s.generatedIPAMClaims)
	t.Run("CopyGetsNewAffinityAndManifestCanBeAppliedAgain", s.copies)
	t.Run("NoPodIsRefusedOrWaitsLong", s.failures)
	t.Run("PodWithoutKeptAddressesCostsNoRequest", s.statelessPods)
	t.Run("PodsOfABurstDoNotWaitForEachOthersReads", s.burst)
}

func (s *affinityServer) otherPods(t *testing.T) {
	named, before := "annotations: {"+inBothRacks+"}", s.reviews.Load()
	for _, pod := range [][2]string{
		{"", ""}, {"annotations: {other: x}", ""}, {named, "nodeName: x"}, {named, "hostNetwork: true"}, {named + ", namespace: kube-system", ""},
		{named + strings.Replace(ofSetDB, "StatefulSet", "DaemonSet", 1), ""}, {"annotations: {holdfast.dev/node-affinity: none, " + inBothRacks + "}", ""},
	} {
		if got := s.admit(t.Context(), podFrom(t, pod[0], pod[1])); got != "" || s.reviews.Load() != before {
			t.Fatalf("%q was sent to the webhook, and has the affinity %q", pod, got)
		}
	}
}

func (s *affinityServer) networksAndNamespaces(t *testing.T) {
	const (
		inLAN   = "annotations: {k8s.v1.cni.cncf.io/networks: lan}"
		spec    = `spec: {config: '{"name": "lan", "ipam": {"type": "spiderpool", "default_ipv4_ippool": ["rack-%s"]}}'}`
		inGroup = "annotations: {cni.spidernet.io/network-resource-inject: g}"
	)
	s.await(t, inLAN, "")
	s.create(t, definitions, fmt.Sprintf("{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: lan}, "+spec+"}", "a"))
	s.await(t, inLAN, "rack In a")
	s.send(t, s.admin.Kube().REST().Patch(types.MergePatchType), definitions+"/lan", fmt.Sprintf(spec, "b"))
	s.await(t, inLAN, "rack In b")

	// No controller renders this network, and the other webhook adds it to the pod.
	s.create(t, spiderpool+"spidermultusconfigs", `{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderMultusConfig, metadata: {name: san, `+inGroup+`},
  spec: {cniType: macvlan, macvlan: {master: [ens1], rdmaResourceName: example.org/nic, ippools: {ipv4: [rack-a]}}}}`)
	s.await(t, inGroup, "rack In a")

	s.create(t, "/api/v1/namespaces", "{apiVersion: v1, kind: Namespace, metadata: {name: shop}}")
	const inShop = "namespace: shop, annotations: {k8s.v1.cni.cncf.io/networks: default/lan}"
	s.await(t, inShop, "rack In b")
	s.send(t, s.admin.Kube().REST().Patch(types.MergePatchType), "/api/v1/namespaces/shop", `metadata: {annotations: {ipam.spidernet.io/default-ipv4-ippool: '["rack-a"]'}}`)
	s.await(t, inShop, "rack In a")
}

func (s *affinityServer) keptAddresses(t *testing.T) {
	for name, kind := range map[string]string{"db-0": "StatefulSet", "vm": identity.KindMachine} {
		s.create(t, spiderpool+"spiderendpoints", fmt.Sprintf(`{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderEndpoint, metadata: {name: %s},
  status: {ownerControllerType: %s, ownerControllerName: o, current: {uid: u, node: b1, ips: [{interface: eth0, ipv4: 10.152.1.1/24, ipv4Pool: rack-b}]}}}`, name, kind))
	}
	// Karpenter ignores a pod that requires a name, so the previous node is named only after its pool has lost it.
	const db0 = "name: db-0, annotations: {" + inBothRacks + "}" + ofSetDB
	s.await(t, db0, "rack In a,b; prefers rack In b")
	s.create(t, "/api/v1/nodes", "{apiVersion: v1, kind: Node, metadata: {name: b1}}")
	s.await(t, db0, "rack In a,b; metadata.name In b1; prefers rack In b")
	s.send(t, s.admin.Kube().REST().Patch(types.MergePatchType), "/api/v1/nodes/b1", "metadata: {labels: {rack: b}}")
	s.await(t, db0, "rack In a,b; prefers rack In b")
	s.await(t, "name: db-0, annotations: {holdfast.dev/node-affinity: required, "+inBothRacks+"}"+ofSetDB, "rack In b")
	s.await(t, "annotations: {"+inBothRacks+"}, labels: {kubevirt.io: virt-launcher},"+
		"ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: vm, uid: u, controller: true}]", "rack In b")
}

// The webhook of KubeVirt's ipam-extensions adds ipam-claim-reference after Holdfast's has run.
func (s *affinityServer) generatedIPAMClaims(t *testing.T) {
	const claims = "/apis/k8s.cni.cncf.io/v1alpha1/namespaces/default/ipamclaims"
	for name, allows := range map[string]bool{"persistent": true, "plain": false} {
		s.create(t, definitions, fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1, kind: NetworkAttachmentDefinition, metadata: {name: %s}, spec: {config:
  '{"name": "lan", "allowPersistentIPs": %t, "type": "bridge", "ipam": {"type": "spiderpool", "default_ipv4_ippool": ["rack-*"]}}'}}`, name, allows))
	}
	for network, addr := range map[string]string{"front": "10.152.0.2", "back": "10.152.1.2"} {
		s.create(t, claims, fmt.Sprintf(`{apiVersion: k8s.cni.cncf.io/v1alpha1, kind: IPAMClaim,
  metadata: {name: guest.%s, labels: {kubevirt.io/vm: guest}}, spec: {network: lan, interface: ""}}`, network))
		s.send(t, s.admin.Kube().REST().Patch(types.MergePatchType), claims+"/guest."+network+"/status", "status: {ips: ["+addr+"/24]}")
	}
	for _, test := range []struct{ machine, definition, network, want string }{
		{"guest", "persistent", "front", "rack In a"}, {"guest", "persistent", "back", "rack In b"},
		{"guest", "plain", "back", "rack In a,b"}, {"other", "persistent", "back", "rack In a,b"},
	} {
		s.await(t, fmt.Sprintf(`annotations: {k8s.v1.cni.cncf.io/networks: %s@%s}, labels: {kubevirt.io: virt-launcher},
  ownerReferences: [{apiVersion: kubevirt.io/v1, kind: VirtualMachineInstance, name: %s, uid: u, controller: true}]`,
			test.definition, selection.KubeVirtInterfaceName(test.network), test.machine), test.want)
	}
}

func (s *affinityServer) copies(t *testing.T) {
	const own = "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: gpu, operator: Exists}]}]}}}"
	pods := s.admin.Kube().Pods("default")
	var created *corev1.Pod
	apitest.Eventually(t, func() string { // On a busy machine, the API server may give up on the webhook.
		created = apitest.Must[*corev1.Pod](t)(pods.Create(t.Context(), podFrom(t, "annotations: {"+inBothRacks+"}", own), metav1.CreateOptions{}))
		if created.Annotations[affinity.AddedAnnotation] == "" {
			return "the pod has no affinity"
		}
		return ""
	})
	manifest := apitest.Must[[]byte](t)(yaml.YAMLToJSON([]byte("spec: {" + own + "}")))
	apitest.Eventually(t, func() string {
		if _, err := pods.Patch(t.Context(), created.Name, types.StrategicMergePatchType, manifest, metav1.PatchOptions{}); err != nil {
			return err.Error()
		}
		return ""
	})
	before := s.reviews.Load()
	s.send(t, s.admin.Kube().REST().Patch(types.MergePatchType), "/api/v1/namespaces/default/pods/"+created.Name, "metadata: {labels: {a: b}}")
	if s.reviews.Load() != before {
		t.Error("a change of labels was sent to the webhook")
	}
	created.Name, created.ResourceVersion = "copy", ""
	s.awaitPod(t, created, "gpu Exists; rack In a,b")
	created.Annotations["ipam.spidernet.io/ippool"] = `{"ipv4": ["rack-b"]}`
	s.awaitPod(t, created, "gpu Exists; rack In b")
	created.Spec.NodeName = "x"
	s.awaitPod(t, created, "gpu Exists")
}

func (s *affinityServer) failures(t *testing.T) {
	admits := func(annotations string) {
		t.Helper()
		if got := s.admit(t.Context(), podFrom(t, "annotations: {"+annotations+"}", "")); got != "" {
			t.Errorf("%s: %s", annotations, got)
		}
	}
	for _, key := range []string{"ipam.spidernet.io/ippool", "ipam.spidernet.io/ippools", "k8s.v1.cni.cncf.io/networks", "holdfast.dev/addresses", affinity.AddedAnnotation} {
		for _, value := range []string{"{", "null", "[{}]", "../a/b/%"} {
			admits(fmt.Sprintf("%s: '%s'", key, value))
		}
	}
	s.create(t, spiderpool+"spidermultusconfigs", `{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderMultusConfig, metadata: {name: bug},
  spec: {cniType: macvlan, macvlan: {master: [ens1]}}}`)
	s.panics.Store(true)
	apitest.Eventually(t, func() string {
		if answer := s.reviewDirectly(podFrom(t, "annotations: {k8s.v1.cni.cncf.io/networks: bug}", "")); !strings.Contains(answer, `"allowed":true`) || !strings.Contains(answer, panics.ErrRecovered.Error()) {
			return "the answer after a panic is " + answer
		}
		return ""
	})
	s.panics.Store(false)
	s.hangs.Store(true)
	defer s.hangs.Store(false)
	apitest.Eventually(t, func() string { // A busy machine adds to the time, and a timeout that is too long never passes.
		started := time.Now()
		admits(inBothRacks)
		if waited := time.Since(started); waited > 1900*time.Millisecond {
			return fmt.Sprintf("the pod waited %s for a webhook that hangs", waited)
		}
		return ""
	})
}

// reviewDirectly asks the handler about a new pod, and returns the body of the answer.
func (s *affinityServer) reviewDirectly(pod *corev1.Pod) string {
	object, _ := yaml.Marshal(pod)
	object, _ = yaml.YAMLToJSON(object)
	answer := httptest.NewRecorder()
	ctx := context.Background()
	if s.panics.Load() {
		ctx = panics.WithGuard(ctx, panics.NewGuard(slog.New(slog.DiscardHandler)))
	}
	s.handler.ServeHTTP(answer, httptest.NewRequestWithContext(ctx, http.MethodPost, admission.PathAffinity, strings.NewReader(`{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
		"request": {"operation": "CREATE", "namespace": "default", "resource": {"resource": "pods"}, "object": `+string(object)+`}}`)))
	return answer.Body.String()
}

func (s *affinityServer) statelessPods(t *testing.T) {
	pod := podFrom(t, "annotations: {"+inBothRacks+"}", "")
	apitest.Eventually(t, func() string { // A busy machine may miss the webhook's deadline.
		s.meter.Take()
		answer := s.reviewDirectly(pod)
		if requests := s.meter.Take().Requests; requests != 0 || !strings.Contains(answer, `"patch"`) {
			return fmt.Sprintf("after %d requests the answer is %s", requests, answer)
		}
		return ""
	})
}

// burst holds the reads of 200 pods at once. Each pod starts when the read of the one before is held, so the speed of
// the machine does not matter.
func (s *affinityServer) burst(t *testing.T) {
	pod := podFrom(t, "name: db-9, annotations: {"+inBothRacks+"}"+ofSetDB, "")
	ctx, release := context.WithTimeout(t.Context(), 2*time.Minute)
	isHeld := make(chan bool, 1)
	report := func(held bool) {
		select {
		case isHeld <- held:
		case <-ctx.Done():
		}
	}
	s.beforeEndpointRead.Store(new(func() {
		report(true)
		<-ctx.Done()
	}))
	defer s.beforeEndpointRead.Store(nil)
	var reviews sync.WaitGroup
	defer reviews.Wait()
	defer release()
	for held := 0; held < 200; {
		reviews.Go(func() {
			s.reviewDirectly(pod)
			report(false) // The review has missed its deadline before it could read, or the test is over.
		})
		select {
		case ok := <-isHeld:
			if ok {
				held++
			}
		case <-ctx.Done():
			t.Fatalf("a pod waits for the reads of %d others", held)
		}
	}
}

// TestAffinityCostsTheSameInALargeCluster compares the first pod of a namespace among 64 and among 2,560
// namespaces and networks. Only what the webhook reads can take its memory.
func TestAffinityCostsTheSameInALargeCluster(t *testing.T) {
	if os.Getenv("LONG") == "" {
		t.Skip("it creates 2,560 namespaces: make counts runs it, with LONG=yes")
	}
	s := startAffinityServer(t)
	measure := func(from, to int) apitest.Cost {
		var group errgroup.Group
		group.SetLimit(32)
		for n := from; n < to; n++ {
			group.Go(func() error {
				name := fmt.Sprint("crowd-", n)
				if _, err := s.admin.Kube().Namespaces().Create(t.Context(), &corev1.Namespace{Name: name}, metav1.CreateOptions{}); err != nil {
					return err
				}
				return s.admin.Kube().REST().Post().AbsPath(definitions).SetHeader("Content-Type", "application/json").
					Body([]byte(`{"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": {"name": "` + name + `"}}`)).Do(t.Context()).Error()
			})
		}
		if err := group.Wait(); err != nil {
			t.Fatal(err)
		}
		s.meter.Take()
		for range 20 {
			s.await(t, fmt.Sprintf("namespace: crowd-%d, annotations: {k8s.v1.cni.cncf.io/networks: default/crowd-%[1]d}", from), "")
		}
		return s.meter.Take()
	}
	few := measure(0, apitest.Few)
	apitest.SameCost(t, "20 pods in a new namespace and network", few, measure(apitest.Few, apitest.Many))
	if want := (apitest.Cost{Requests: 2, Objects: 2}); few != want {
		t.Errorf("the pods cost %s, want %s", few, want)
	}
}
