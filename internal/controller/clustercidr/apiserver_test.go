package clustercidr_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/clustercidr"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
)

// Where what a test puts into the cluster goes.
const (
	systemConfigMaps = "/api/v1/namespaces/kube-system/configmaps"
	systemPods       = "/api/v1/namespaces/kube-system/pods"
	calicoPools      = "/apis/crd.projectcalico.org/v1/ippools"
	calicoPools3     = "/apis/projectcalico.org/v3/ippools"
	ciliumPools      = "/apis/cilium.io/v2alpha1/ciliumpodippools"
	serviceCIDRs     = "/apis/networking.k8s.io/v1/servicecidrs"
)

// serviceRange is the range of Services that apitest gives an API server.
const serviceRange = "10.96.0.0/16"

var servers apitest.Servers

func TestMain(m *testing.M) {
	memtest.PrepareProcess()
	os.Exit(servers.Main(m))
}

// surveyed is the API server, with a controller that looks up the cluster's networks.
type surveyed struct {
	config *rest.Config
	memory *memtest.Cluster // A real server has none.
	kube   kubernetes.Interface
	kinds  *crds.Clients
	raw    rest.Interface
	// The way from the controller to the API server.
	mu      sync.Mutex
	counts  map[string]int
	hidden  string // a path that is answered as by an API server without it
	refused string // a path that is answered with 500
}

// roundTrip counts the requests of the controller, and hides and refuses the paths that a test
// names.
func (s *surveyed) roundTrip(next http.RoundTripper) http.RoundTripper {
	return apitest.Transport(func(r *http.Request) (*http.Response, error) {
		s.mu.Lock()
		s.counts[r.Method+" "+r.URL.Path]++
		hidden, refused := s.hidden, s.refused
		s.mu.Unlock()
		status, text := http.StatusNotFound, "404 page not found"
		switch r.URL.Path {
		default:
			return next.RoundTrip(r)
		case hidden:
		case refused:
			status, text = http.StatusInternalServerError, "no leader"
		}
		return &http.Response{
			StatusCode: status, Status: http.StatusText(status), Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
			Header: http.Header{"Content-Type": {"text/plain"}}, Body: io.NopCloser(strings.NewReader(text)), Request: r,
		}, nil
	})
}

func (s *surveyed) hide(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hidden = path
}

func (s *surveyed) refuse(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refused = path
}

func (s *surveyed) count(request string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[request]
}

// startInMemory is startSurveyed with a cluster in memory, which gets the ServiceCIDR that a real server creates.
func startInMemory(t *testing.T, c *memtest.Cluster, interval time.Duration) *surveyed {
	t.Helper()
	c.Put("servicecidrs", &networkingv1.ServiceCIDR{Name: "kubernetes", Spec: networkingv1.ServiceCIDRSpec{CIDRs: []string{serviceRange}}})
	s := startSurveyed(t, c.Server.Config(), interval)
	s.memory = c
	time.Sleep(time.Second) // The controller has read its cache.
	return s
}

// startWithPlugins starts in a cluster in memory that knows the kinds of Calico and Cilium.
func startWithPlugins(t *testing.T, c *memtest.Cluster) *surveyed {
	t.Helper()
	s := startInMemory(t, c, time.Second)
	s.define("crd.projectcalico.org/v1", "IPPool")
	s.define("cilium.io/v2alpha1", "CiliumPodIPPool")
	return s
}

// define has the server in memory serve a kind of another project.
func (s *surveyed) define(apiVersion, kind string) {
	s.memory.Define(strings.ToLower(kind)+"s", memapi.Kind{APIVersion: apiVersion, Kind: kind, Empty: &unstructured.Unstructured{}})
}

func startSurveyed(t *testing.T, config *rest.Config, interval time.Duration) *surveyed {
	t.Helper()
	s := &surveyed{config: cluster.NewRESTConfig(config, "holdfast-test"), counts: map[string]int{}}
	store := apitest.Must[*cluster.Client](t)(cluster.New(s.config, nil))
	s.kube, s.kinds = apitest.Must[kubernetes.Interface](t)(kubernetes.NewForConfig(s.config)), store.Kinds()
	s.raw = s.kube.Discovery().RESTClient()

	mine := rest.CopyConfig(s.config)
	mine.Wrap(s.roundTrip)
	counted := apitest.Must[*cluster.Client](t)(cluster.New(mine, nil))
	ctx, end := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		runDuty(ctx, t, counted, interval)
	}()
	t.Cleanup(func() { end(); <-ended })
	return s
}

