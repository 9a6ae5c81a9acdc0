package takeover_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// The pools of testdata/applications.yaml have these names.
const (
	shop4, shop6      = "auto4-shop-eth0-9a2b3", "auto6-shop-eth0-9a2b3"
	queue, left, edge = "auto4-queue-eth0-4c5d6", "auto4-left-eth0-7e8f9", "auto4-edge-eth0-0a1b2"
)

// proxyKind has a resource name that does not follow from the kind.
const proxyKind = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: edgeproxies.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: edgeproxies, kind: Proxy}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`

const withProxies = `ipam: {enableIPv6: true, spiderSubnet: {autoPool: {owners: [{apiVersion: example.com/v1, kind: Proxy, resource: edgeproxies, annotations: .spec.pods.annotations}]}}}`

// withApplications returns the API server with the objects of testdata/applications.yaml alone.
func withApplications(t *testing.T) *spiderpool {
	t.Helper()
	s := emptySpiderpool(t)
	apitest.InstallKind(t, s.config, []byte(proxyKind))
	proxies := schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: "edgeproxies"}
	if err := s.dynamic.Resource(proxies).Namespace("default").DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}); err != nil {
		t.Fatal(err)
	}
	text := s.load(t, string(apitest.Must[[]byte](t)(os.ReadFile("testdata/applications.yaml"))), "Proxy", proxies)
	for _, kind := range []string{"Deployment", "StatefulSet", "Pod", "SpiderSubnet", "SpiderIPPool"} {
		for _, r := range resources {
			if r.kind == kind {
				text = s.load(t, text, kind, schema.GroupVersionResource{Group: r.group, Version: r.version, Resource: r.resource})
			}
		}
	}
	return s
}

func settingsOf(t *testing.T, values string) takeover.SubnetSettings {
	t.Helper()
	return apitest.Must[takeover.SubnetSettings](t)(takeover.ReadSubnetSettings([]byte(values)))
}

func (s *spiderpool) prepare(t *testing.T) {
	t.Helper()
	if err := takeover.PrepareSwitchToHoldfast(t.Context(), s.config, s.read(t)); err != nil {
		t.Fatal(err)
	}
}

func poolNamed(t *testing.T, c *takeover.ClusterSnapshot, name string) *v2beta1.SpiderIPPool {
	t.Helper()
	pool, ok := poolList(c.Pools).Get(name)
	if !ok {
		t.Fatalf("pool %s is missing", name)
	}
	return pool
}

// poolList is a [selection.Pools] without default pools.
type poolList []*v2beta1.SpiderIPPool

func (l poolList) Default() []*v2beta1.SpiderIPPool { return nil }

func (l poolList) List() []*v2beta1.SpiderIPPool { return slices.Clone(l) }

func (l poolList) Get(name string) (*v2beta1.SpiderIPPool, bool) {
	if i := slices.IndexFunc(l, func(p *v2beta1.SpiderIPPool) bool { return p.Name == name }); i >= 0 {
		return l[i], true
	}
	return nil, false
}

// planOf returns the controller's plan for a subnet, in which no address is in use.
func planOf(t *testing.T, c *takeover.ClusterSnapshot, subnet *v2beta1.SpiderSubnet) subnetplan.Plan {
	t.Helper()
	settings := settingsOf(t, withProxies)
	state := subnetplan.State{
		Name: subnet.Name, Subnet: subnet, Pools: poolList(c.Pools).List(), SpareAddresses: settings.SpareAddresses, Now: c.ReadAt.Add(subnetplan.RestoreGrace),
		NamespaceLabels: func(string) (map[string]string, bool) { return nil, true },
	}
	byID := map[application.ID]*subnetdemand.Workload{}
	for _, object := range c.Workloads {
		kind, _ := settings.KindOf(application.NewID(object.GetAPIVersion(), object.GetKind(), "", ""))
		w := subnetdemand.Decode(kind, object)
		state.Workloads, byID[w.ID()] = append(state.Workloads, w), w
	}
	state.FindWorkload = func(id application.ID) (*subnetdemand.Workload, bool) { return byID[id], true }
	state.MembersOf = subnetdemand.IndexMembers(byID)
	return subnetplan.Make(&state)
}

func TestTakeoverAdoptsSubnetsAndAutomaticPools(t *testing.T) {
	s := withApplications(t)
	before := s.read(t)
	s.prepare(t)
	after := s.read(t)
	t.Run("the job changes only owners and finalizers", func(t *testing.T) {
		equal(t, len(before.Subnets)+len(before.Pools), len(after.Subnets)+len(after.Pools))
		for i, is := range after.Subnets {
			was := before.Subnets[i]
			equal(t, []any{was.UID, was.Labels, was.Spec, was.Status, 0}, []any{is.UID, is.Labels, is.Spec, is.Status, len(is.Finalizers)})
		}
		for i, is := range after.Pools {
			was := before.Pools[i]
			equal(t, []any{was.UID, was.Labels, was.Spec, was.Finalizers, 0}, []any{is.UID, is.Labels, is.Spec, is.Finalizers, len(is.OwnerReferences)})
		}
	})
	for when, c := range map[string]*takeover.ClusterSnapshot{"without the job": before, "after the job": after} {
		t.Run("pods find their pools "+when, func(t *testing.T) { selectsAdoptedPools(t, c) })
		t.Run("the plan keeps names and addresses "+when, func(t *testing.T) { planKeepsAdoptedPools(t, c) })
	}
	t.Run("the review", func(t *testing.T) { reviewsAdoptedPools(t, s) })
	t.Run("the review agrees with the schema", func(t *testing.T) { reviewAgreesWithSchema(t, s) })
}

func selectsAdoptedPools(t *testing.T, c *takeover.ClusterSnapshot) {
	selected := map[string][]string{}
	for i := range c.Pods {
		pod := c.Pods[i]
		pools := apitest.Must[selection.SelectedPools](t)(selection.Select(selection.Input{
			Sources: feature.PoolSources(),
			Pod:     pod, Namespace: &metav1.PartialObjectMetadata{Name: pod.Namespace}, Node: &corev1.Node{},
			Interface: "eth0", Pools: poolList(c.Pools), EnableIPv4: true, EnableIPv6: true,
		}))
		for _, pool := range slices.Concat(pools.IPv4, pools.IPv6) {
			selected[pod.Name] = append(selected[pod.Name], pool.Name)
		}
	}
	equal(t, map[string][]string{"shop-85b6988c4f-gxz55": {shop4, shop6}, "queue-0": {queue}, "edge-x7k2p": {edge}}, selected)
}

func planKeepsAdoptedPools(t *testing.T, c *takeover.ClusterSnapshot) {
	grown := map[string]int64{}
	for i := range c.Subnets {
		plan := planOf(t, c, c.Subnets[i])
		equal(t, 0, len(plan.Problems))
		for _, change := range plan.Changes {
			if change.Was == nil || change.Is == nil || len(change.Removed) > 0 {
				t.Fatalf("the plan creates, deletes or shrinks a pool: %+v", change)
			}
			equal(t, []any{change.Was.Name, change.Was.Labels, change.Was.Spec.Routes}, []any{change.Is.Name, change.Is.Labels, change.Is.Spec.Routes})
			if n := change.Added.Count(); n > 0 {
				grown[change.Is.Name] = n
			}
		}
	}
	equal(t, map[string]int64{shop4: 1, shop6: 1}, grown)
}

func reviewsAdoptedPools(t *testing.T, s *spiderpool) {
	grows := []string{"differs: SpiderIPPool " + shop4 + " spec.ips", "differs: SpiderIPPool " + shop6 + " spec.ips"}
	for _, test := range []struct {
		name, values string
		change       func(*takeover.ClusterSnapshot)
		want         []string
		says         string
	}{
		{name: "names the pools that grow", values: withProxies, want: grows, says: "it grows by 1, as of now by 10.6.1.9,"},
		{
			name: "prints the value for an operator's kind", values: "ipam: {enableIPv6: true, spiderSubnet: {autoPool: {owners: []}}}",
			want: append(grows[:2:2], "differs: values ipam.spiderSubnet.autoPool.owners"),
			says: `--set-json 'ipam.spiderSubnet.autoPool.owners=[{"apiVersion":"example.com/v1","kind":"Proxy","resource":"edgeproxies","annotations":".spec.pods.annotations"}]'`,
		},
		{
			name: "keeps the listed kinds in that value", values: "ipam: {enableIPv6: false}",
			want: append(grows[:1:1], "differs: values ipam.spiderSubnet.autoPool.owners"), says: `"resource":"statefulsets"},{"apiVersion":"example.com/v1"`,
		},
		{
			name: "lists no kind whose objects lack the annotations", values: "ipam: {enableIPv6: true}",
			change: func(c *takeover.ClusterSnapshot) { c.OperatorKinds[0].Annotations = "" }, want: append(grows[:2:2], "differs: kind Proxy.example.com -"),
		},
		{
			name: "refuses values that switch the pools off", values: "ipam: {enableSpiderSubnet: false}",
			want: []string{"differs: SpiderSubnets -", "unsupported: values ipam.spiderSubnet"},
		},
		{
			name: "names an application whose subnet is full", values: withProxies,
			change: func(c *takeover.ClusterSnapshot) { c.Subnets[0].Spec.IPs = []string{"10.6.1.1-10.6.1.8"} },
			want:   []string{"differs: Deployment default/shop -", grows[1]}, says: "which has no more",
		},
		{
			name: "names a pool that will be deleted", values: withProxies,
			change: func(c *takeover.ClusterSnapshot) {
				poolNamed(t, c, left).Labels[application.LabelReclaim], c.ReadAt = "true", c.ReadAt.Add(subnetplan.RestoreGrace)
			},
			want: append([]string{"differs: SpiderIPPool " + left + " -"}, grows...), says: "so Holdfast deletes it",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := s.read(t)
			if c.Settings = settingsOf(t, test.values); test.change != nil {
				test.change(c)
			}
			found := takeover.ReviewSwitchToHoldfast(c)
			equal(t, test.want, short(found))
			if text := fmt.Sprint(found); !strings.Contains(text, test.says) {
				t.Errorf("the findings do not say %s: %s", test.says, text)
			}
		})
	}
	t.Run("reads the values file", func(t *testing.T) {
		for values, want := range map[string]int{withProxies: takeover.ExitReady, "ipam: {enableSpiderSubnet: false}": takeover.ExitActionNeeded} {
			var out strings.Builder
			if code, err := takeover.Run(t.Context(), takeover.Options{API: s.config, Values: []byte(values)}, &out); err != nil || code != want {
				t.Errorf("%s: exit code %d, %v, want %d:\n%s", values, code, err, want, &out)
			}
		}
	})
}

// reviewAgreesWithSchema tries subnets that Spiderpool accepts, on each side of the limits of Holdfast's schema.
func reviewAgreesWithSchema(t *testing.T, s *spiderpool) {
	subnetWith := func(nameLength, ranges, excluded, routes int) (subnet v2beta1.SpiderSubnet) {
		subnet.Name, subnet.Spec.Subnet = strings.Repeat("a", nameLength), "10.0.0.0/8"
		for i := range max(ranges, excluded) {
			subnet.Spec.IPs = append(subnet.Spec.IPs, fmt.Sprintf("10.%d.%d.1", i/256, i%256))
		}
		subnet.Spec.IPs, subnet.Spec.ExcludeIPs = subnet.Spec.IPs[:ranges], subnet.Spec.IPs[:excluded]
		for i := range routes {
			subnet.Spec.Routes = append(subnet.Spec.Routes, v2beta1.Route{Dst: fmt.Sprintf("11.%d.%d.0/24", i/256, i%256), Gw: "10.9.0.1"})
		}
		return subnet
	}
	for field, subnet := range map[string]v2beta1.SpiderSubnet{
		"": subnetWith(63, 2048, 2048, 256), "metadata.name": subnetWith(64, 0, 0, 0), "spec.routes": subnetWith(1, 0, 0, 257),
		"spec.ips": subnetWith(1, 2049, 0, 0), "spec.excludeIPs": subnetWith(1, 0, 2049, 0),
		"spec.subnet": {ObjectMeta: metav1.ObjectMeta{Name: "a"}, Spec: v2beta1.SubnetSpec{Subnet: "FD00:0::/112"}},
	} {
		want := []string{}
		if field != "" {
			want = append(want, "unsupported: SpiderSubnet "+subnet.Name+" "+field)
		}
		equal(t, want, short(takeover.ReviewSwitchToHoldfast(&takeover.ClusterSnapshot{Subnets: []*v2beta1.SpiderSubnet{&subnet}, Settings: settingsOf(t, "")})))
		apitest.Eventually(t, func() string { // The API server takes a moment to use a replaced CRD.
			if _, err := s.store.Kinds().Subnets().Create(t.Context(), &subnet, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}); (err == nil) != (field == "") {
				return fmt.Sprintf("the review refuses the field %q, and the API server says %.300v", field, err)
			}
			return ""
		})
	}
}

// TestChartAndReviewReadTheSameSubnetSettings also shows which of two names of a value wins.
func TestChartAndReviewReadTheSameSubnetSettings(t *testing.T) {
	for values, want := range map[string]string{
		`{}`: "true true 1 2",
		`ipam: {enableSpiderSubnet: true, subnetDefaultFlexibleIPNumber: 0}`:                                                        "true true 0 2",
		`{ipam: {enableSpiderSubnet: false, spiderSubnet: {enable: true}}, clusterDefaultPool: {subnetDefaultFlexibleIPNumber: 3}}`: "false false 3 2",
		`ipam: {enableSpiderSubnet: true, spiderSubnet: {enable: false, autoPool: {owners: []}}}`:                                   "false false 1 0",
		`ipam: {subnetDefaultFlexibleIPNumber: 3, spiderSubnet: {autoPool: {enable: false, defaultRedundantIPNumber: 0}}}`:          "true false 0 2",
		withProxies: "true true 1 1",
	} {
		ofReview := settingsOf(t, values).Settings
		equal(t, want, fmt.Sprint(ofReview.EnableSubnets, ofReview.EnableAutomaticPools, ofReview.SpareAddresses, len(*ofReview.OperatorKinds)))
		said, err := template(t, []byte(values))
		if err != nil {
			t.Fatalf("%s: %s", values, said)
		}
		_, file, _ := strings.Cut(said, "subnets.yml: |\n")
		file, _, _ = strings.Cut(file, "\n")
		var ofChart application.Settings
		if err := yaml.UnmarshalStrict([]byte(file), &ofChart); err != nil {
			t.Fatal(err)
		}
		equal(t, ofReview, ofChart)
	}
}

func TestAllValuesForSubnetsKeepTheirMeaning(t *testing.T) {
	equal(t, []string{}, short(apitest.Must[[]takeover.Finding](t)(takeover.ReviewHelmValues([]byte(`
ipam: {enableSpiderSubnet: true, subnetDefaultFlexibleIPNumber: 2, spiderSubnet: {enable: true, autoPool: {enable: true, defaultRedundantIPNumber: 2}}}
clusterDefaultPool: {ipv4SubnetName: a, ipv6SubnetName: b, subnetDefaultFlexibleIPNumber: 2}
`)))))
}
