package takeover_test

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// goBack prepares the cluster for Spiderpool, and returns it. No step may be needed afterwards.
func (s *spiderpool) goBack(t *testing.T) *takeover.ClusterSnapshot {
	t.Helper()
	if err := takeover.PrepareReturnToSpiderpool(t.Context(), s.config, s.read(t)); err != nil {
		t.Fatal(err)
	}
	c := s.read(t)
	for _, f := range takeover.ReviewReturnToSpiderpool(c) {
		if f.Result == takeover.FindingNeedsAction {
			t.Errorf("a step is still needed: %+v", f)
		}
	}
	return c
}

// TestSpiderpoolGetsItsSubnetsBack compares subnets and pools with those that Spiderpool had written.
func TestSpiderpoolGetsItsSubnetsBack(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *spiderpool{"pools that a person wrote": afterSpiderpool, "automatic pools": withApplications} {
		t.Run(name, func(t *testing.T) {
			s := open(t)
			before := s.read(t)
			s.prepare(t)
			for _, subnet := range before.Subnets { // Holdfast writes no status while subnets are switched off.
				for subresource, patch := range map[string]string{"status": `{"status":null}`, "": `{"spec":{"ipVersion":null}}`} {
					apitest.Must[*v2beta1.SpiderSubnet](t)(s.store.Kinds().Subnets().Patch(t.Context(), subnet.Name, types.MergePatchType, []byte(patch), metav1.PatchOptions{}, strings.Fields(subresource)...))
				}
			}
			after := s.goBack(t)
			for i, was := range before.Subnets {
				is := after.Subnets[i]
				equal(t, []any{was.Finalizers, was.Labels, was.Spec, was.Status}, []any{is.Finalizers, is.Labels, is.Spec, is.Status})
			}
			for i, was := range before.Pools {
				is := after.Pools[i]
				equal(t, []any{was.Finalizers, was.OwnerReferences, was.Labels, was.Spec}, []any{is.Finalizers, is.OwnerReferences, is.Labels, is.Spec})
			}
		})
	}
}

// applyPlans writes what the controller would write.
func (s *spiderpool) applyPlans(t *testing.T) {
	t.Helper()
	c, pools := s.read(t), s.store.Kinds().IPPools()
	for i := range c.Subnets {
		for _, change := range planOf(t, c, c.Subnets[i]).Changes {
			switch {
			case change.Was == nil:
				apitest.Must[*v2beta1.SpiderIPPool](t)(pools.Create(t.Context(), change.Is, metav1.CreateOptions{}))
			case change.Is != nil: // A pool that the plan deletes stays, as it does while pods use it.
				apitest.Must[*v2beta1.SpiderIPPool](t)(pools.Update(t.Context(), change.Is, metav1.UpdateOptions{}))
			}
		}
	}
}

// foundBySpiderpool returns the pools with the labels by which Spiderpool's agent looks for the IPv4 pool of eth0.
func (s *spiderpool) foundBySpiderpool(t *testing.T, subnet, kind, name string) []string {
	t.Helper()
	uid := s.run(t, "kubectl get "+kind+" "+name+" -o jsonpath={.metadata.uid}")
	labels := "owner-spider-subnet=" + subnet + ",owner-application-gv=apps_v1,owner-application-kind=" + kind + ",owner-application-namespace=default," +
		"owner-application-name=" + name + ",owner-application-uid=" + uid + ",interface=eth0,ip-version=IPv4"
	selector := strings.ReplaceAll(","+labels, ",", ",ipam.spidernet.io/")[1:]
	var names []string
	for _, p := range apitest.Must[*v2beta1.SpiderIPPoolList](t)(s.store.Kinds().IPPools().List(t.Context(), metav1.ListOptions{LabelSelector: selector})).Items {
		names = append(names, p.Name)
	}
	return names
}

