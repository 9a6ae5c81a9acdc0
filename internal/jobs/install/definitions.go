package install

import (
	"context"
	"fmt"
	"io/fs"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/ownership"
)

// ApplyCRDs creates or updates the CustomResourceDefinitions (CRDs) of this Holdfast release. An installed
// CRD of a later release stays unchanged, because its objects may have more fields. newerCRDs names such
// CRDs. Failed requests are retried until ctx ends.
func ApplyCRDs(ctx context.Context, api *rest.Config) (newerCRDs []string, err error) {
	client, err := cluster.New(cluster.NewRESTConfig(api, "holdfast-install-crds"), nil)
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
		name, applied := crdNameFromFile(file), false
		err = retryUntilSuccess(ctx, func() (failed error) {
			applied, failed = applyCRDUnlessNewer(ctx, client.Kube().REST(), name, text)
			return failed
		})
		if err != nil {
			return nil, fmt.Errorf("apply CustomResourceDefinition %s: %w", name, err)
		}
		if !applied {
			newerCRDs = append(newerCRDs, name)
		}
	}
	return newerCRDs, nil
}

// crdNameFromFile derives the name of a CRD from its file name, such as yaml/holdfast.dev_ipblocks.yaml.
func crdNameFromFile(file string) string {
	group, plural, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(file, "yaml/"), ".yaml"), "_")
	return plural + "." + group
}

// applyCRDUnlessNewer applies a CustomResourceDefinition, unless the installed CRD has all its fields and more,
// as the CRD of a later release does.
func applyCRDUnlessNewer(ctx context.Context, api rest.Interface, name string, text []byte) (applied bool, err error) {
	stored, err := api.Get().AbsPath(ownership.CRDPath, name).SetHeader("Accept", "application/json").DoRaw(ctx)
	switch {
	case err == nil:
		if later, err := isStrictSchemaSuperset(stored, text); err != nil || later {
			return false, err
		}
	case !apierrors.IsNotFound(err):
		return false, err
	}
	err = ownership.ApplyCRD(ctx, api, name, text)
	return err == nil, err
}
