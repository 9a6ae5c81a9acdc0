package reader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/application"
	"github.com/holdfast-ipam/holdfast/internal/audit"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

// newSubnetView returns a view that has only the settings in the files of the chart's ConfigMaps. Without any
// files, subnets are on, as in the chart. In the files of a release that lacks subnets, they are off.
func newSubnetView(files map[string]string) (*subnetview.Cluster, error) {
	v := &subnetview.Cluster{
		Pools: map[string]*v2beta1.SpiderIPPool{}, Workloads: map[application.ID]*application.Workload{}, Listed: map[subnetview.Listing]bool{},
		NamespaceLabels: map[string]map[string]string{}, Now: time.Now(),
	}
	if files["conf.yml"]+files["subnets.yml"] == "" {
		v.Settings = application.Settings{EnableSubnets: true, EnableAutomaticPools: true, SpareAddresses: 1}
	}
	agents := why.DefaultAgentSettings()
	_ = agents.MergeYAML(files["conf.yml"]) // The callers report an invalid conf.yml.
	v.NoIPv4, v.NoIPv6 = !agents.EnableIPv4, !agents.EnableIPv6
	if err := yaml.Unmarshal([]byte(files["subnets.yml"]), &v.Settings); err != nil {
		return v, fmt.Errorf("read subnets.yml: %w", err)
	}
	return v, nil
}

// listSubnets returns the SpiderSubnets by name. A cluster without the kind has none.
func (r *Reader) listSubnets(ctx context.Context) (map[string]*v2beta1.SpiderSubnet, error) {
	subnets, err := r.listSubnetsOfInstalledKind(ctx)
	return subnets, ignoreMissingKind(err)
}

// listSubnetsOfInstalledKind returns the SpiderSubnets by name, or [ErrNotInstalled] if the cluster lacks the kind.
func (r *Reader) listSubnetsOfInstalledKind(ctx context.Context) (map[string]*v2beta1.SpiderSubnet, error) {
	subnets := map[string]*v2beta1.SpiderSubnet{}
	err := kube.ForEachListed(ctx, r.kinds.Subnets().List, metav1.ListOptions{}, func(s *v2beta1.SpiderSubnet) { subnets[s.Name] = s })
	return subnets, r.explainAPIError("SpiderSubnets", err)
}

// loadAddressUse reads the objects that say which addresses a pool can get or lose.
func (l *addressRecordsLoader) loadAddressUse(ctx context.Context, v *subnetview.Cluster) error {
	all, r := metav1.ListOptions{}, &v.Records
	return runParallel(
		func() error {
			return l.turnForbiddenIntoWarning("IPBlocks", kube.ForEachListed(ctx, l.kinds.IPBlocks().List, all,
				func(b *v1alpha1.IPBlock) { r.Blocks = append(r.Blocks, ipblock.DecodeForCache(b)) }))
		},
		func() error {
			return l.turnForbiddenIntoWarning("SpiderEndpoints", kube.ForEachListed(ctx, l.kinds.Endpoints("").List, all,
				func(e *v2beta1.SpiderEndpoint) { r.Endpoints = append(r.Endpoints, holder.NewEndpoint(e)) }))
		},
		func() error {
			return l.turnForbiddenIntoWarning("SpiderReservedIPs", kube.ForEachListed(ctx, l.kinds.ReservedIPs().List, all,
				func(o *v2beta1.SpiderReservedIP) { r.Reserved = append(r.Reserved, o) }))
		},
		func() error {
			return l.turnForbiddenIntoWarning("nodes", kube.ForEachListed(ctx, l.kube.Nodes().List, all,
				func(n *corev1.Node) { r.Nodes = append(r.Nodes, n) }))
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
			pods, err := l.kube.Pods("").List(ctx, metav1.ListOptions{LabelSelector: controllerSelector, FieldSelector: "status.phase=Running"})
			v.NoController = err == nil && len(pods.Items) == 0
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
	err := kube.ForEachListed(ctx, l.kube.Pods("").List, metav1.ListOptions{}, func(pod *corev1.Pod) {
		if p, _ := holder.PodOf(pod); p.AwaitsSubnet {
			r.Restored = append(r.Restored, subnetplan.NewRestoredPod(pod))
		} else {
			r.Foreign = append(r.Foreign, holder.EvidenceFromPod(&p)...)
		}
	})
	return l.turnForbiddenIntoWarning("the pods of all namespaces, whose addresses no automatic pool gets", err)
}

// loadWorkloads adds the workloads of one kind to the view. An operator's kind that is not installed has none.
func (l *addressRecordsLoader) loadWorkloads(ctx context.Context, client dynamic.Interface, v *subnetview.Cluster, kind application.Kind, namespace string) error {
	var workloads []*application.Workload
	err := kube.ForEachListed(ctx, client.Resource(kind.GroupVersionResource()).Namespace(namespace).List, metav1.ListOptions{},
		func(u *unstructured.Unstructured) { workloads = append(workloads, kind.Decode(u)) })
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
			namespaces := l.metadata.Resource(corev1.SchemeGroupVersion.WithResource("namespaces"))
			return l.turnForbiddenIntoWarning("all namespaces, which subnets select by their labels", kube.ForEachListed(ctx, namespaces.List, metav1.ListOptions{},
				func(n *metav1.PartialObjectMetadata) { v.NamespaceLabels[n.Name] = n.Labels }))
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

// loadSubnets adds the subnets and their applications to an audit's snapshot, which has its pools and settings.
// A missing right is only a note, because roles that were written for an earlier release lack it.
func (s *snapshotBuilder) loadSubnets(ctx context.Context) {
	v := s.subnets
	if v == nil || !v.Settings.EnableSubnets {
		return
	}
	for _, pool := range s.snapshot.Pools {
		v.Pools[pool.Name] = pool.Object
	}
	l := newAddressRecordsLoader(s.Reader)
	var err error
	if v.Subnets, err = s.listSubnetsOfInstalledKind(ctx); err == nil {
		err = l.loadAddressUseAndApplications(ctx, v)
	}
	switch {
	case err == nil:
		s.snapshot.Subnets, s.snapshot.Notes = v, l.found.Warnings
	case errors.Is(err, ErrNotInstalled):
	case !isForbidden(err):
		s.recordReadFailure(0, err)
	case slices.ContainsFunc(s.snapshot.Pools, func(p audit.Pool) bool { return p.Object.Labels[application.LabelSubnet] != "" }):
		s.snapshot.Notes = []string{"subnets and automatic pools are not checked: " + err.Error()}
	}
}