func runDuty(ctx context.Context, t *testing.T, client *cluster.Client, interval time.Duration) {
	term := reconcile.Term{Cluster: client, Caches: reconcile.NewCaches(ctx, client, 0), Log: slog.New(slog.NewTextHandler(t.Output(), nil))}
	duty := clustercidr.Config{RefreshInterval: interval}.Duty(ctx, term)
	duty.Feeds = append(duty.Feeds, term.Coordinators.RunWithContext)
	apitest.Check(t, duty.Run(ctx))
}

// put creates objects, by path, given in YAML.
func (s *surveyed) put(t *testing.T, objects map[string][]string) {
	t.Helper()
	for path, manifests := range objects {
		for _, manifest := range manifests {
			body := apitest.Must[[]byte](t)(yaml.YAMLToJSON([]byte(manifest)))
			if answer, err := s.raw.Post().AbsPath(path).SetHeader("Content-Type", "application/json").Body(body).DoRaw(t.Context()); err != nil {
				t.Fatalf("%s: %v: %s", manifest, err, answer)
			}
		}
	}
}

func (s *surveyed) coordinator(t *testing.T, name, podCIDRType string) {
	t.Helper()
	apitest.Must[*v2beta1.SpiderCoordinator](t)(s.kinds.Coordinators().Create(t.Context(), &v2beta1.SpiderCoordinator{
		Name: name, Spec: v2beta1.CoordinatorSpec{PodCIDRType: podCIDRType},
	}, metav1.CreateOptions{}))
}

// says returns a problem unless the status is as wanted. Of a reason only a part
// is wanted.
func (s *surveyed) says(t *testing.T, name string, want v2beta1.CoordinatorStatus) string {
	t.Helper()
	sc, err := s.kinds.Coordinators().Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		return err.Error()
	}
	got := sc.Status
	if want.Reason != "" && strings.Contains(got.Reason, want.Reason) {
		got.Reason = want.Reason
	}
	return cmp.Diff(want, got, cmpopts.EquateEmpty())
}

func synced(networks ...string) v2beta1.CoordinatorStatus {
	return v2beta1.CoordinatorStatus{Phase: "Synced", OverlayPodCIDR: networks, ServiceCIDR: []string{serviceRange}}
}

func notReady(reason string) v2beta1.CoordinatorStatus {
	return v2beta1.CoordinatorStatus{Phase: "NotReady", Reason: reason}
}

// These are the objects that record the networks, as their projects write them.
const (
	kubeadm = `{apiVersion: v1, kind: ConfigMap, metadata: {name: kubeadm-config}, data: {ClusterConfiguration: "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nnetworking:\n  dnsDomain: cluster.local\n  podSubnet: 10.244.0.0/16,fd00:10:244::/56\n  serviceSubnet: 10.97.0.0/16\n"}}`

	kubeadmSilent = `{apiVersion: v1, kind: ConfigMap, metadata: {name: kubeadm-config}, data: {ClusterConfiguration: "networking: {dnsDomain: cluster.local}"}}`

	controllerManager = `{apiVersion: v1, kind: Pod, metadata: {name: kube-controller-manager-a, labels: {component: kube-controller-manager}}, spec: {containers: [{name: c, image: i, command: [kube-controller-manager, --allocate-node-cidrs=true, "--cluster-cidr=10.42.0.0/16,fd42::/48", --service-cluster-ip-range, 10.98.0.0/16]}]}}`
)

func cilium(data string) map[string][]string {
	return map[string][]string{systemConfigMaps: {`{apiVersion: v1, kind: ConfigMap, metadata: {name: cilium-config}, data: ` + data + `}`}}
}

func calico(specs ...string) (pools []string) {
	for i, spec := range specs {
		pools = append(pools, fmt.Sprintf(`{apiVersion: crd.projectcalico.org/v1, kind: IPPool, metadata: {name: pool-%d}, spec: %s}`, i, spec))
	}
	return pools
}

func TestClusterWithoutAnyNetworkPluginHasOnlyServices(t *testing.T) {
	memtest.NewSuite(t, nil).Test(t, func(t *testing.T, c *memtest.Cluster) {
		s := startInMemory(t, c, time.Second)
		for _, podCIDRType := range []string{"none", "auto"} {
			s.coordinator(t, podCIDRType, podCIDRType)
			apitest.Eventually(t, func() string { return s.says(t, podCIDRType, synced()) })
		}
	})
}

