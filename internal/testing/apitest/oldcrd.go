package apitest

import (
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// PruneEndpointSpecs has the API server drop the spec of SpiderEndpoints, as it does with Spiderpool's CRD.
// upgrade restores the current CRD.
func PruneEndpointSpecs(t testing.TB, config *rest.Config) (upgrade func()) {
	t.Helper()
	definitions := Must[*kubernetes.Clientset](t)(kubernetes.NewForConfig(config)).Discovery().RESTClient()
	endpoints := Must[*cluster.Client](t)(cluster.New(config, nil)).Kinds().Endpoints(metav1.NamespaceDefault)
	probe := &v2beta1.SpiderEndpoint{Name: "probe", Spec: &v2beta1.EndpointSpec{}}
	probe.Status.Current.IPs = []v2beta1.EndpointInterface{}
	rename := func(from, to string) {
		t.Helper()
		patch := fmt.Appendf(nil, `[{"op":"move","from":"%[1]s%[2]s","path":"%[1]s%[3]s"}]`, "/spec/versions/0/schema/openAPIV3Schema/properties/", from, to)
		Must[[]byte](t)(definitions.Patch(types.JSONPatchType).Body(patch).
			AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/spiderendpoints.spiderpool.spidernet.io").DoRaw(t.Context()))
		Eventually(t, func() string {
			stored, err := endpoints.Create(t.Context(), probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			if err != nil || (stored.Spec != nil) != (to == "spec") {
				return fmt.Sprint("the API server does not use the changed CRD yet: ", err)
			}
			return ""
		})
	}
	rename("spec", "unused")
	return func() { rename("unused", "spec") }
}
