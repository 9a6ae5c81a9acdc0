package autopools

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/controller/poolstatus"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
	"github.com/holdfast-ipam/holdfast/lease"
)

func TestMain(m *testing.M) {
	memtest.PrepareProcess()
	m.Run()
}

// settings are the chart's defaults. OpenKruise's StatefulSet is not installed.
func settings() application.Settings {
	return application.Settings{EnableSubnets: true, EnableAutomaticPools: true, SpareAddresses: 1, OperatorKinds: &[]application.Kind{
		{APIVersion: "apps.kruise.io/v1alpha1", Kind: "CloneSet", Resource: "clonesets", MaxSurge: ".spec.updateStrategy.maxSurge"},
		{APIVersion: "apps.kruise.io/v1beta1", Kind: "StatefulSet", Resource: "statefulsets"},
	}}
}

// site is a namespace and a subnet of the same name, on an API server without a controller manager.
type site struct {
	*testing.T
	*cluster.Client
	config  *rest.Config
	dynamic dynamic.Interface
	name    string
	// network begins all addresses of the subnet, such as "10.6.1.".
	network string
	// listingTakes is how long the controller waits for a list of all pods, and for one of all endpoints.
	listingTakes time.Duration
	// patchTakes is how much later the controller gets the answer to a patch than the event of its watch.
	patchTakes time.Duration
}

func newSite(t *testing.T, c *memtest.Cluster) *site {
	config := c.Config()
	s := &site{T: t, Client: apitest.Must[*cluster.Client](t)(cluster.New(config, nil)), config: config, dynamic: dynamic.NewForConfigOrDie(config), name: "site", network: "10.6.1."}
	c.Define("clonesets", memapi.Kind{APIVersion: "apps.kruise.io/v1alpha1", Kind: "CloneSet", Empty: &unstructured.Unstructured{}})
	c.Put("namespaces", &corev1.Namespace{Name: s.name})
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// requests records what a controller sends.
type requests struct {
	mu   sync.Mutex
	sent []*http.Request
}

// count returns how many requests match. open counts only those that have not ended.
func (r *requests) count(open bool, matches func(method, path string) bool) (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, q := range r.sent {
		if counts := !open || q.Context().Err() == nil; counts && matches(q.Method, q.URL.Path) {
			n++
		}
	}
	return n
}

// startController runs this duty and the one for the status of pools with the chart's rights, until stop is called
// or the test ends.
func (s *site) startController() (sent *requests, stop func()) {
	config, sent := apitest.As(s.T, s.config, apitest.ControllerAccount), &requests{}
	config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return apitest.Transport(func(r *http.Request) (*http.Response, error) {
			sent.mu.Lock()
			sent.sent = append(sent.sent, r)
			sent.mu.Unlock()
			isOfSurvey := r.URL.Path == "/api/v1/pods" || strings.HasSuffix(r.URL.Path, "v2beta1/spiderendpoints")
			if isOfSurvey && !r.URL.Query().Has("watch") && !clock.Sleep(r.Context(), s.listingTakes, nil) {
				return nil, context.Cause(r.Context())
			}
			if r.Method == http.MethodPatch {
				defer clock.Sleep(r.Context(), s.patchTakes, nil)
			}
			return next.RoundTrip(r)
		})
	})
	ctx, cancel := context.WithCancel(context.WithoutCancel(s.Context()))
	api, log := apitest.Must[*cluster.Client](s)(cluster.New(config, nil)), slog.New(slog.DiscardHandler)
	c := reconcile.Term{
		Cluster: api, Caches: reconcile.NewCaches(ctx, api, 0),
		Surveyor: survey.New(api, identity.AddressKeepingRules{StatefulSets: true}), Metrics: metrics.NewCluster(false), Log: log,
	}
	var wg sync.WaitGroup
	for _, duty := range []reconcile.Duty{poolstatus.Settings{}.Duty(ctx, c), Config{Settings: settings()}.Duty(ctx, c)} {
		wg.Go(func() { apitest.Check(s, duty.Run(ctx)) })
	}
	wg.Go(func() { c.Caches.Run(ctx) })
	wg.Go(func() { c.Caches.Subnets.RunWithContext(ctx) })
	stop = func() { cancel(); wg.Wait() }
	s.Cleanup(stop)
	time.Sleep(time.Second) // The controller has read its caches.
	return sent, stop
}

// createSubnet creates the subnet with the addresses from 1 to last.
func (s *site) createSubnet(last int) {
	s.Helper()
	_, err := s.Kinds().Subnets().Create(s.Context(), &v2beta1.SpiderSubnet{Name: s.name, Spec: v2beta1.SubnetSpec{
		Subnet: s.network + "0/24", Gateway: s.network + "254", IPs: v2beta1.Ranges{fmt.Sprintf("%s1-%[1]s%d", s.network, last)},
	}}, metav1.CreateOptions{})
	s.must(err)
}