func TestSpiderpoolGoesOnWithPoolsThatHoldfastMade(t *testing.T) {
	s := withApplications(t)
	s.prepare(t)
	// The Deployment's pools grow, and the StatefulSet moves to a new subnet.
	s.run(t, `echo '{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderSubnet, metadata: {name: w4}, spec: {subnet: 10.8.0.0/16, ips: [10.8.1.1-10.8.1.9], routes: [{dst: 10.7.0.0/16, gw: 10.8.0.2}]}}' | kubectl create -f -
		echo '{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderIPPool, metadata: {name: plain}, spec: {subnet: 10.8.0.0/16, ips: [10.8.1.9], routes: []}}' | kubectl create -f -
		kubectl patch statefulset queue -p '{"spec":{"template":{"metadata":{"annotations":{"ipam.spidernet.io/subnet":"{\"ipv4\":[\"w4\"]}"}}}}}'`)
	s.applyPlans(t)
	// A second controller has left a twin, and the Deployment is recreated while no IPAM runs.
	twin := poolNamed(t, s.read(t), shop4)
	twin.ObjectMeta, twin.Spec.IPs = metav1.ObjectMeta{Name: "twin", Labels: twin.Labels}, []string{"10.6.1.20"}
	twin.Labels[application.LabelReclaim] = "false"
	apitest.Must[*v2beta1.SpiderIPPool](t)(s.store.Kinds().IPPools().Create(t.Context(), twin, metav1.CreateOptions{}))
	s.run(t, "kubectl get deployment shop -o yaml | kubectl replace --force -f -")

	c := s.goBack(t)
	equal(t, []string{shop4}, s.foundBySpiderpool(t, "v4", "Deployment", "shop"))
	equal(t, "true", poolNamed(t, c, "twin").Labels[application.LabelReclaim])
	moved := s.foundBySpiderpool(t, "w4", "StatefulSet", "queue")
	if len(moved) != 1 {
		t.Fatalf("Spiderpool finds the pools %q, want one", moved)
	}
	equal(t, `{"`+moved[0]+`":{"ips":["10.8.1.1-10.8.1.3"],"application":"apps_v1_StatefulSet_default_queue"},"plain":{"ips":["10.8.1.9"]}}`, *c.Subnets[2].Status.ControlledIPPools)
	for _, record := range []string{shop4 + `":{"ips":["10.6.1.1-10.6.1.2","10.6.1.9"],`, queue + `":{"ips":["10.6.1.3-10.6.1.5"],`, `twin":{"ips":["10.6.1.20"],`} {
		if records := *c.Subnets[0].Status.ControlledIPPools; !strings.Contains(records, record) {
			t.Errorf("the subnet's records lack %s: %s", record, records)
		}
	}
	for _, name := range []string{moved[0], "plain"} {
		if p := poolNamed(t, c, name); !metav1.IsControlledBy(p, c.Subnets[2]) || !slices.Contains(p.Finalizers, v2beta1.Finalizer) || p.Labels[application.LabelSubnet] != "w4" {
			t.Errorf("pool %s is not tied to its subnet: %+v", name, p.ObjectMeta)
		}
	}
	if plain := s.object(t, "spiderippools", "plain"); !strings.Contains(plain, `"routes":[]`) {
		t.Errorf("the pool has lost its empty list of routes: %s", plain)
	}
}

func TestPoolGetsNoOwnerThatIsBeingDeleted(t *testing.T) {
	s := withApplications(t)
	s.run(t, "kubectl delete spidersubnet v6 --wait=false")
	s.prepare(t)
	equal(t, 2, len(s.read(t).Subnets))
	equal(t, 0, len(poolNamed(t, s.goBack(t), shop6).OwnerReferences))
}

