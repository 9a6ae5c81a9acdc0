package ownership

import (
	"context"
	"encoding/json"
	"maps"
	"reflect"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
)

// CRDPath is the API path of all CustomResourceDefinitions.
const CRDPath = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"

// crdFieldManager applies the CRDs. An apply removes only the fields of its own manager, so this name lets
// kubectl remove the fields that a later release has dropped.
const crdFieldManager = "kubectl"

// generatorAnnotation records the version of the program that generated a CRD.
const generatorAnnotation = "controller-gen.kubebuilder.io/version"

type crd struct {
	Metadata metav1.ObjectMeta
	Spec     any
}

// ApplyCRD creates or updates a CustomResourceDefinition, and leaves the fields that differ between releases
// without an owner. Helm 4 applies a chart's CRDs before it runs any hook, and would otherwise fail to install
// another release. A second call with the same manifest writes nothing.
func ApplyCRD(ctx context.Context, api rest.Interface, name string, manifest []byte) error {
	apply := func() *rest.Request {
		return api.Patch(types.ApplyPatchType).AbsPath(CRDPath, name).
			Param("fieldManager", crdFieldManager).Param("force", "true").Body(manifest)
	}
	stored, err := requestCRD(ctx, api.Get().AbsPath(CRDPath, name))
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	applied, err := requestCRD(ctx, apply().Param("dryRun", metav1.DryRunAll))
	if err != nil {
		return err
	}
	if !reflect.DeepEqual(stored.Spec, applied.Spec) || !maps.Equal(stored.Metadata.Annotations, applied.Metadata.Annotations) {
		if stored, err = requestCRD(ctx, apply()); err != nil {
			return err
		}
	}

	// Take the fields that differ between releases from their managers.
	managers, err := Decode(stored.Metadata.ManagedFields)
	if err != nil {
		return err
	}
	owned := false
	for _, path := range [][]string{{"spec", "versions"}, {"metadata", "annotations", generatorAnnotation}} {
		owned = owned || managers.Own(path...)
		managers.Disown(path...)
	}
	if !owned {
		return nil
	}
	entries, err := managers.Encode()
	if err != nil {
		return err
	}
	// The patch has no resourceVersion, because the API server writes the status of a new CRD meanwhile.
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"managedFields": entries}})
	if err != nil {
		return err
	}
	return api.Patch(types.MergePatchType).AbsPath(CRDPath, stored.Metadata.Name).Body(patch).Do(ctx).Error()
}

func requestCRD(ctx context.Context, request *rest.Request) (answer crd, err error) {
	result := request.SetHeader("Accept", "application/json").Do(ctx)
	if err := result.Error(); err != nil {
		return answer, err
	}
	text, _ := result.Raw()
	err = json.Unmarshal(text, &answer)
	return answer, err
}
