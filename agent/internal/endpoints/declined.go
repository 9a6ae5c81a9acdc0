package endpoints

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// mayWaitForDeclinedAddress reports whether a pod that keeps no addresses has not started. The last address of its pool may
// be kept for its own name.
func (w *Writer) mayWaitForDeclinedAddress(pod *corev1.Pod) bool {
	return cluster.AwaitsAddress(pod) && w.Identities.DeclinesKeptAddresses(pod)
}

// giveUpDeclinedAddresses removes the addresses of earlier pods from the SpiderEndpoint of a pod that keeps none. That tells
// the collector, which watches no pods. pod may be nil, and entries are its journal entries.
func (w *Writer) giveUpDeclinedAddresses(ctx context.Context, pod *corev1.Pod, entries []lease.Entry) error {
	if pod == nil || !cluster.WouldRecreateSandbox(pod) || !w.Identities.DeclinesKeptAddresses(pod) {
		return nil
	}
	waits := len(entries) == 0 && cluster.AwaitsAddress(pod)
	hasKept := slices.ContainsFunc(w.Lessee.OfPod(identity.RuntimePodUID(pod)), func(e lease.Entry) bool { return e.Sticky })
	if isWorthARead := waits || w.Identities.MayInheritAddresses(pod); hasKept || !isWorthARead {
		return nil
	}
	e, err := w.View.Endpoint(ctx, pod.Namespace, pod.Name)
	if err != nil || !e.Sticky {
		return cluster.IgnoreNotFound(err)
	}
	f := keep.Facts{Pod: keep.PodOf(pod, w.Identities), Endpoint: &e}
	f.Pod.HasNoKeptAddress = f.Pod.HasNoKeptAddress || len(entries) > 0
	kept := slices.DeleteFunc(slices.Clone(e.Addresses), func(a lease.EndpointAddress) bool {
		return keep.Decide(lease.Pin{Addr: a.Addr, Identity: identity.OfEndpoint(&e, a.Interface)}, "", f) == keep.Released
	})
	if len(kept) == len(e.Addresses) {
		return nil
	}
	if at, err := w.Cluster.PodAt(ctx, pod.Namespace, pod.Name); err != nil || at.UID != string(pod.UID) {
		return cluster.IgnoreNotFound(err)
	}
	e.PodUID, e.Addresses = string(pod.UID), kept
	return w.putEndpoint(ctx, e)
}
