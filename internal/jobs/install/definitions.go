package install

import (
	"context"
	"fmt"
	"io/fs"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apitypes "k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// Definitions creates or updates the CustomResourceDefinitions (CRDs) of this release. It leaves the CRDs of
// a later release unchanged, because their objects may have more fields, and returns their names. It retries
// failed requests until ctx ends.
func Definitions(ctx context.Context, api *rest.Config) (later []string, err error) {
	client, err := cluster.New(cluster.Config(api, "holdfast-install-crds"), nil)
	if err != nil {
		return nil, err
	}
	files, err := fs.Glob(crds.YAML(), "yaml/*.yaml")
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		text, err := fs.ReadFile(crds.YAML(), file)
		if err != nil {
			return nil, err
		}
		name, applied := definitionName(file), false
		err = retryUntilSuccess(ctx, func() (failed error) {
			applied, failed = applyDefinition(ctx, client.Kube().REST(), name, text)
			return failed
		})
		if err != nil {
			return nil, fmt.Errorf("apply CustomResourceDefinition %s: %w", name, err)
		}
		if !applied {
			later = append(later, name)
		}
	}
	return later, nil
}

// definitionName derives the name of a CRD from its file name, such as yaml/holdfast.dev_ipblocks.yaml.
func definitionName(file string) string {
	group, plural, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(file, "yaml/"), ".yaml"), "_")
	return plural + "." + group
}

// applyDefinition applies a CustomResourceDefinition, unless the stored version is a strict superset of it.
// The field manager is "kubectl", so that a later apply by Holdfast or by kubectl removes the fields that a
// release has dropped.
func applyDefinition(ctx context.Context, api rest.Interface, name string, text []byte) (applied bool, err error) {
	const definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
	stored, err := api.Get().AbsPath(definitions, name).SetHeader("Accept", "application/json").DoRaw(ctx)
	switch {
	case err == nil:
		if later, err := isStrictSuperset(stored, text); err != nil || later {
			return false, err
		}
	case !apierrors.IsNotFound(err):
		return false, err
	}
	err = api.Patch(apitypes.ApplyPatchType).AbsPath(definitions, name).
		Param("fieldManager", "kubectl").Param("force", "true").
		Body(text).Do(ctx).Error()
	return err == nil, err
}
