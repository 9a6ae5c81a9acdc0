package dns

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

var servers = apitest.Servers{Prepare: grant}

func TestMain(m *testing.M) { os.Exit(servers.Main(m)) }

// site is a namespace on an API server with the rights and policies of the chart's default values. The server has
// no controller manager, so the tests write the source's slices as k8s.io/endpointslice does.
type site struct {
	*testing.T
	*cluster.Client
	config    *rest.Config
	namespace string
}

func grant(t testing.TB, config *rest.Config) {
	t.Helper()
	helm, kubectl := apitest.Program(t, "helm"), apitest.Program(t, "kubectl")
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	if err := apitest.WriteKubeconfig(config, kubeconfig, "", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	install := exec.CommandContext(t.Context(), "sh", "-ec", helm+` template holdfast ../../../charts/holdfast --namespace kube-system --kube-version 1.37.0 \
		--show-only templates/controller-rbac.yaml --show-only templates/endpointslices.yaml | `+kubectl+` apply -f -`)
	install.Env = append(os.Environ(), "KUBECONFIG="+kubeconfig, "HOME="+filepath.Dir(kubeconfig))
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("install the rights: %v: %s", err, out)
	}
	apitest.Check(t, apitest.AwaitRights(t.Context(), config))
}

func newSite(t *testing.T) *site {
	t.Helper()
	apitest.Program(t, "helm") // Without it, no server needs to start.
	config := cluster.NewRESTConfig(servers.Config(t), "test")
	s := &site{T: t, Client: apitest.Must[*cluster.Client](t)(cluster.New(config, nil)), config: config}
	return s.inNewNamespace(t)
}

func (s *site) inNewNamespace(t *testing.T) *site {
	t.Helper()
	meta := metav1.ObjectMeta{GenerateName: "site-"}
	namespace := apitest.Must[*corev1.Namespace](t)(s.Kube().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: meta}, metav1.CreateOptions{}))
	return &site{T: t, Client: s.Client, config: s.config, namespace: namespace.Name}
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) controllerConfig() *rest.Config {
	config := rest.CopyConfig(s.config)
	config.Impersonate.UserName = "system:serviceaccount:kube-system:" + apitest.ControllerAccount
	return config
}

// startController runs the reconciler with the controller's account, until stop is called or the test ends.
// observe, if not nil, sees each request of the reconciler.
func (s *site) startController(observe func(*http.Request)) (r *reconciler, stop func()) {
	config := s.controllerConfig()
	ctx, cancel := context.WithCancel(s.Context())
	caches := reconcile.NewCaches(ctx, apitest.Must[*cluster.Client](s)(cluster.New(s.controllerConfig(), nil)), 0)
	if observe != nil {
		config.Wrap(func(next http.RoundTripper) http.RoundTripper {
			return apitest.Transport(func(r *http.Request) (*http.Response, error) { observe(r); return next.RoundTrip(r) })
		})
	}
	client := apitest.Must[*cluster.Client](s)(cluster.New(config, nil))
	r = newReconciler(ctx, Config{Metadata: metadata.NewForConfigOrDie(config)}, reconcile.Term{Cluster: client, Caches: caches})
	var wg sync.WaitGroup
	wg.Go(func() { caches.Endpoints.RunWithContext(ctx) })
	wg.Go(func() { caches.Blocks.RunWithContext(ctx) })
	wg.Go(func() { apitest.Check(s, r.duty(slog.New(slog.NewTextHandler(s.Output(), nil))).Run(ctx)) })
	stop = func() { cancel(); wg.Wait() }
	s.Cleanup(stop)
	return r, stop
}

func decode[T any](t testing.TB, text string) *T {
	t.Helper()
	var object T
	if err := yaml.UnmarshalStrict([]byte(text), &object); err != nil {
		t.Fatal(err)
	}
	return &object
}

const (
	selectsPods = "clusterIP: None, selector: {app: db}"
	headless    = "clusterIP: None"
	ofDB        = "holdfast.dev/endpoints-of: db, "
	net1OfDB    = ofDB + "holdfast.dev/interface: net1"
)

func (s *site) createService(name, annotations, spec string) *corev1.Service {
	s.Helper()
	service := decode[corev1.Service](s, fmt.Sprintf("{metadata: {name: %s, annotations: {%s}}, spec: {%s}}", name, annotations, spec))
	return apitest.Must[*corev1.Service](s)(s.Kube().Services(s.namespace).Create(s.Context(), service, metav1.CreateOptions{}))
}

func (s *site) patchService(name, patch string) {
	s.Helper()
	_, err := s.Kube().Services(s.namespace).Patch(s.Context(), name, "application/merge-patch+json", []byte(patch), metav1.PatchOptions{})
	s.must(err)
}

// sourceEndpoint returns a pod's element in a slice of Kubernetes.
func sourceEndpoint(pod, uid string, serving bool) string {
	return fmt.Sprintf("{addresses: [10.244.0.9], conditions: {ready: %t, serving: %[1]t, terminating: false}, nodeName: node, targetRef: {kind: Pod, name: %s, uid: %q}}",
		serving, pod, uid)
}

