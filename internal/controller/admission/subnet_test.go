package admission_test

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func subnetsOn() application.Settings {
	return application.Settings{EnableSubnets: true, EnableAutomaticPools: true}
}

func (s *server) subnet(t *testing.T, name string) *v2beta1.SpiderSubnet {
	t.Helper()
	return apitest.Must[*v2beta1.SpiderSubnet](t)(s.kinds.Subnets().Get(t.Context(), name, metav1.GetOptions{}))
}

// automaticPool returns the automatic pool of the Deployment shop/NAME.
func automaticPool(name, subnet, network string, ips ...string) *v2beta1.SpiderIPPool {
	w := &subnetdemand.Workload{
		APIVersion: "apps/v1", Kind: "Deployment", Namespace: "shop", Name: name,
	}
	p := subnetdemand.NewPool(w, application.Use{Subnet: subnet, Interface: "eth0", IPVersion: 4})
	p.Name, p.Spec.Subnet, p.Spec.IPs, p.Labels[application.LabelUID] = name, network, ips, "uid"
	return p
}

func (s *server) createAsController(t *testing.T, p *v2beta1.SpiderIPPool) error {
	_, err := s.kinds.IPPools().Create(t.Context(), p, metav1.CreateOptions{FieldManager: application.FieldManager})
	return err
}

func (s *server) patchPool(t *testing.T, manager, name, patch string) error {
	_, err := s.kinds.IPPools().Patch(t.Context(), name, types.MergePatchType, []byte(asJSON(t, patch)), metav1.PatchOptions{FieldManager: manager})
	return err
}

// wantError fails the test unless the error has the text. An empty text stands for no error.
func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("the error is %v\nwant %q", err, want)
	}
}

func (s *server) subnetDefaults(t *testing.T, _ *server) {
	s.taken(t, "SpiderSubnet", "untidy", `{subnet: "fd20::/64", ips: ["fd20::9", "fd20:0::1-FD20::8"]}`)
	got := s.subnet(t, "untidy")
	want := v2beta1.SubnetSpec{IPVersion: new(int64(6)), Subnet: "fd20::/64", IPs: []string{"fd20::9", "fd20:0::1-FD20::8"}}
	if diff := cmp.Diff(want, got.Spec); diff != "" {
		t.Error(diff)
	}
	if got.Labels[admission.LabelSubnetCIDR] != "fd20---64" || len(got.Finalizers) > 0 {
		t.Errorf("labels %v, finalizers %v", got.Labels, got.Finalizers)
	}
}

