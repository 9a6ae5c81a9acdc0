package endpoints

import (
	"context"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
)

// The endpoint of a starting pod also lists the addresses of networks that the pod has lost. If the journal is lost meanwhile,
// the agent has to assume that the pod has them all. A tenant can write the pod's report, so only the sandboxes refute that.

// assumedAddresses returns the cached endpoint of a running pod, and those of its kept addresses that neither an ADD nor the
// pod's report shows. Only the pod's entries in the journal still have those that an ADD has replaced.
func (w *Writer) assumedAddresses(pod *corev1.Pod, journal []lease.Entry) (e lease.Endpoint, assumed []netip.Addr) {
	e, _ = w.View.get(types.NamespacedName{Namespace: pod.Namespace, Name: w.Identities.IdentityOf(pod).Name})
	runs := cluster.PodAtOf(pod).Started && cluster.WouldRecreateSandbox(pod)
	if w.FindInSandboxes == nil || !runs || !e.Sticky || e.PodUID != string(pod.UID) || w.Lessee.Ready() != nil {
		return e, nil
	}
	reported := lease.Endpoint{Addresses: cluster.ReportedAddresses(pod)}
	for _, a := range e.Addresses {
		isKnown := func(j *lease.Entry) bool { return j.Addr == a.Addr && j.State == lease.Assigned && !j.SandboxUnknown() }
		if !reported.Has(a.Addr) && len(w.Lessee.Where(isKnown)) == 0 {
			assumed = append(assumed, a.Addr)
		}
	}
	for _, j := range journal {
		replaces := func(other lease.Entry) bool { return other.Owner == j.Owner && other.Answered() }
		if j.Sticky && j.Phase() == lease.PhaseSandboxUnknown && !reported.Has(j.Addr) && !e.Has(j.Addr) && slices.ContainsFunc(journal, replaces) {
			assumed = append(assumed, j.Addr)
		}
	}
	return e, assumed
}

// dropAssumedAddresses gives up the assumed addresses that no sandbox has, by the same rule as after the pod's ADDs.
func (w *Writer) dropAssumedAddresses(ctx context.Context, namespace, name string) error {
	pod, entries := w.findPodAndJournalEntries(namespace, name)
	if pod == nil {
		return nil
	}
	journal := w.Lessee.OfPod(identity.RuntimePodUID(pod))
	e, assumed := w.assumedAddresses(pod, journal)
	if len(assumed) == 0 {
		return nil
	}
	sought := slices.Clone(assumed)
	for _, a := range e.Addresses {
		if dranet.IsDRAInterfaceName(a.Interface) && !slices.Contains(sought, a.Addr) {
			sought = append(sought, a.Addr)
		}
	}
	found, err := w.FindInSandboxes(ctx, sought)
	if err != nil {
		return err
	}
	progress := w.cniAddProgressOf(pod, entries)
	for _, a := range e.Addresses {
		if slices.Contains(found, a.Addr) {
			progress.missingAddresses[a.Interface] = 0
			progress.allNICsHaveAsked = progress.allNICsHaveAsked || dranet.IsDRAInterfaceName(a.Interface)
		}
	}
	listed := len(e.Addresses)
	e.Addresses = slices.DeleteFunc(slices.Clone(e.Addresses), func(a lease.EndpointAddress) bool {
		wasAnswered := slices.ContainsFunc(journal, func(j lease.Entry) bool { return j.Addr == a.Addr && !j.SandboxUnknown() })
		return slices.Contains(assumed, a.Addr) && !wasAnswered && progress.podNoLongerNeedsAddress(&a)
	})
	for _, j := range journal {
		if slices.Contains(assumed, j.Addr) && !e.Has(j.Addr) && !slices.Contains(found, j.Addr) {
			if err := w.Lessee.Unassign(j); err != nil {
				return err
			}
		}
	}
	if len(e.Addresses) == listed {
		return nil
	}
	return w.putEndpoint(ctx, e)
}