func sourceSliceOf(t testing.TB, service string, endpoints ...string) *discoveryv1.EndpointSlice {
	return decode[discoveryv1.EndpointSlice](t, fmt.Sprintf(`{metadata: {name: %s-x7k2p, labels: {kubernetes.io/service-name: %[1]s,
  endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}}, addressType: IPv4, ports: [{name: sql, port: 5432}], endpoints: [%s]}`,
		service, strings.Join(endpoints, ",")))
}

// putSourceSlice creates or replaces the slice that Kubernetes has for a Service.
func (s *site) putSourceSlice(service string, endpoints ...string) {
	s.Helper()
	slice, client := sourceSliceOf(s, service, endpoints...), s.Kube().EndpointSlices(s.namespace)
	if _, err := client.Update(s.Context(), slice, metav1.UpdateOptions{}); err != nil {
		apitest.Must[*discoveryv1.EndpointSlice](s)(client.Create(s.Context(), slice, metav1.CreateOptions{}))
	}
}

// recordOf returns a SpiderEndpoint with the addresses 10.6.0.HOST and fd00::HOST on net1.
func recordOf(t testing.TB, name, uid, ownerKind string, host int) *v2beta1.SpiderEndpoint {
	return decode[v2beta1.SpiderEndpoint](t, fmt.Sprintf(`{metadata: {name: %s}, status: {ownerControllerType: %s, ownerControllerName: db, current: {uid: %q, node: node, ips: [
  {interface: eth0, ipv4: 10.244.0.%d/16, ipv4Pool: default},
  {interface: net1, ipv4: 10.6.0.%[4]d/16, ipv4Pool: lan, ipv6: "fd00::%[4]d/64", ipv6Pool: lan6}]}}}`, name, ownerKind, uid, host))
}

// pin makes an identity the holder of an address.
func (s *site) pin(addr netip.Addr, id lease.Identity) {
	s.Helper()
	s.must(cluster.UpdateBlock(s.Context(), s.Client, lease.BlockOf(addr), func(b *lease.Block) bool {
		b.Pins = slices.DeleteFunc(b.Pins, func(p lease.Pin) bool { return p.Addr == addr })
		return b.Hold(addr, id)
	}))
}

// putRecord creates or replaces the SpiderEndpoint of [recordOf], with its pins.
func (s *site) putRecord(name, uid, ownerKind string, host int) {
	s.Helper()
	record, client := recordOf(s, name, uid, ownerKind, host), s.Kinds().Endpoints(s.namespace)
	record.Namespace = s.namespace
	for _, e := range holder.NewEndpoint(record).Evidence {
		s.pin(e.Addr, e.Holder.Identity())
	}
	if old, err := client.Get(s.Context(), name, metav1.GetOptions{}); err == nil {
		record.ResourceVersion = old.ResourceVersion
		apitest.Must[*v2beta1.SpiderEndpoint](s)(client.Update(s.Context(), record, metav1.UpdateOptions{}))
		return
	}
	apitest.Must[*v2beta1.SpiderEndpoint](s)(client.Create(s.Context(), record, metav1.CreateOptions{}))
}

// createDatabase creates the Service db with the ready pod db-0.
func (s *site) createDatabase() {
	s.Helper()
	s.createService("db", "", selectsPods)
	s.putSourceSlice("db", sourceEndpoint("db-0", "a", true))
	s.putRecord("db-0", "a", "StatefulSet", 10)
}

const db0 = "db-0=10.6.0.10 db-0=fd00::10"

func (s *site) listSlices(service string) []discoveryv1.EndpointSlice {
	s.Helper()
	selector := discoveryv1.LabelServiceName + "=" + service + "," + discoveryv1.LabelManagedBy + "=" + managerName
	list, err := s.Kube().EndpointSlices(s.namespace).List(s.Context(), metav1.ListOptions{LabelSelector: selector})
	s.must(err)
	return list.Items
}

// describeEndpoints returns the endpoints as sorted words HOSTNAME=ADDRESS. An endpoint that is not ready ends in "!".
func describeEndpoints(all []discoveryv1.EndpointSlice) string {
	var words []string
	for _, slice := range all {
		for _, e := range slice.Endpoints {
			word := "=" + strings.Join(e.Addresses, ",")
			if e.Hostname != nil {
				word = *e.Hostname + word
			}
			if e.Conditions.Ready == nil || !*e.Conditions.Ready {
				word += "!"
			}
			words = append(words, word)
		}
	}
	slices.Sort(words)
	return strings.Join(words, " ")
}

func (s *site) awaitEndpoints(service, want string) {
	s.Helper()
	apitest.Eventually(s, func() string {
		if got := describeEndpoints(s.listSlices(service)); got != want {
			return fmt.Sprintf("Service %s has %q, want %q", service, got, want)
		}
		return ""
	})
}

func (s *site) awaitEvent(service, text string) {
	s.Helper()
	apitest.Eventually(s, func() string {
		list, err := s.Kube().Events(s.namespace).List(s.Context(), metav1.ListOptions{FieldSelector: "type=Warning,involvedObject.kind=Service,involvedObject.name=" + service})
		s.must(err)
		var messages []string
		for _, e := range list.Items {
			messages = append(messages, e.Message)
		}
		if !strings.Contains(strings.Join(messages, "\n"), text) {
			return fmt.Sprintf("Service %s has the events %q, want %q", service, messages, text)
		}
		return ""
	})
}
