package reader

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
)

// listSubnets returns the SpiderSubnets by name. A cluster without the kind has none.
func (r *Reader) listSubnets(ctx context.Context) (map[string]*v2beta1.SpiderSubnet, error) {
	subnets, err := r.subnets(ctx)
	return byName(subnets), ignoreMissingKind(r.explainAPIError("SpiderSubnets", err))
}

// loadAddressUse reads the objects that say which addresses a pool can get or lose.
func (l *addressRecordsLoader) loadAddressUse(ctx context.Context, v *subnetview.Cluster) error {
	r := &v.Records
	return runParallel(
		func() error {
			blocks, err := l.blocks(ctx, "")
			for _, b := range blocks {
				r.Blocks = append(r.Blocks, ipblock.DecodeForCache(b))
			}
			return l.turnForbiddenIntoWarning("IPBlocks", err)
		},
		func() error {
			endpoints, err := l.endpoints(ctx, "", "")
			for _, e := range endpoints {
				r.Endpoints = append(r.Endpoints, holder.NewEndpoint(e))
			}
			return l.turnForbiddenIntoWarning("SpiderEndpoints", err)
		},
		func() (err error) {
			r.Reserved, err = l.reservations(ctx)
			return l.turnForbiddenIntoWarning("SpiderReservedIPs", err)
		},
		func() (err error) {
			r.Nodes, err = l.nodes(ctx, "")
			return l.turnForbiddenIntoWarning("nodes", err)
		},
	)
}

// loadApplications reads the workloads, and the other objects from which the controller plans their pools. It
// makes no request if the view has no subnet, or if automatic pools are off. An operator who may not list a kind
// in all namespaces gets the workloads of the given namespaces.
func (l *addressRecordsLoader) loadApplications(ctx context.Context, v *subnetview.Cluster, namespaces ...string) error {
	if len(v.Subnets) == 0 || !v.Settings.MakesPools() {
		return nil
	}
	client, err := dynamic.NewForConfig(l.config)
	if err != nil {
		return err
	}
	calls := []func() error{
		func() error { return l.loadNamespaceLabels(ctx, v) },
		func() error { return l.loadAddressesOfPods(ctx, &v.Records) },
		func() error {
			pods, err := l.pods(ctx, "", "status.phase=Running", controllerSelector)
			v.NoController = err == nil && len(pods) == 0
			return nil // The answer only makes a message more precise.
		},
	}
	for _, kind := range v.Settings.Kinds() {
		calls = append(calls, func() error {
			err := l.loadWorkloads(ctx, client, v, kind, metav1.NamespaceAll)
			if apierrors.IsForbidden(err) {
				for _, namespace := range namespaces {
					if err := l.loadWorkloads(ctx, client, v, kind, namespace); err != nil && !apierrors.IsForbidden(err) {
						return l.explainAPIError(kind.Resource, err)
					}
				}
			}
			return l.turnForbiddenIntoWarning("the workloads of all namespaces, which decide the sizes of automatic pools", err)
		})
	}
	return runParallel(calls...)
}

// loadAddressesOfPods reads which addresses pods request after a restore, or may have from another IPAM.
func (l *addressRecordsLoader) loadAddressesOfPods(ctx context.Context, r *subnetplan.Records) error {
	pods, err := l.pods(ctx, "", "", "")
	for _, pod := range pods {
		if p, _ := holder.PodOf(pod); p.AwaitsSubnet {
			r.Restored = append(r.Restored, subnetplan.NewRestoredPod(pod))
		} else {
			r.Foreign = append(r.Foreign, holder.EvidenceFromPod(&p)...)
		}
	}
	return l.turnForbiddenIntoWarning("the pods of all namespaces, whose addresses no automatic pool gets", err)
}

// loadWorkloads adds the workloads of one kind to the view. An operator's kind that is not installed has none.
func (l *addressRecordsLoader) loadWorkloads(ctx context.Context, client dynamic.Interface, v *subnetview.Cluster, kind application.Kind, namespace string) error {
	var workloads []*subnetdemand.Workload
	err := kube.ForEachListed(ctx, client.Resource(kind.GroupVersionResource()).Namespace(namespace).List, metav1.ListOptions{},
		func(u *unstructured.Unstructured) { workloads = append(workloads, subnetdemand.Decode(kind, u)) })
	if err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	v.Listed[subnetview.Listing{Kind: kind.GroupKind(), Namespace: namespace}] = true
	for _, w := range workloads {
		v.Workloads[w.ID()] = w
	}
	return nil
}

// loadNamespaceLabels reads the labels of all namespaces, if a subnet selects namespaces by them.
func (l *addressRecordsLoader) loadNamespaceLabels(ctx context.Context, v *subnetview.Cluster) error {
	for _, subnet := range v.Subnets {
		if subnet.Spec.NamespaceAffinity != nil {
			namespaces, err := l.namespaces(ctx)
			for _, n := range namespaces {
				v.NamespaceLabels[n.Name] = n.Labels
			}
			return l.turnForbiddenIntoWarning("all namespaces, which subnets select by their labels", err)
		}
	}
	return nil
}

// loadAddressUseAndApplications completes a view that has its subnets and pools. It makes no request if the view
// has no subnet.
func (l *addressRecordsLoader) loadAddressUseAndApplications(ctx context.Context, v *subnetview.Cluster, namespaces ...string) error {
	if len(v.Subnets) == 0 {
		return nil
	}
	return runParallel(
		func() error { return l.loadAddressUse(ctx, v) },
		func() error { return l.loadApplications(ctx, v, namespaces...) },
	)
}
