package takeover_test

import (
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func TestStatefulSetOfAnOperatorIsReviewed(t *testing.T) {
	s := afterSpiderpool(t)
	var set unstructured.Unstructured
	if err := yaml.Unmarshal([]byte(`
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: operated
  ownerReferences: [{apiVersion: example.com/v1, kind: Database, name: db, uid: u, controller: true}]
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: db}]}
`), &set); err != nil {
		t.Fatal(err)
	}
	sets := s.dynamic.Resource(schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: "statefulsets"}).Namespace("default")
	apitest.Must[*unstructured.Unstructured](t)(sets.Create(t.Context(), &set, metav1.CreateOptions{}))
	if !slices.ContainsFunc(s.read(t).Templates, func(found takeover.ObjectAnnotations) bool { return found.Object == "StatefulSet default/operated" }) {
		t.Error("its pod template is not among those to review")
	}
}
