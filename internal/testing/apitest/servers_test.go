package apitest_test

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const (
	networks    = "/apis/k8s.cni.cncf.io/v1/network-attachment-definitions"
	reservedIPs = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/spiderreservedips.spiderpool.spidernet.io"
)

func TestNoTestFindsTheTracesOfAnother(t *testing.T) {
	prepared := 0
	servers := apitest.Servers{Prepare: func(t testing.TB, config *rest.Config) {
		prepared++
		for _, name := range []string{"changed", "deleted"} {
			if err := createNode(t, config, name); err != nil {
				t.Fatal(err)
			}
		}
	}}
	defer servers.Close()
	var host string
	t.Run("a test leaves traces", func(t *testing.T) {
		host = servers.Config(t).Host
		leaveTraces(t, servers.Config(t))
	})
	t.Run("the next test gets that server without them", func(t *testing.T) {
		config := servers.Config(t)
		if config.Host != host || prepared != 1 {
			t.Errorf("it has %s after %s, and %d servers were prepared", config.Host, host, prepared)
		}
		findNoTraces(t, config)
		t.Run("a test at the same time gets another server", func(t *testing.T) {
			if servers.Config(t).Host == host {
				t.Errorf("both tests have %s", host)
			}
		})
	})
}

func createNode(t testing.TB, config *rest.Config, name string) error {
	_, err := kubernetes.NewForConfigOrDie(config).CoreV1().Nodes().Create(t.Context(), &corev1.Node{Name: name}, metav1.CreateOptions{})
	return err
}

func leaveTraces(t *testing.T, config *rest.Config) {
	kube, store := kubernetes.NewForConfigOrDie(config), apitest.Must[*cluster.Client](t)(cluster.New(config, nil))
	apitest.Must[*v2beta1.SpiderIPPool](t)(store.Kinds().IPPools().Create(t.Context(), &v2beta1.SpiderIPPool{
		Name: "held", Finalizers: []string{"example.com/for-ever"}, Spec: v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16"},
	}, metav1.CreateOptions{}))
	apitest.InstallNetworks(t, config)
	client := kube.RESTClient()
	for _, request := range []*rest.Request{
		client.Delete().AbsPath("/api/v1/nodes/deleted"),
		client.Patch("application/merge-patch+json").AbsPath("/api/v1/nodes/changed").Body([]byte(`{"spec": {"unschedulable": true}}`)),
		client.Delete().AbsPath(reservedIPs),
		client.Post().AbsPath("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies").SetHeader("Content-Type", "application/yaml").Body([]byte(`
metadata: {name: no-nodes}
spec:
  matchConstraints: {resourceRules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [nodes]}]}
  validations: [{expression: object.metadata.name != 'refused'}]`)),
		client.Post().AbsPath("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings").SetHeader("Content-Type", "application/yaml").Body([]byte(`
metadata: {name: no-nodes}
spec: {policyName: no-nodes, validationActions: [Deny]}`)),
	} {
		apitest.Must[[]byte](t)(request.DoRaw(t.Context()))
	}
	apitest.Eventually(t, func() string {
		if err := createNode(t, config, "refused"); !apierrors.IsInvalid(err) {
			return "the policy does not refuse a Node"
		}
		if err := client.Get().AbsPath(reservedIPs).Do(t.Context()).Error(); !apierrors.IsNotFound(err) {
			return "the deleted kind is still there"
		}
		return ""
	})
}

func findNoTraces(t *testing.T, config *rest.Config) {
	kube, store := kubernetes.NewForConfigOrDie(config), apitest.Must[*cluster.Client](t)(cluster.New(config, nil))
	cached := metav1.ListOptions{ResourceVersion: "0"}
	nodes := apitest.Must[*corev1.NodeList](t)(kube.CoreV1().Nodes().List(t.Context(), cached)).Items
	if len(nodes) != 2 || nodes[0].Name != "changed" || nodes[0].Spec.Unschedulable || nodes[1].Name != "deleted" {
		t.Errorf("the Nodes are %+v, want the prepared ones", nodes)
	}
	if err := createNode(t, config, "refused"); err != nil {
		t.Errorf("the policy is still enforced: %v", err)
	}
	if pools, err := store.Kinds().IPPools().List(t.Context(), cached); err != nil || len(pools.Items) > 0 {
		t.Errorf("the pools are %+v, %v", pools, err)
	}
	if err := kube.RESTClient().Get().AbsPath(networks).Do(t.Context()).Error(); !apierrors.IsNotFound(err) {
		t.Errorf("a list of the added kind ends with %v", err)
	}
	if _, err := store.Kinds().ReservedIPs().List(t.Context(), metav1.ListOptions{}); err != nil {
		t.Errorf("a list of the deleted kind ends with %v", err)
	}
}