func TestStatusFollowsTheCluster(t *testing.T) {
	suite := memtest.NewSuite(t, nil)
	for _, test := range []struct {
		name string
		run  func(*testing.T, *surveyed)
	}{
		{"NetworksThatChangeAreFollowed", changedNetworks},
		{"CalicosNextVersionIsRead", nextCalico},
		{"FailingReadIsTriedAgainBeforeAnythingIsCleared", failingRead},
		{"EditedStatusIsRepaired", editedStatus},
		{"EachOfSeveralHasItsOwn", severalCoordinators},
		{"DeletedOneGoesAlsoWithSpiderpoolsFinalizer", deletedCoordinator},
	} {
		suite.Run(t, test.name, func(t *testing.T, c *memtest.Cluster) { test.run(t, startWithPlugins(t, c)) })
	}
}

// survey is a cluster, and what is found out about it.
type survey struct {
	name, podCIDRType string
	objects           map[string][]string
	want              v2beta1.CoordinatorStatus
}

func TestNetworksAreFoundWhereTheyAreTold(t *testing.T) {
	suite := memtest.NewSuite(t, nil)
	both := []string{"10.244.0.0/16", "fd00:10:244::/56"}
	for _, test := range []survey{
		{"Kubeadm", "cluster", map[string][]string{systemConfigMaps: {kubeadm}, systemPods: {controllerManager}}, synced(both...)},
		{"ControllerManager", "cluster", map[string][]string{systemConfigMaps: {kubeadmSilent}, systemPods: {controllerManager}}, synced("10.42.0.0/16", "fd42::/48")},
		{"Calico", "calico", map[string][]string{systemConfigMaps: {kubeadm}, calicoPools: calico(
			`{cidr: 10.1.0.0/16}`, `{cidr: "fd01::/48", disabled: true, allowedUses: [Tunnel, Workload]}`, `{cidr: 10.9.0.0/24, allowedUses: [LoadBalancer]}`)},
			synced("10.1.0.0/16", "fd01::/48")},
		{"CiliumClusterPool", "cilium", cilium(`{ipam: cluster-pool, enable-ipv4: "true", cluster-pool-ipv4-cidr: 10.2.0.0/16 10.3.0.0/16, enable-ipv6: "false", cluster-pool-ipv6-cidr: "fd00::/104"}`), synced("10.2.0.0/16", "10.3.0.0/16")},
		{"CiliumDualStack", "cilium", cilium(`{ipam: cluster-pool, enable-ipv4: "true", cluster-pool-ipv4-cidr: 10.2.0.0/16, enable-ipv6: "true", cluster-pool-ipv6-cidr: "fd00::/104"}`), synced("10.2.0.0/16", "fd00::/104")},
		{"CiliumMultiPool", "cilium", with(cilium(`{ipam: multi-pool}`), ciliumPools,
			`{apiVersion: cilium.io/v2alpha1, kind: CiliumPodIPPool, metadata: {name: default}, spec: {ipv4: {cidrs: [10.4.0.0/16, 10.5.0.0/16], maskSize: 24}, ipv6: {cidrs: ["fd04::/104"], maskSize: 120}}}`),
			synced("10.4.0.0/16", "10.5.0.0/16", "fd04::/104")},
		{"CiliumOfTheCluster", "cilium", with(cilium(`{ipam: kubernetes}`), systemConfigMaps, kubeadm), synced(both...)},
		{"AutoIsCalico", "auto", map[string][]string{systemConfigMaps: {kubeadm}, calicoPools: calico(`{cidr: 10.1.0.0/16}`)}, synced("10.1.0.0/16")},
		{"AutoIsCilium", "auto", with(cilium(`{ipam: cluster-pool, cluster-pool-ipv4-cidr: 10.2.0.0/16}`), systemConfigMaps, kubeadm), synced("10.2.0.0/16")},
		{"AutoIsBoth", "auto", with(cilium(`{ipam: cluster-pool, cluster-pool-ipv4-cidr: 10.2.0.0/16}`), calicoPools, calico(`{cidr: 10.1.0.0/16}`)...), synced("10.1.0.0/16", "10.2.0.0/16")},
		{"AutoIsTheCluster", "auto", map[string][]string{systemConfigMaps: {kubeadm}, calicoPools: calico(`{cidr: 10.9.0.0/24, allowedUses: [Tunnel]}`)}, synced(both...)},
		{"AutoIsFlannel", "auto", map[string][]string{systemConfigMaps: {`{apiVersion: v1, kind: ConfigMap, metadata: {name: kube-flannel-cfg}, data: {net-conf.json: '{"Network":"10.6.0.0/16","EnableIPv6":true,"IPv6Network":"fd06::/56"}'}}`}}, synced("10.6.0.0/16", "fd06::/56")},
		{"AutoDoesNotPassOverWhatNodesHave", "auto", map[string][]string{"/api/v1/nodes": {`{apiVersion: v1, kind: Node, metadata: {name: k3s}, spec: {podCIDR: 10.42.1.0/24, podCIDRs: [10.42.1.0/24]}}`}}, notReady("(k3s has 10.42.1.0/24), and nothing tells those of the whole cluster: set spec.podCIDRType to none")},
		{"NodesWithoutNetworksHaveNone", "auto", map[string][]string{"/api/v1/nodes": {`{apiVersion: v1, kind: Node, metadata: {name: bare}}`}}, synced()},
		{"NothingTells", "cluster", nil, notReady("Set spec.podCIDRType to none and name the networks in spec.hijackCIDR")},
		{"NoneIsNone", "none", map[string][]string{systemConfigMaps: {kubeadm}}, synced()},
	} {
		suite.Run(t, test.name, func(t *testing.T, c *memtest.Cluster) {
			s := startWithPlugins(t, c)
			s.put(t, test.objects)
			s.coordinator(t, "default", test.podCIDRType)
			apitest.Eventually(t, func() string { return s.says(t, "default", test.want) })
		})
	}
}

