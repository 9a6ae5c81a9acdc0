package netpolicy

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	onEth0 = `annotations: {v1.multus-cni.io/default-network: kube-system/lan}`
	onNet1 = `annotations: {k8s.v1.cni.cncf.io/networks: kube-system/lan}`
	// vlanConfig has the plugins that a SpiderMultusConfig with a vlanID is rendered into.
	vlanConfig = `{"plugins":[{"type":"ifacer","vlanID":120},{"type":"macvlan","ipam":{"type":"spiderpool"}},{"type":"coordinator"}]}`
)

// tenant is a namespace of a real API server, with a reconciler that has the chart's rights.
type tenant struct {
	*testing.T
	config    *rest.Config
	api       *cluster.Client
	namespace string
	// lastHost numbers the addresses of all tenants.
	lastHost *atomic.Int32

	mu sync.Mutex
	// requests lists the reconciler's requests, and watches counts its open watches by path.
	requests []string
	watches  map[string]int
}

func (n *tenant) must(_ any, err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

// start runs a reconciler until the test ends.
func (n *tenant) start(settings Settings, refresh time.Duration) {
	config := apitest.As(n.T, n.config, apitest.ControllerAccount)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return apitest.Transport(func(r *http.Request) (*http.Response, error) {
			n.record(r)
			return next.RoundTrip(r)
		})
	})
	api := apitest.Must[*cluster.Client](n.T)(cluster.New(config, nil))
	caches := reconcile.NewCaches(n.Context(), api, 0)
	delays := timing{settle: 10 * time.Millisecond, podListUpdate: 50 * time.Millisecond, refresh: refresh}
	var wg sync.WaitGroup
	n.Cleanup(wg.Wait)
	duty := settings.dutyWithTiming(n.Context(), reconcile.Term{Cluster: api, Caches: caches, Log: slog.New(slog.NewTextHandler(n.Output(), nil))}, delays)
	wg.Go(func() { caches.Run(n.Context()) })
	wg.Go(func() { apitest.Check(n, duty.Run(n.Context())) })
}

func (n *tenant) record(r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.requests = append(n.requests, r.Method+" "+r.URL.Path)
	if r.URL.Query().Get("watch") == "true" {
		n.watches[r.URL.Path]++
		context.AfterFunc(r.Context(), func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.watches[r.URL.Path]--
		})
	}
}

// countRequests returns how many of the reconciler's requests contain the text.
func (n *tenant) countRequests(text string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(n.requests), func(r string) bool { return !strings.Contains(r, text) }))
}

func (n *tenant) neighbour(suffix string) *tenant {
	other := &tenant{T: n.T, config: n.config, api: n.api, namespace: n.namespace + suffix, lastHost: n.lastHost, watches: map[string]int{}}
	n.must(n.api.Kube().Namespaces().Create(n.Context(), &corev1.Namespace{Name: other.namespace}, metav1.CreateOptions{}))
	return other
}

func (n *tenant) network(name, config string) {
	definition := &nadv1.NetworkAttachmentDefinition{Name: name, Spec: nadv1.NetworkAttachmentDefinitionSpec{Config: config}}
	networks := n.api.Kube().Networks("kube-system")
	n.must(networks.Create(n.Context(), definition, metav1.CreateOptions{}))
	n.Cleanup(func() { n.must(nil, networks.Delete(context.WithoutCancel(n.Context()), name, metav1.DeleteOptions{})) })
}

// policy creates a policy that ends with the test. selector is YAML.
func (n *tenant) policy(name, selector string) {
	p := &networkingv1.NetworkPolicy{Name: name}
	n.must(nil, yaml.UnmarshalStrict([]byte(selector), &p.Spec.PodSelector))
	policies := n.api.Kube().NetworkPolicies(n.namespace)
	n.must(policies.Create(n.Context(), p, metav1.CreateOptions{}))
	n.Cleanup(func() { _ = policies.Delete(context.WithoutCancel(n.Context()), name, metav1.DeleteOptions{}) })
}

// podWithoutEndpoint creates a pod from the YAML of its metadata and spec.
func (n *tenant) podWithoutEndpoint(metadata, spec string) *corev1.Pod {
	var p corev1.Pod
	n.must(nil, yaml.UnmarshalStrict(fmt.Appendf(nil, "{metadata: {%s}, spec: {nodeName: node, containers: [{name: main, image: none}], %s}}", metadata, spec), &p))
	return apitest.Must[*corev1.Pod](n.T)(n.api.Kube().Pods(n.namespace).Create(n.Context(), &p, metav1.CreateOptions{}))
}

// pod creates a pod, and its endpoint with an address on the interface.
func (n *tenant) pod(metadata, ifname string) {
	n.endpoint(n.podWithoutEndpoint(metadata, ""), ifname, netip.AddrFrom4([4]byte{10, 6, 0, byte(n.lastHost.Add(1))}))
}

func (n *tenant) endpoint(p *corev1.Pod, ifname string, addr netip.Addr) {
	n.must(n.api.PutEndpoint(n.Context(), lease.Endpoint{
		Namespace: n.namespace, Pod: p.Name, PodUID: string(p.UID), Node: "node", OwnerKind: "Pod", OwnerName: p.Name,
		Addresses: []lease.EndpointAddress{{Interface: ifname, Addr: addr}},
	}))
}

func (n *tenant) patchPod(name, patch string, subresources ...string) {
	n.must(n.api.Kube().Pods(n.namespace).Patch(n.Context(), name, types.MergePatchType, []byte(patch), metav1.PatchOptions{}, subresources...))
}

// events returns the events of a policy, selected as kubectl events does.
func (n *tenant) events(policy string) []corev1.Event {
	p := apitest.Must[*networkingv1.NetworkPolicy](n.T)(n.api.Kube().NetworkPolicies(n.namespace).Get(n.Context(), policy, metav1.GetOptions{}))
	selector := fmt.Sprintf("involvedObject.kind=NetworkPolicy,involvedObject.name=%s,involvedObject.uid=%s", policy, p.UID)
	return apitest.Must[*corev1.EventList](n.T)(n.api.Kube().Events(n.namespace).List(n.Context(), metav1.ListOptions{FieldSelector: selector})).Items
}

// awaitEvent waits until the policy has exactly one event, whose type, reason and message contain the text.
func (n *tenant) awaitEvent(policy, text string) {
	n.Helper()
	apitest.Eventually(n.T, func() string {
		var texts []string
		for _, e := range n.events(policy) {
			texts = append(texts, e.Type+" "+e.Reason+" "+e.Message)
		}
		if len(texts) != 1 || !strings.Contains(texts[0], text) {
			return fmt.Sprintf("policy %s has the events %q, want one with %q", policy, texts, text)
		}
		return ""
	})
}