func (s *site) patchSubnet(patch string) {
	s.Helper()
	_, err := s.Kinds().Subnets().Patch(s.Context(), s.name, "application/merge-patch+json", []byte(patch), metav1.PatchOptions{})
	s.must(err)
}

func (s *site) workloads(kind string) (dynamic.ResourceInterface, application.Kind) {
	all := new(settings()).Kinds()
	k := all[slices.IndexFunc(all, func(k application.Kind) bool { return k.Kind == kind })]
	return s.dynamic.Resource(k.GroupVersionResource()).Namespace(s.name), k
}

// apply creates or changes a workload that names the subnet. spec has further fields of its spec, and annotations
// has further annotations of its pods, without their prefix.
func (s *site) apply(kind, name, spec string, annotations ...string) {
	s.Helper()
	client, k := s.workloads(kind)
	all := fmt.Sprintf(`ipam.spidernet.io/subnet: '{"ipv4": [%q]}'`, s.name)
	for _, a := range annotations {
		all += ", ipam.spidernet.io/" + a
	}
	spec = fmt.Sprintf("template: {metadata: {annotations: {%s}}}, %s", all, spec)
	if kind == "CronJob" {
		spec = "jobTemplate: {spec: {" + spec + "}}"
	}
	var object unstructured.Unstructured
	s.must(yaml.Unmarshal(fmt.Appendf(nil, "{apiVersion: %s, kind: %s, metadata: {name: %s}, spec: {%s}}", k.APIVersion, kind, name, spec), &object))
	_, err := client.Create(s.Context(), &object, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		_, err = client.Patch(s.Context(), name, types.MergePatchType, apitest.Must[[]byte](s)(object.MarshalJSON()), metav1.PatchOptions{})
	}
	s.must(err)
}

func (s *site) delete(kind, name string) {
	s.Helper()
	client, _ := s.workloads(kind)
	s.must(client.Delete(s.Context(), name, metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationBackground)}))
}

func (s *site) pools() []v2beta1.SpiderIPPool {
	s.Helper()
	list, err := s.Kinds().IPPools().List(s.Context(), metav1.ListOptions{LabelSelector: application.LabelSubnet + "=" + s.name})
	s.must(err)
	return list.Items
}

// await waits until the subnet's pools are the ones described. describe returns the text for one pool.
func (s *site) await(describe func(*v2beta1.SpiderIPPool) string, want ...string) {
	s.Helper()
	slices.Sort(want)
	apitest.Eventually(s, func() string {
		var got []string
		for _, pool := range s.pools() {
			got = append(got, describe(&pool))
		}
		if slices.Sort(got); slices.Equal(got, want) {
			return ""
		}
		return fmt.Sprintf("the pools are %q, want %q", got, want)
	})
}

// awaitRanges waits for pools such as "Deployment/web=1-3".
func (s *site) awaitRanges(want ...string) {
	s.Helper()
	s.await(func(pool *v2beta1.SpiderIPPool) string {
		id := application.KeyOfPool(pool).Application
		return id.Kind + "/" + id.Name + "=" + strings.ReplaceAll(strings.Join(pool.Spec.IPs, ","), s.network, "")
	}, want...)
}

// sizeOf describes a pool as in "Deployment=3".
func sizeOf(pool *v2beta1.SpiderIPPool) string {
	addrs, _ := pool.Spec.Addresses()
	return fmt.Sprint(application.KeyOfPool(pool).Application.Kind, "=", v2beta1.Count(addrs))
}

func (s *site) awaitEvent(workload, reason, says string) {
	s.Helper()
	apitest.Eventually(s, func() string {
		list, err := s.Kube().Events(metav1.NamespaceAll).List(s.Context(), metav1.ListOptions{FieldSelector: "involvedObject.name=" + workload + ",reason=" + reason})
		if err == nil && slices.ContainsFunc(list.Items, func(e corev1.Event) bool { return strings.Contains(e.Message, says) }) {
			return ""
		}
		return fmt.Sprintf("%s has no event %s that says %q (%v)", workload, reason, says, err)
	})
}

// pin pins an address to a pod's name, as for a StatefulSet, until unpin is called.
func (s *site) pin(last string) (unpin func()) {
	s.Helper()
	addr := netip.MustParseAddr(s.network + last)
	b := apitest.Must[lease.Block](s)(lease.NewBlock(lease.BlockOf(addr)))
	b.Pins = []lease.Pin{{Addr: addr, Identity: lease.Identity{Namespace: s.name, Pod: "db-9", Interface: "eth0"}}}
	_, err := s.PutBlock(s.Context(), b)
	s.must(err)
	return func() { s.must(s.Kinds().IPBlocks().Delete(s.Context(), b.Name(), metav1.DeleteOptions{})) }
}