// with adds objects to others.
func with(objects map[string][]string, path string, more ...string) map[string][]string {
	objects[path] = append(objects[path], more...)
	return objects
}

func TestWhatCannotBeToldIsSaidAndNothingIsLeftOfBefore(t *testing.T) {
	suite := memtest.NewSuite(t, nil)
	wrong := func(name, data string) map[string][]string {
		return map[string][]string{systemConfigMaps: {`{apiVersion: v1, kind: ConfigMap, metadata: {name: ` + name + `}, data: ` + data + `}`}}
	}
	for _, test := range []survey{
		{"kubeadm's is no YAML", "cluster", wrong("kubeadm-config", `{ClusterConfiguration: "networking: [}"}`), notReady("ConfigMap kube-system/kubeadm-config has a ClusterConfiguration that is not YAML: correct it")},
		{"kubeadm's is no network", "cluster", wrong("kubeadm-config", `{ClusterConfiguration: "networking: {podSubnet: '10.0.0.0/8,all'}"}`), notReady(`networking.podSubnet in ConfigMap kube-system/kubeadm-config says "all"`)},
		{"kubeadm's is mapped", "auto", wrong("kubeadm-config", `{ClusterConfiguration: "networking: {podSubnet: '::ffff:10.0.0.0/104'}"}`), notReady(`"::ffff:10.0.0.0/104", which is no network`)},
		{"Calico is not there", "calico", nil, notReady("Calico has no IPPool for pods: create one, or set spec.podCIDRType to auto")},
		{"Calico's is no network", "calico", map[string][]string{calicoPools: calico(`{cidr: 10.1.0.0/33}`)}, notReady(`spec.cidr of Calico's IPPool pool-0 says "10.1.0.0/33"`)},
		{"Cilium is not there", "cilium", nil, notReady("there is no ConfigMap kube-system/cilium-config: set the chart's global.ciliumConfigMap")},
		{"Cilium has a cloud's", "cilium", cilium(`{ipam: eni}`), notReady(`Cilium's IPAM mode "eni" has no networks that could be told: set spec.podCIDRType to none`)},
		{"Cilium has none", "auto", cilium(`{ipam: cluster-pool}`), notReady("Cilium (ConfigMap kube-system/cilium-config) names no network")},
		{"Cilium has no pools", "auto", cilium(`{ipam: multi-pool}`), notReady("names no network")},
		{"Cilium's is no network", "cilium", cilium(`{cluster-pool-ipv4-cidr: "10"}`), notReady(`cluster-pool-ipv4-cidr in ConfigMap kube-system/cilium-config says "10"`)},
	} {
		suite.Run(t, test.name, func(t *testing.T, c *memtest.Cluster) {
			s := startWithPlugins(t, c)
			s.put(t, map[string][]string{systemPods: {controllerManager}})
			s.coordinator(t, "default", "cluster")
			apitest.Eventually(t, func() string { return s.says(t, "default", synced("10.42.0.0/16", "fd42::/48")) })
			s.put(t, test.objects)
			patch := []byte(`{"spec":{"podCIDRType":"` + test.podCIDRType + `"}}`)
			apitest.Must[*v2beta1.SpiderCoordinator](t)(s.kinds.Coordinators().Patch(t.Context(), "default", types.MergePatchType, patch, metav1.PatchOptions{}))
			apitest.Eventually(t, func() string { return s.says(t, "default", test.want) })
		})
	}
}