func (s *server) subnetRefused(t *testing.T, _ *server) {
	s.taken(t, "SpiderSubnet", "lan", `{subnet: 172.20.0.0/24, ips: [172.20.0.10-172.20.0.99]}`)
	s.taken(t, "SpiderSubnet", "next-door", `{subnet: 172.20.1.0/24, ips: [172.20.1.10]}`)
	s.taken(t, "SpiderIPPool", "in-lan", `{subnet: 172.20.0.0/24, ips: [172.20.0.10-172.20.0.19]}`)
	s.taken(t, "SpiderIPPool", "frameless", `{subnet: 172.20.8.0/24, ips: [172.20.8.10-172.20.8.19]}`)
	wantError(t, s.createAsController(t, automaticPool("auto-in-lan", "lan", "172.20.0.0/24", "172.20.0.90-172.20.0.99")), "")
	for _, test := range []struct{ kind, name, spec, want string }{
		{"SpiderSubnet", "new", `{subnet: 172.20.0.0/24, ips: [172.20.0.10-172.20.0.99]}`, `overlaps subnet 172.20.0.0/24 of SpiderSubnet "lan"`},
		{"SpiderSubnet", "lan", `{subnet: 172.20.0.0/23, ips: [172.20.0.10-172.20.0.99]}`, `overlaps subnet 172.20.1.0/24 of SpiderSubnet "next-door"`},
		{"SpiderSubnet", "next-door", `{subnet: 172.20.9.0/24}`, "subnet cannot be changed"},
		{"SpiderSubnet", "new", `{subnet: 172.20.8.0/25}`, `overlaps subnet 172.20.8.0/24 of pool "frameless"`},
		{"SpiderSubnet", "new", `{subnet: 172.20.8.0/24, ips: [172.20.8.10-172.20.8.17]}`, `pool "frameless" has 172.20.8.18-172.20.8.19, which the SpiderSubnet would lack`},
		{"SpiderSubnet", "lan", `{subnet: 172.20.0.0/24, ips: [172.20.0.10-172.20.0.99], excludeIPs: [172.20.0.11]}`, "take the addresses out of that pool first"},
		{"SpiderSubnet", "lan", `{subnet: 172.20.0.0/24, ips: [172.20.0.10-172.20.0.98]}`, "put the addresses into a SpiderReservedIP first"},
		{"SpiderSubnet", "new", `{subnet: "fd21::/64", ips: ["fd21::1-fd21::9"], gateway: "fd21::5"}`, "gateway is among ips"},
		{"SpiderSubnet", "new", `{subnet: 172.20.9.0/24, gateway: 172.20.8.1}`, "gateway must be an address in subnet"},
		{"SpiderSubnet", "new", `{subnet: 172.20.9.0/24, routes: [{dst: 0.0.0.0/0, gw: 172.20.9.1}]}`, "the default route is not written as a route"},
		{"SpiderSubnet", "new", `{subnet: 172.20.9.0/24, routes: [{dst: 10.9.0.0/16}, {dst: 10.9.1.0/16}]}`, "spec.routes[1].dst: Duplicate value"},
		{"SpiderSubnet", "new", `{subnet: 172.20.9.0/24, namespaceAffinity: {matchLabels: {a: "not a value"}}}`, "spec.namespaceAffinity: Invalid value"},
		{"SpiderSubnet", "new", `{ips: [172.20.9.1]}`, "spec.subnet: Required value"},
		{"SpiderIPPool", "new", `{subnet: 172.20.0.0/24, ips: [172.20.0.5]}`, `"172.20.0.5": not among the addresses of SpiderSubnet "lan" (172.20.0.10-172.20.0.99)`},
		{"SpiderIPPool", "in-lan", `{subnet: 172.20.0.0/24, ips: [172.20.0.9-172.20.0.19]}`, `"172.20.0.9": not among the addresses of SpiderSubnet "lan"`},
		{"SpiderIPPool", "new", `{subnet: 172.20.1.0/25, ips: [172.20.1.10]}`, `overlaps subnet 172.20.1.0/24 of SpiderSubnet "next-door"`},
	} {
		s.refuses(t, test.kind, test.name, test.spec, test.want)
	}
	s.taken(t, "SpiderSubnet", "lan", `{subnet: 172.20.0.0/24, ips: [172.20.0.10-172.20.0.19, 172.20.0.90-172.20.0.99]}`)
	quoted := asJSON(t, `{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderSubnet, metadata: {name: new}, spec: {subnet: 172.20.9.0/24, maxIPsPerNamespace: "5"}}`)
	wantError(t, s.kinds.Subnets().GetClient().Post().Resource("spidersubnets").Body([]byte(quoted)).Do(t.Context()).Error(), "spec.maxIPsPerNamespace in body must be of type integer")
	wantError(t, admission.ValidateSubnet(s.subnet(t, "lan"), nil, nil, nil, admission.Rules{NoIPv4: true}).ToAggregate(), "IPv4 is switched off")
}

func (s *server) subnetRepair(t *testing.T, _ *server) {
	s.whileAway(t, func() {
		s.taken(t, "SpiderSubnet", "tight", `{subnet: 172.21.0.0/24, ips: [172.21.0.10-172.21.0.19]}`)
		s.taken(t, "SpiderIPPool", "sticks-out", `{subnet: 172.21.0.0/24, ips: [172.21.0.15-172.21.0.29]}`)
	})
	s.taken(t, "SpiderIPPool", "sticks-out", `{subnet: 172.21.0.0/24, ips: [172.21.0.15-172.21.0.25], disable: true}`)
	s.taken(t, "SpiderSubnet", "tight", `{subnet: 172.21.0.0/24, ips: [172.21.0.10-172.21.0.22]}`)
	s.refuses(t, "SpiderSubnet", "tight", `{subnet: 172.21.0.0/24, ips: [172.21.0.10-172.21.0.21]}`, "has 172.21.0.22, which")
}

