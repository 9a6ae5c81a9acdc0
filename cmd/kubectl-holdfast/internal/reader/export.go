package reader

import (
	"context"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/export"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// ExportNeeds says which objects an export needs besides pools, reservations, SpiderEndpoints and IPBlocks.
type ExportNeeds struct {
	// Pods are needed for the addresses in use. Manifests stands for subnets, networks, namespaces and IPAMClaims.
	Pods, Manifests bool
}

// ReadForExport reads the objects of an export, of one namespace or of all.
// A missing permission is an error, because the export would be incomplete.
func (r *Reader) ReadForExport(ctx context.Context, namespace string, needs ExportNeeds) (*export.Objects, error) {
	o := &export.Objects{Namespace: namespace}
	listInto := func(into *[]*unstructured.Unstructured, of schema.GroupVersionResource, namespace string) error {
		return r.explainAPIError(of.Resource, kube.ForEachListed(ctx, r.untyped.Resource(of).Namespace(namespace).List, metav1.ListOptions{},
			func(u *unstructured.Unstructured) { *into = append(*into, u) }))
	}
	spiderpool := v2beta1.GroupVersion()
	calls := []func() error{
		func() error { return listInto(&o.Pools, spiderpool.WithResource("spiderippools"), "") },
		func() error { return listInto(&o.Reservations, spiderpool.WithResource("spiderreservedips"), "") },
		func() error {
			endpoints, err := r.endpoints(ctx, namespace, "")
			o.View.AddEndpoints(endpoints)
			return r.explainAPIError("spiderendpoints", err)
		},
		func() error {
			blocks, err := r.blocks(ctx, "")
			o.View.AddBlocks(blocks)
			return r.explainAPIError("ipblocks", err)
		},
	}
	if needs.Pods {
		calls = append(calls, func() error {
			pods, err := r.pods(ctx, namespace, "", "")
			o.View.AddPods(pods)
			return r.explainAPIError("pods", err)
		})
	}
	if !needs.Manifests {
		return o, runParallel(calls...)
	}
	return o, runParallel(append(calls,
		func() error {
			return ignoreMissingKind(listInto(&o.Subnets, spiderpool.WithResource("spidersubnets"), ""))
		},
		func() error { return listInto(&o.Configs, spiderpool.WithResource("spidermultusconfigs"), "") },
		func() error {
			return ignoreMissingKind(listInto(&o.Attachments, nadv1.SchemeGroupVersion.WithResource("network-attachment-definitions"), ""))
		},
		func() error { return listInto(&o.Namespaces, corev1.SchemeGroupVersion.WithResource("namespaces"), "") },
		func() (err error) {
			o.IPAMClaims, err = r.api.IPAMClaims(ctx, namespace, metav1.ListOptions{})
			return ignoreMissingKind(r.explainAPIError("ipamclaims", err))
		})...)
}