// Only a real server names its range when it refuses a Service.
func TestServicesAreFoundWithoutServiceCIDRs(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts an API server for one case")
	}
	s := startSurveyed(t, servers.Config(t), 200*time.Millisecond)
	s.hide(serviceCIDRs)
	s.coordinator(t, "default", "none")
	services := func(networks ...string) v2beta1.CoordinatorStatus {
		return v2beta1.CoordinatorStatus{Phase: "Synced", ServiceCIDR: networks}
	}
	apitest.Eventually(t, func() string { return s.says(t, "default", services(serviceRange)) }) // from a refused Service
	s.put(t, map[string][]string{systemPods: {controllerManager}})
	apitest.Eventually(t, func() string { return s.says(t, "default", services("10.98.0.0/16")) })
	s.put(t, map[string][]string{systemConfigMaps: {kubeadm}})
	apitest.Eventually(t, func() string { return s.says(t, "default", services("10.97.0.0/16")) })
	s.hide("")
	apitest.Eventually(t, func() string { return s.says(t, "default", synced()) })
}

func changedNetworks(t *testing.T, s *surveyed) {
	s.coordinator(t, "default", "auto")
	s.put(t, map[string][]string{systemConfigMaps: {kubeadm}})
	apitest.Eventually(t, func() string { return s.says(t, "default", synced("10.244.0.0/16", "fd00:10:244::/56")) })
	s.put(t, map[string][]string{calicoPools: calico(`{cidr: 10.1.0.0/16}`)})
	apitest.Eventually(t, func() string { return s.says(t, "default", synced("10.1.0.0/16")) })
	s.memory.Remove("ippools", "pool-0")
	apitest.Eventually(t, func() string { return s.says(t, "default", synced("10.244.0.0/16", "fd00:10:244::/56")) })
	more := apitest.Must[*networkingv1.ServiceCIDR](t)(s.kube.NetworkingV1().ServiceCIDRs().Create(t.Context(), &networkingv1.ServiceCIDR{
		Name: "more", Spec: networkingv1.ServiceCIDRSpec{CIDRs: []string{"10.250.0.0/24"}},
	}, metav1.CreateOptions{}))
	want := synced("10.244.0.0/16", "fd00:10:244::/56")
	want.ServiceCIDR = slices.Concat([]string{serviceRange}, more.Spec.CIDRs) // by name
	apitest.Eventually(t, func() string { return s.says(t, "default", want) })
	if err := s.kube.NetworkingV1().ServiceCIDRs().Delete(t.Context(), "more", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	apitest.Eventually(t, func() string { return s.says(t, "default", synced("10.244.0.0/16", "fd00:10:244::/56")) })
}

func nextCalico(t *testing.T, s *surveyed) {
	s.coordinator(t, "default", "auto")
	apitest.Eventually(t, func() string { return s.says(t, "default", synced()) })
	if s.count("GET "+calicoPools3) == 0 {
		t.Error("the next version is not read while the earlier one has no pools")
	}
	s.define("projectcalico.org/v3", "IPPool")
	s.put(t, map[string][]string{calicoPools3: {`{apiVersion: projectcalico.org/v3, kind: IPPool, metadata: {name: next}, spec: {cidr: 10.7.0.0/16}}`}})
	apitest.Eventually(t, func() string { return s.says(t, "default", synced("10.7.0.0/16")) })
}

func editedStatus(t *testing.T, s *surveyed) {
	s.coordinator(t, "default", "none")
	apitest.Eventually(t, func() string { return s.says(t, "default", synced()) })
	patch := []byte(`{"status":{"phase":"Synced","reason":"mine","serviceCIDR":["10.0.0.0/8"]}}`)
	apitest.Must[*v2beta1.SpiderCoordinator](t)(s.kinds.Coordinators().Patch(t.Context(), "default", types.MergePatchType, patch, metav1.PatchOptions{}, "status"))
	apitest.Eventually(t, func() string { return s.says(t, "default", synced()) })
}

func severalCoordinators(t *testing.T, s *surveyed) {
	s.put(t, map[string][]string{systemConfigMaps: {kubeadm}})
	s.coordinator(t, "a", "cluster")
	s.coordinator(t, "b", "calico")
	s.coordinator(t, "default", "none")
	for name, want := range map[string]v2beta1.CoordinatorStatus{
		"a": synced("10.244.0.0/16", "fd00:10:244::/56"), "b": notReady("Calico has no IPPool"), "default": synced(),
	} {
		apitest.Eventually(t, func() string { return s.says(t, name, want) })
	}
}

func deletedCoordinator(t *testing.T, s *surveyed) {
	const other = "example.org/other"
	for _, test := range []struct{ has, left []string }{
		{nil, nil}, {[]string{v2beta1.Finalizer}, nil}, {[]string{other, v2beta1.Finalizer}, []string{other}},
	} {
		s.coordinator(t, "default", "none")
		apitest.Eventually(t, func() string { return s.says(t, "default", synced()) })
		s.finalizers(t, test.has)
		if err := s.kinds.Coordinators().Delete(t.Context(), "default", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		apitest.Eventually(t, func() string {
			sc, err := s.kinds.Coordinators().Get(t.Context(), "default", metav1.GetOptions{})
			if apierrors.IsNotFound(err) {
				sc.Finalizers = nil
			} else if err != nil || len(test.left) == 0 {
				return fmt.Sprintf("with finalizers %v it is there (%v)", test.has, err)
			}
			return cmp.Diff(test.left, sc.Finalizers)
		})
	}
}

func (s *surveyed) finalizers(t *testing.T, names []string) {
	t.Helper()
	patch := apitest.Must[[]byte](t)(json.Marshal(map[string]any{"metadata": map[string]any{"finalizers": names}}))
	apitest.Must[*v2beta1.SpiderCoordinator](t)(s.kinds.Coordinators().Patch(t.Context(), "default", types.MergePatchType, patch, metav1.PatchOptions{}))
}

func failingRead(t *testing.T, s *surveyed) {
	s.put(t, map[string][]string{calicoPools: calico(`{cidr: 10.1.0.0/16}`)})
	s.coordinator(t, "default", "calico")
	apitest.Eventually(t, func() string { return s.says(t, "default", synced("10.1.0.0/16")) })
	s.refuse(calicoPools)
	before := s.count("GET " + calicoPools)
	apitest.Eventually(t, func() string {
		if n := s.count("GET "+calicoPools) - before; n < 5 {
			return fmt.Sprintf("only %d reads have failed", n)
		}
		return ""
	})
	if problem := s.says(t, "default", synced("10.1.0.0/16")); problem != "" {
		t.Errorf("it is cleared at once: %s", problem)
	}
	s.put(t, map[string][]string{calicoPools: {`{apiVersion: crd.projectcalico.org/v1, kind: IPPool, metadata: {name: second}, spec: {cidr: 10.2.0.0/16}}`}})
	s.refuse("")
	apitest.Eventually(t, func() string { return s.says(t, "default", synced("10.1.0.0/16", "10.2.0.0/16")) })
}

// TestNetworksAreLookedUpByTheClock: what is edited and how many objects there
// are costs no reads, and without an object nothing is read.
func TestNetworksAreLookedUpByTheClock(t *testing.T) {
	memtest.NewSuite(t, nil).Test(t, lookedUpByTheClock)
}

func lookedUpByTheClock(t *testing.T, c *memtest.Cluster) {
	s := startInMemory(t, c, time.Hour)
	sources := []string{serviceCIDRs, systemConfigMaps + "/kubeadm-config", systemPods, calicoPools, calicoPools3, systemConfigMaps + "/cilium-config"}
	for _, source := range sources {
		if n := s.count("GET " + source); n > 0 {
			t.Errorf("without a SpiderCoordinator, %s is read %d times", source, n)
		}
	}
	for _, name := range []string{"a", "b", "default"} {
		s.coordinator(t, name, "auto")
	}
	for i := range 20 {
		patch := fmt.Appendf(nil, `{"spec":{"podCIDRType":"auto","vethMTU":%d}}`, 1400+i)
		apitest.Must[*v2beta1.SpiderCoordinator](t)(s.kinds.Coordinators().Patch(t.Context(), "default", types.MergePatchType, patch, metav1.PatchOptions{}))
	}
	for _, name := range []string{"a", "b", "default"} {
		apitest.Eventually(t, func() string { return s.says(t, name, synced()) })
	}
	for _, source := range sources {
		if n := s.count("GET " + source); n != 1 {
			t.Errorf("%s is read %d times, want once", source, n)
		}
	}
}