func (s *server) inheritance(t *testing.T, _ *server) {
	const frame = `{subnet: 172.22.0.0/24, ips: [172.22.0.10-172.22.0.99], gateway: %s, routes: [{dst: 10.9.0.0/16, gw: 172.22.0.2}]}`
	s.taken(t, "SpiderSubnet", "parent", fmt.Sprintf(frame, "172.22.0.1"))
	inherited := []v2beta1.Route{{Dst: "10.9.0.0/16", Gw: "172.22.0.2"}}
	has := func(name, gateway string, routes []v2beta1.Route) {
		t.Helper()
		p := s.pool(t, name)
		labeled := p.Labels[application.LabelSubnet] == "parent" && p.Labels[v2beta1.LabelSubnet] == "172-22-0-0-24"
		if !labeled || p.Spec.Gateway != gateway || !slices.Equal(p.Spec.Routes, routes) || len(p.OwnerReferences) > 0 {
			t.Errorf("pool %s has labels %v, owners %v and %+v, want gateway %q and routes %v", name, p.Labels, p.OwnerReferences, p.Spec, gateway, routes)
		}
	}
	for i, test := range []struct {
		fields, gateway string
		routes          []v2beta1.Route
	}{
		{"", "172.22.0.1", inherited},
		{"gateway: 172.22.0.3", "172.22.0.3", inherited},
		{`gateway: ""`, "", inherited},
		{"routes: []", "172.22.0.1", nil},
		{"routes: [{dst: 10.8.0.0/16}]", "172.22.0.1", []v2beta1.Route{{Dst: "10.8.0.0/16"}}},
	} {
		name := fmt.Sprint("heir-", i)
		for range 2 { // Applying a manifest again changes nothing.
			s.taken(t, "SpiderIPPool", name, fmt.Sprintf(`{subnet: 172.22.0.0/24, ips: [172.22.0.%d], %s}`, 10+i, test.fields))
			has(name, test.gateway, test.routes)
		}
	}
	s.warns(t, "SpiderSubnet", "parent", fmt.Sprintf(frame, "172.22.0.4"), "change it in these pools too: heir-0, heir-3, heir-4")
	wantError(t, s.patchPool(t, "person", "heir-0", `{spec: {gateway: null, routes: null}}`), "")
	has("heir-0", "", nil)

	// A pool that is replaced by its manifest joins again.
	replaced := s.pool(t, "heir-0")
	replaced.Labels = nil
	apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Update(t.Context(), replaced, metav1.UpdateOptions{}))
	has("heir-0", "172.22.0.4", inherited)

	// An empty list of routes survives a Go client.
	replaced = s.pool(t, "heir-3")
	replaced.Labels = nil
	apitest.Must[*v2beta1.SpiderIPPool](t)(s.kinds.IPPools().Update(t.Context(), replaced, metav1.UpdateOptions{}))
	has("heir-3", "172.22.0.1", nil)
}

func TestPoolInheritsNothingThatWouldBreakIt(t *testing.T) {
	frame := []*v2beta1.SpiderSubnet{{Name: "lan", Spec: v2beta1.SubnetSpec{
		Subnet: "10.6.0.0/24", Gateway: "10.6.0.1", Routes: []v2beta1.Route{{Dst: "10.9.0.0/16", Gw: "10.6.0.2"}},
	}}}
	for spec, want := range map[string][]string{
		`{subnet: 10.6.0.0/24, perNode: {prefixLength: 28}}`:                      {"/metadata/labels"},
		`{subnet: 10.6.0.0/24, ips: [10.6.0.1-10.6.0.9]}`:                         {"/metadata/labels", "/spec/routes"},
		`{subnet: 10.6.0.0/24, ips: [10.6.0.1-10.6.0.9], excludeIPs: [10.6.0.1]}`: {"/metadata/labels", "/spec/gateway", "/spec/routes"},
		`{subnet: 10.6.0.0/25, ips: [10.6.0.9]}`:                                  nil,
	} {
		var paths []string
		for _, o := range admission.MembershipPatch([]byte(asJSON(t, "{spec: "+spec+"}")), frame) {
			paths = append(paths, o.Path)
		}
		if !slices.Equal(paths, want) {
			t.Errorf("%s: the patch sets %v, want %v", spec, paths, want)
		}
	}
}

