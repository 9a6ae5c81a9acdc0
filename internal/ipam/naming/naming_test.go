package naming_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/naming"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// sourceOf returns the source of a manifest in the namespace shop. Its name is x, unless it says otherwise.
func sourceOf(t *testing.T, kind, fields string) *naming.Source {
	t.Helper()
	u := &unstructured.Unstructured{}
	if err := yaml.Unmarshal([]byte("{"+fields+"}"), &u.Object); err != nil {
		t.Fatal(err)
	}
	if u.SetNamespace("shop"); u.GetName() == "" {
		u.SetName("x")
	}
	kinds := naming.Kinds(true)
	i := slices.IndexFunc(kinds, func(k application.Kind) bool { return k.Kind == kind })
	return naming.SourceOfTemplate(kinds[i], u, func(path ...string) any {
		value, _, _ := unstructured.NestedFieldNoCopy(u.Object, path...)
		return value
	})
}

func TestTemplateNamesTheAddressesThatItsPodsCanGet(t *testing.T) {
	const (
		one      = `template: {metadata: {annotations: {holdfast.dev/addresses: "10.6.0.1"}}}`
		two      = `template: {metadata: {annotations: {holdfast.dev/addresses: "10.6.0.2, 10.6.0.1"}}}`
		revision = `template: {metadata: {labels: {pod-template-hash: abc}, annotations: {holdfast.dev/addresses: "10.6.0.1"}}}`
	)
	annotated := func(key, value string) string {
		return fmt.Sprintf(`spec: {template: {metadata: {annotations: {%s: %q}}}}`, key, value)
	}
	for _, test := range []struct{ name, kind, fields, want string }{
		{"ordinals without pods", "StatefulSet", `spec: {replicas: 0, ` + two + `}`, "StatefulSet shop/x [10.6.0.1 10.6.0.2]"},
		{"a list that no pod can use", "Deployment", `spec: {` + two + `}`, ""},
		{"no replica", "Deployment", `spec: {replicas: 0, ` + one + `}`, "Deployment shop/x [10.6.0.1]"},
		{"both IP versions", "Deployment", annotated("holdfast.dev/addresses", "fd00::1, 10.6.0.1"), "Deployment shop/x [10.6.0.1 fd00::1]"},
		{"by interface", "DaemonSet", annotated("holdfast.dev/addresses", `{"net1": ["10.6.0.1"]}`), "DaemonSet shop/x [10.6.0.1]"},
		{"ips of Multus", "Deployment", annotated("k8s.v1.cni.cncf.io/networks", `[{"name": "a", "ips": ["10.6.0.1/16"]}]`), "Deployment shop/x [10.6.0.1]"},
		{"cni-args", "Deployment", annotated("k8s.v1.cni.cncf.io/networks", `[{"name": "a", "cni-args": {"ips": ["10.6.0.1"]}}]`), "Deployment shop/x [10.6.0.1]"},
		{"the default network", "Deployment", annotated("v1.multus-cni.io/default-network", `[{"name": "a", "ips": ["10.6.0.1"]}]`), "Deployment shop/x [10.6.0.1]"},
		{"an invalid list", "StatefulSet", annotated("holdfast.dev/addresses", "10.6.0.1, ten"), ""},
		{"the node's network", "Deployment", `spec: {template: {spec: {hostNetwork: true}, metadata: {annotations: {holdfast.dev/addresses: "10.6.0.1"}}}}`, ""},
		{"on its way out", "Deployment", `metadata: {deletionTimestamp: "2027-01-01T00:00:00Z"}, spec: {` + one + `}`, ""},
		{"between runs", "CronJob", `spec: {jobTemplate: {spec: {` + one + `}}}`, "CronJob shop/x [10.6.0.1]"},
		{"at work", "Job", `spec: {` + one + `}`, "Job shop/x [10.6.0.1]"},
		{"finished", "Job", `spec: {` + one + `}, status: {conditions: [{type: Complete, status: "True"}]}`, ""},
		{"a revision with pods", "ReplicaSet", `metadata: {name: web-abc}, spec: {replicas: 1, ` + revision + `}`, "Deployment shop/web [10.6.0.1]"},
		{"an earlier revision", "ReplicaSet", `metadata: {name: web-abc}, spec: {replicas: 0, ` + revision + `}`, ""},
		{"stopped", "VirtualMachine", `spec: {` + one + `}`, "VirtualMachine shop/x [10.6.0.1]"},
	} {
		got := ""
		if s := sourceOf(t, test.kind, test.fields); s != nil {
			got = fmt.Sprint(s.Workload, s.Addrs)
		}
		if got != test.want {
			t.Errorf("%s, %s: got %q, want %q", test.kind, test.name, got, test.want)
		}
	}
}