func parse[T any](t *testing.T, text string) (parsed T) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(strings.ReplaceAll(text, "\t", " ")), &parsed); err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestReturnToSpiderpoolNamesWhatItCannotDoWithSubnets(t *testing.T) {
	long := strings.Repeat("a", 64)
	workload := func(apiVersion, kind, name, annotations string) *unstructured.Unstructured {
		return parse[*unstructured.Unstructured](t, `{apiVersion: `+apiVersion+`, kind: `+kind+`, metadata: {namespace: x, name: `+name+`},
			spec: {replicas: 4, template: {metadata: {annotations: {ipam.spidernet.io/subnet: '{"ipv4":["s"]}', `+annotations+`}}}}}`)
	}
	c := takeover.ClusterSnapshot{
		Subnets: parse[[]*v2beta1.SpiderSubnet](t, `[{metadata: {name: s},
			spec: {subnet: 10.6.0.0/16, ips: [10.6.1.1-10.6.1.9], routes: [{dst: 10.7.0.0/16}], namespaceName: [x], maxIPsPerNamespace: 5}}]`),
		Pools: parse[[]*v2beta1.SpiderIPPool](t, `[
			{metadata: {name: inside}, spec: {subnet: 10.6.0.0/16, ips: [10.6.1.1]}},
			{metadata: {name: outside}, spec: {subnet: 10.6.0.0/16, ips: [10.6.2.1]}},
			{metadata: {name: narrow}, spec: {subnet: 10.6.1.0/24, ips: [10.6.1.2]}},
			{metadata: {name: owned, ownerReferences: [{kind: Tenant, name: t, controller: true}]}, spec: {subnet: 10.6.0.0/16}},
			{metadata: {name: elsewhere}, spec: {subnet: 10.9.0.0/16}},
			{metadata: {name: older, labels: {ipam.spidernet.io/owner-application-gv: example.com_v1, ipam.spidernet.io/owner-application-kind: Proxy,
				ipam.spidernet.io/owner-application-namespace: x, ipam.spidernet.io/owner-application-name: fixed}}, spec: {subnet: 10.6.0.0/16}}]`),
		Pods:          parse[[]*corev1.Pod](t, `[{metadata: {namespace: x, ownerReferences: [{apiVersion: example.com/v2, kind: Proxy, name: fixed, controller: true}]}}]`),
		OperatorKinds: []application.Kind{{APIVersion: "example.com/v1", Kind: "Proxy", Resource: "proxies"}},
		Workloads: []*unstructured.Unstructured{
			workload("apps/v1", "Deployment", "tight", ""), workload("apps/v1", "Deployment", "roomy", `ipam.spidernet.io/ippool-ip-number: "+1"`),
			workload("apps/v1", "StatefulSet", long, ""), workload("v1", "ReplicationController", "core", ""),
			workload("apps/v1", "StatefulSet", "twice", `ipam.spidernet.io/subnets: '[{"interface":"eth0","ipv4":["s"]},{"interface":"net1","ipv4":["s"]}]'`),
			workload("example.com/v1", "Proxy", "flexible", ""), workload("example.com/v1", "Proxy", "fixed", `ipam.spidernet.io/ippool-ip-number: "5"`),
		},
	}
	equal(t, []string{
		"differs: Deployment x/tight ipam.spidernet.io/ippool-ip-number",
		"differs: SpiderIPPool older metadata.labels",
		"differs: SpiderIPPool outside spec.ips",
		"differs: SpiderSubnet s spec.maxIPsPerApplication",
		"differs: SpiderSubnet s spec.namespaceName",
		"needed: SpiderIPPools metadata",
		"needed: SpiderSubnet s status.controlledIPPools",
		"needed: SpiderSubnets -",
		"unsupported: Proxy x/flexible ipam.spidernet.io/ippool-ip-number",
		"unsupported: ReplicationController x/core ipam.spidernet.io/subnet",
		"unsupported: SpiderIPPool narrow spec.subnet",
		"unsupported: SpiderIPPool owned metadata.ownerReferences",
		"unsupported: SpiderSubnet s spec.routes",
		"unsupported: StatefulSet x/" + long + " ipam.spidernet.io/subnet",
		"unsupported: StatefulSet x/twice ipam.spidernet.io/subnets",
	}, short(takeover.ReviewReturnToSpiderpool(&c)))
}