func (s *server) subnetGrowth(t *testing.T, _ *server) {
	s.taken(t, "SpiderSubnet", "grows", `{subnet: 172.23.0.0/24, ips: [172.23.0.10-172.23.0.99]}`)
	s.taken(t, "SpiderIPPool", "early", `{subnet: 172.23.0.0/24, ips: [172.23.0.10]}`)
	s.taken(t, "SpiderIPPool", "late", `{subnet: 172.23.0.0/24, ips: [172.23.0.11]}`)
	wantError(t, s.createAsController(t, automaticPool("old-app", "grows", "172.23.0.0/24", "172.23.0.20")), "")

	s.warns(t, "SpiderIPPool", "early", `{subnet: 172.23.0.0/23, ips: [172.23.0.10]}`, "change it there too", "SpiderSubnet grows has 172.23.0.0/24")
	s.refuses(t, "SpiderIPPool", "early", `{subnet: 172.23.0.0/23, ips: [172.23.1.10]}`, "add these to its spec.ips first")
	s.warns(t, "SpiderSubnet", "grows", `{subnet: 172.23.0.0/23, ips: [172.23.0.10-172.23.1.99]}`, "change it there too: late (172.23.0.0/24)")
	wantError(t, s.createAsController(t, automaticPool("new-app", "grows", "172.23.0.0/23", "172.23.1.20")), "")
	wantError(t, s.patchPool(t, application.FieldManager, "old-app", `{spec: {subnet: 172.23.0.0/23}}`), "")
	s.refuses(t, "SpiderSubnet", "grows", `{subnet: 172.23.0.0/23, ips: [172.23.0.12-172.23.1.99]}`, `pool "late" has 172.23.0.11`)
	s.warns(t, "SpiderIPPool", "late", `{subnet: 172.23.0.0/23, ips: [172.23.0.11, 172.23.1.11]}`)
	for _, name := range []string{"early", "late"} {
		if labels := s.pool(t, name).Labels; labels[application.LabelSubnet] != "grows" {
			t.Errorf("pool %s has the labels %v", name, labels)
		}
	}
	if labels := s.subnet(t, "grows").Labels; labels[admission.LabelSubnetCIDR] != "172-23-0-0-23" {
		t.Errorf("the subnet has the labels %v", labels)
	}
}

func (s *server) subnetWarnings(t *testing.T, _ *server) {
	s.warns(t, "SpiderSubnet", "idle", `{subnet: 172.24.0.0/24}`, "spec.ips is empty")
	s.warns(t, "SpiderSubnet", "idle", `{subnet: 172.24.0.0/24, ips: [172.24.0.1], excludeIPs: [172.24.0.1]}`, "leaves no address")
	s.warns(t, "SpiderSubnet", "idle", `{subnet: 172.24.0.0/24, ips: [172.24.0.1], excludeIPs: [172.24.0.2]}`, "so it excludes nothing")
	s.warns(t, "SpiderReservedIP", "of-idle", `{ips: [172.24.0.1]}`)
}

func (s *server) automaticEdits(t *testing.T, _ *server) {
	s.taken(t, "SpiderSubnet", "apps", `{subnet: 172.25.0.0/24, ips: [172.25.0.1-172.25.0.99], gateway: 172.25.0.254, routes: [{dst: 10.9.0.0/16}]}`)
	wantError(t, s.createAsController(t, automaticPool("web", "apps", "172.25.0.0/24", "172.25.0.1-172.25.0.2")), "")
	wantError(t, s.createAsController(t, automaticPool("of-gone", "gone", "172.25.0.0/24", "172.25.0.50")), "")
	for name, subnet := range map[string]string{"web": "apps", "of-gone": "gone"} {
		if p := s.pool(t, name); p.Spec.Gateway != "" || p.Spec.Routes != nil || p.Labels[application.LabelSubnet] != subnet {
			t.Errorf("the webhook has changed an automatic pool: %v %+v", p.Labels, p.Spec)
		}
	}
	wantError(t, s.createAsController(t, automaticPool("rival", "apps", "172.25.0.0/24", "172.25.0.2")), `is also in pool "web"`)
	s.running(t, "web-pod", "web", "172.25.0.1")
	const wayOut = "set the annotation ipam.spidernet.io/ippool-ip-number in the pod template of Deployment shop/web"
	for _, test := range []struct{ manager, patch, want string }{
		{"person", `{spec: {ips: [172.25.0.1-172.25.0.3]}}`, wayOut},
		{"person", `{spec: {excludeIPs: [172.25.0.2]}}`, "spec.excludeIPs: Forbidden"},
		{"person", `{spec: {ips: [172.25.0.2, 172.25.0.1], gateway: 172.25.0.253}}`, ""},
		{application.FieldManager, `{spec: {ips: [172.25.0.1-172.25.0.9]}}`, ""},
		{application.FieldManager, `{spec: {ips: [172.25.0.1]}}`, ""},
		{application.FieldManager, `{spec: {ips: [172.25.0.2]}}`, "would lose addresses in use: 172.25.0.1"},
	} {
		wantError(t, s.patchPool(t, test.manager, "web", test.patch), test.want)
	}
}