func TestPodBelongsOnlyToWorkloadsOfItsNamespace(t *testing.T) {
	pod := selection.DecodePod(&corev1.Pod{
		Namespace: "shop", Name: "web-abc-12345", Labels: map[string]string{"pod-template-hash": "abc"},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "web-abc", Controller: new(true)}},
	}, identity.AddressKeepingRules{StatefulSets: true})
	for w, want := range map[lease.Workload]bool{
		naming.Workload("Deployment", "shop", "web"):      true,
		naming.Workload("Deployment", "shop", "other"):    false,
		naming.Workload("Deployment", "copy", "web"):      false,
		naming.Workload("StatefulSet", "shop", "web-abc"): false,
		naming.Workload(naming.KindNetwork, "net", "lan"): true,
		naming.Workload(naming.KindNetwork, "net", "san"): false,
	} {
		if got := w.IsAmong(naming.WorkloadsOf(pod, "net/lan")); got != want {
			t.Errorf("%s: got %t", w, got)
		}
	}
}

func TestAddressIsKeptForOneWorkload(t *testing.T) {
	addr := netip.MustParseAddr("10.6.0.1")
	source := func(kind, namespace, name string, year int) *naming.Source {
		object := &metav1.ObjectMeta{Namespace: namespace, Name: name, CreationTimestamp: metav1.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
		return naming.NewSource("v1", kind, object, selection.Listed{Addrs: []netip.Addr{addr}})
	}
	old, young := source("Deployment", "shop", "old", 2020), source("Deployment", "copy", "young", 2021)
	cron, run := source("CronJob", "shop", "cron", 2020), source("Job", "shop", "run", 2021)
	pool := func(namespaces ...string) []*v2beta1.SpiderIPPool {
		return []*v2beta1.SpiderIPPool{{Name: "p", Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: v2beta1.Ranges{"10.6.0.1"}, NamespaceName: namespaces}}}
	}
	both := []*naming.Source{young, old}
	for name, test := range map[string]struct {
		facts naming.Facts
		// want is the winner, and then those that are told.
		want string
	}{
		"the older one":                {naming.Facts{Pools: pool(), Sources: both}, "old young"},
		"the one that has kept it":     {naming.Facts{Pools: pool(), Sources: both, Current: young.Workload}, "young old"},
		"the one whose pod has it":     {naming.Facts{Pools: pool(), Sources: both, Current: old.Workload, Users: []lease.Workload{young.Workload}}, "young old"},
		"the successor":                {naming.Facts{Pools: pool(), Sources: both[:1], Current: old.Workload}, "young"},
		"none that the pool shuts out": {naming.Facts{Pools: pool("copy"), Sources: both, Current: old.Workload}, "young old"},
		"none that has ended":          {naming.Facts{Pools: pool(), Current: old.Workload}, ""},
		"one that has not been read":   {naming.Facts{Pools: pool(), Sources: both[:1], Current: old.Workload, IsUnknown: true}, "old"},
		"none outside of the pools":    {naming.Facts{Sources: both}, ""},
		"the same while pools change":  {naming.Facts{Sources: both, Current: young.Workload}, "young"},
		"a CronJob, also for its runs": {naming.Facts{Pools: pool(), Sources: []*naming.Source{run, cron}}, "cron"},
	} {
		test.facts.Addr = addr
		winner, refusals := naming.Decide(&test.facts)
		got := []string{winner.Name}
		for _, r := range refusals {
			got = append(got, r.Source.Workload.Name)
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
