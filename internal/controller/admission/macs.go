package admission

import (
	"context"
	"fmt"
	"net"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// macSearch looks for another holder of the MAC addresses that a workload names.
type macSearch struct {
	reader   *FactsReader
	workload *forecast.Workload
	macs     []forecast.FixedMAC
	found    []forecast.Finding
}

// judgeMACsOfOthers finds the first other pod with one of a workload's MAC addresses. It also looks at the StatefulSets and
// Deployments of the namespace, because those of the same file have no pods yet. A read that fails finds nothing, and a
// workload that names no MAC address costs no read.
func (h *Handler) judgeMACsOfOthers(ctx context.Context, w *forecast.Workload, facts *forecast.Facts) []forecast.Finding {
	s := &macSearch{reader: h.config.Facts, workload: w, macs: facts.FixedMACs(w.Pods[0])}
	if len(s.macs) == 0 || w.Replicas == 0 || h.config.Kube == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, forecastTimeout/2) // The other warnings must not get lost in a large cluster.
	defer cancel()
	visitWorkload := func(kind string, object metav1.Object) bool {
		source, _ := forecast.SourceOf(object)
		other := source.Workload(appsv1.SchemeGroupVersion.String(), kind, w.Namespace, object)
		return other.Replicas == 0 || object.GetDeletionTimestamp() != nil || s.visit(ctx, kind, other.Name, other.Pods[0])
	}
	_, _ = bounded.List(ctx, h.config.Kube.StatefulSets(w.Namespace).List, metav1.ListOptions{}, func(set *appsv1.StatefulSet) bool { return visitWorkload("StatefulSet", set) })
	_, _ = bounded.List(ctx, h.config.Kube.Deployments(w.Namespace).List, metav1.ListOptions{}, func(d *appsv1.Deployment) bool { return visitWorkload("Deployment", d) })
	if len(s.found) == 0 {
		pods := h.config.Metadata.Resource(corev1.SchemeGroupVersion.WithResource("pods"))
		running := metav1.ListOptions{FieldSelector: "status.phase!=Succeeded,status.phase!=Failed", ResourceVersion: "0"}
		_, _ = bounded.List(ctx, pods.List, running, func(stored *metav1.PartialObjectMetadata) bool {
			pod := &corev1.Pod{ObjectMeta: stored.ObjectMeta}
			kind, name := identity.TopOwner(pod)
			return pod.DeletionTimestamp != nil || s.visit(ctx, kind, name, pod)
		})
	}
	return s.found
}

// visit compares a pod of the named workload, and reports whether the search goes on. A tenant does not learn the names of
// another namespace.
func (s *macSearch) visit(ctx context.Context, kind, name string, stored *corev1.Pod) bool {
	w, holder := s.workload, fmt.Sprintf("%s %s", kind, name)
	if stored.Namespace != w.Namespace {
		holder = "a pod of another namespace"
	} else if kind == w.Kind && name == w.Name || w.Kind == "Pod" && stored.Name == w.Name && stored.UID != "" {
		return true
	}
	if len(s.found) > 0 || !selection.NamesNetworks(stored) {
		return len(s.found) == 0
	}
	pod, status := selection.DecodePod(stored, s.reader.facts.Keeping), cluster.NetworkStatus(stored)
	for ifname, networkName := range selection.NamedNetworks(stored, s.reader.facts.Settings.ClusterNetwork) {
		mac := pod.NamedMAC(ifname)
		if i := slices.IndexFunc(status, func(has cluster.InterfaceStatus) bool { return has.Interface == ifname }); i >= 0 && mac == nil {
			mac, _ = net.ParseMAC(status[i].MAC)
		}
		for _, own := range s.macs {
			if !slices.Equal(own.MAC, mac) {
				continue
			}
			network, _ := s.reader.findNetwork(ctx, networkName)
			if network.Name = networkName; network.SharesLinkWith(&own.Network) {
				s.found = append(s.found, own.SharedWith(holder))
				return false
			}
		}
	}
	return ctx.Err() == nil
}