func (s *server) exportedPools(t *testing.T, _ *server) {
	const network = "172.25.1.0/24"
	s.taken(t, "SpiderSubnet", "moved", `{subnet: 172.25.1.0/24, ips: [172.25.1.1-172.25.1.99]}`)
	wantError(t, s.createAsController(t, automaticPool("made", "moved", network, "172.25.1.1-172.25.1.3")), "")
	s.running(t, "made-pod", "made", "172.25.1.1")
	for _, test := range []struct{ app, ips, want string }{
		{"db", "172.25.1.1", "stop Deployment shop/made"}, {"db", "172.25.1.3", ""}, {"zk", "172.25.1.3", `also in pool "exported-db"`}, {"made", "172.25.1.1", ""},
	} {
		p := automaticPool(test.app, "moved", network, test.ips)
		delete(p.Labels, application.LabelUID)
		p.Name, p.Annotations = "exported-"+test.app, map[string]string{application.ExportedAnnotation: application.HashOfAddresses(&p.Spec)}
		_, err := s.kinds.IPPools().Create(t.Context(), p, metav1.CreateOptions{})
		wantError(t, err, test.want)
	}
	wantError(t, s.patchPool(t, application.FieldManager, "made", `{spec: {ips: []}}`), "")
	wantError(t, s.patchPool(t, application.FieldManager, "exported-db", `{spec: {ips: [172.25.1.3-172.25.1.5]}}`), "")
	wantError(t, s.patchPool(t, "person", "exported-db", `{spec: {ips: [172.25.1.4]}}`), "spec.ips: Forbidden")
	wantError(t, s.patchPool(t, "person", "exported-db", `{spec: {ips: [172.25.1.3]}}`), "")
	if got := s.pool(t, "exported-db").Spec.IPs; got[0] != "172.25.1.3-172.25.1.5" {
		t.Errorf("after a second apply the pool has %v", got)
	}
}

func (s *server) subnetDeletion(t *testing.T, _ *server) {
	remove := func(name string, policy metav1.DeletionPropagation) (string, error) {
		var warned warnings
		err := s.kube.CoreV1().RESTClient().Delete().AbsPath("/apis/"+v2beta1.GroupVersion().String(), "spidersubnets", name).
			Param("propagationPolicy", string(policy)).Param("dryRun", metav1.DryRunAll).WarningHandler(&warned).Do(t.Context()).Error()
		return strings.Join(warned, "; "), err
	}
	s.taken(t, "SpiderSubnet", "leaves", `{subnet: 172.26.0.0/24, ips: [172.26.0.1-172.26.0.99]}`)
	if text, err := remove("leaves", metav1.DeletePropagationBackground); text != "" || err != nil {
		t.Errorf("a subnet without pools: %q, %v", text, err)
	}
	s.taken(t, "SpiderIPPool", "written", `{subnet: 172.26.0.0/24, ips: [172.26.0.1]}`)
	wantError(t, s.createAsController(t, automaticPool("cut", "leaves", "172.26.0.0/24", "172.26.0.2")), "")
	const want = "These pools stay as they are, with their addresses, gateway and routes: written; These automatic pools stay as long as their applications, and grow no more: cut"
	if text, err := remove("leaves", metav1.DeletePropagationForeground); text != want || err != nil {
		t.Errorf("the warning is %q (%v), want %q", text, err, want)
	}
	s.whileAway(t, func() {
		wantError(t, s.patchPool(t, "spiderpool", "written", fmt.Sprintf(
			`{metadata: {ownerReferences: [{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderSubnet, name: leaves, uid: %q}]}}`, s.subnet(t, "leaves").UID)), "")
	})
	for policy, want := range map[metav1.DeletionPropagation]string{
		metav1.DeletePropagationBackground: "kubectl delete spidersubnet leaves --cascade=orphan",
		metav1.DeletePropagationForeground: "as their owner (written)",
		metav1.DeletePropagationOrphan:     "",
	} {
		_, err := remove("leaves", policy)
		wantError(t, err, want)
	}
}

// subnetReads sends reviews to handlers whose requests are recorded.
func (s *server) subnetReads(t *testing.T, _ *server) {
	s.taken(t, "SpiderSubnet", "metered", `{subnet: 172.27.0.0/24, ips: [172.27.0.1-172.27.0.99]}`)
	stray := &v2beta1.SpiderIPPool{
		Name: "stray", Labels: map[string]string{application.LabelSubnet: "metered", v2beta1.LabelSubnet: "172-27-0-0-24"},
		Spec: v2beta1.IPPoolSpec{IPVersion: new(int64(4)), Subnet: "172.27.0.0/24", IPs: []string{"172.27.0.200"}},
	}
	automatic := automaticPool("app", "metered", "172.27.0.0/24", "172.27.0.1")
	automatic.Labels[v2beta1.LabelSubnet] = "172-27-0-0-24"
	relabeled, resized := stray.DeepCopy(), automatic.DeepCopy()
	relabeled.Labels["team"], resized.Spec.IPs = "shop", []string{"172.27.0.1-172.27.0.2"}
	const siblings = "spiderippools " + application.LabelSubnet + "=metered"
	for _, test := range []struct {
		name     string
		settings application.Settings
		// subnetStatus replaces the answer to requests for subnets, unless it is 0.
		subnetStatus int
		manager      string
		is, was      *v2beta1.SpiderIPPool
		want         []string
	}{
		{"a new automatic pool", subnetsOn(), 0, application.FieldManager, automatic, nil, []string{siblings}},
		{"a larger automatic pool", subnetsOn(), 0, application.FieldManager, resized, automatic, []string{siblings}},
		{"another label", subnetsOn(), 0, "person", relabeled, stray, nil},
		{"subnets are off", application.Settings{}, 0, "person", stray, nil, []string{"spiderippools", "spiderreservedips"}},
		{"an edit while subnets are off", application.Settings{}, 0, "person", resized, automatic, []string{"spiderippools", "spiderreservedips"}},
		{"the kind is missing", subnetsOn(), http.StatusNotFound, "person", stray, nil, []string{"spiderippools", "spiderreservedips"}},
		{"the right is missing", subnetsOn(), http.StatusForbidden, "person", stray, nil, []string{"spiderippools", "spiderreservedips"}},
	} {
		var reads []string
		config := rest.CopyConfig(s.apiConfig)
		config.Wrap(func(next http.RoundTripper) http.RoundTripper {
			return apitest.Transport(func(r *http.Request) (*http.Response, error) {
				resource := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
				if resource == "spidersubnets" && test.subnetStatus != 0 {
					return &http.Response{StatusCode: test.subnetStatus, Body: http.NoBody}, nil
				}
				if query := r.URL.Query(); !query.Has("continue") { // The pages of a list count as one read.
					reads = append(reads, strings.TrimSpace(resource+" "+query.Get("labelSelector")))
				}
				return next.RoundTrip(r)
			})
		})
		kinds := apitest.Must[*crds.Clients](t)(crds.NewClients(config, apitest.Must[*http.Client](t)(rest.HTTPClientFor(config))))
		h := admission.NewHandler(admission.Config{CRDs: kinds, Subnets: test.settings, Log: slog.New(slog.DiscardHandler)})
		body := question("spiderippools", string(apitest.Must[[]byte](t)(json.Marshal(test.is))),
			fmt.Sprintf(`%s,"options":{"fieldManager":%q}`, apitest.Must[[]byte](t)(json.Marshal(test.was)), test.manager))
		if test.was == nil {
			body = strings.Replace(body, "UPDATE", "CREATE", 1)
		}
		for _, path := range []string{admission.PathMutate, admission.PathValidate} {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, strings.NewReader(body)))
			var review admissionv1.AdmissionReview
			if err := json.Unmarshal(w.Body.Bytes(), &review); err != nil || !review.Response.Allowed || review.Response.Patch != nil {
				t.Errorf("%s: %s answers %s", test.name, path, w.Body)
			}
		}
		if !slices.Equal(reads, test.want) {
			t.Errorf("%s: the webhook reads %q, want %q", test.name, reads, test.want)
		}
	}
}
