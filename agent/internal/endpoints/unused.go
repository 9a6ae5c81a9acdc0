package endpoints

import (
	"cmp"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// dropDeclined removes the addresses of earlier pods from the SpiderEndpoint of a pod that keeps none.
func (f *facts) dropDeclined(d *draft) error {
	waits := len(f.entries) == 0 && cluster.AwaitsAddress(f.pod)
	hasKept := slices.ContainsFunc(f.journal, func(e lessee.Entry) bool { return e.Sticky && e.Owner.PodUID == identity.RuntimePodUID(f.pod) })
	if isWorthARead := waits || f.identities.MayInheritAddresses(f.pod); hasKept || !isWorthARead || !f.identities.DeclinesKeptAddresses(f.pod) {
		return nil
	}
	err := f.requireRead()
	if waits && !f.namesPod(&d.Endpoint) {
		// The last address of the pod's pool may be kept for its own name, in an endpoint that this node has not cached.
		_, err = f.read.get()
	}
	if err != nil || !d.Sticky {
		return err
	}
	was := *d
	known := keep.Facts{Pod: keep.PodOf(f.pod, f.identities), Endpoint: &was.Endpoint}
	known.Pod.HasNoKeptAddress = known.Pod.HasNoKeptAddress || len(f.entries) > 0
	if !d.drop(func(a lease.EndpointAddress) bool {
		return keep.Decide(lease.Pin{Addr: a.Addr, Identity: identity.OfEndpoint(&was.Endpoint, a.Interface)}, "", known) == keep.Released
	}) {
		return nil
	}
	if current, err := f.isPodCurrent(); !current {
		*d = was
		return err
	}
	d.PodUID = string(f.pod.UID)
	return nil
}

// dropUnused removes what earlier pods with the same name have left in the SpiderEndpoint of a pod that runs without any
// address from this node. If the SpiderEndpoint was written for this very pod, its addresses count as used: they came
// from an earlier Node object or another IPAM. The exception is an address that this node retains, because it was
// prepared for a CNI ADD that never came.
func (f *facts) dropUnused(d *draft) error {
	if f.pod.Status.PodIP == "" || !f.identities.MayInheritAddresses(f.pod) {
		return nil
	}
	if err := f.requireRead(); err != nil || !d.Sticky || identity.OfEndpoint(&d.Endpoint, "").Kind != f.id.Kind {
		return err
	}
	progress, retained, isOfEarlierPod := f.addProgress(nil), f.retainedFor(f.name), !f.namesPod(&d.Endpoint)
	isBetweenSandboxes := func(r lessee.Entry) bool { return f.isOfPod(&r) }
	isUnused := func(a lease.EndpointAddress) bool {
		mayBeUnused := isOfEarlierPod
		if i := slices.IndexFunc(retained, func(r lessee.Entry) bool { return r.Addr == a.Addr }); i >= 0 {
			mayBeUnused = !isBetweenSandboxes(retained[i])
		}
		return mayBeUnused && progress.podNoLongerNeedsAddress(&a)
	}
	// The collector releases what an earlier pod has given up only once the endpoint names the present pod.
	isGivenUp := func(r lessee.Entry) bool {
		return !r.Traits().SharesAddresses && !d.Has(r.Addr) && isUnused(toEndpointAddress(&r))
	}
	isEmptied := len(d.Addresses) == 0 && !slices.ContainsFunc(retained, isBetweenSandboxes) && !f.reportsUnrecordedAddress(&d.Endpoint)
	if !slices.ContainsFunc(d.Addresses, isUnused) && !(isOfEarlierPod && (isEmptied || slices.ContainsFunc(retained, isGivenUp))) {
		return nil
	}
	if current, err := f.isPodCurrent(); !current {
		return err
	}
	if f.id.Traits().SharesAddresses {
		if err := f.checkNoNewerVirtualMachinePod(d); err != nil {
			return err
		}
	}
	d.drop(isUnused)
	d.PodUID, d.action = string(f.pod.UID), put
	d.EndsWith = cmp.Or(f.id.EndsWith, d.EndsWith) // An endpoint from an export has no owner yet, and the collector needs it.
	return nil
}

// removeIfPodIsElsewhere deletes the cached endpoint of a stateless pod that exists, but is not bound to this node. A
// restore of etcd can undo a binding. The admission policy lets no other agent change the endpoint, and Kubernetes
// collects it only with its pod.
func (f *facts) removeIfPodIsElsewhere(d *draft) error {
	if !f.wasCached || d.Sticky || d.Node != f.node.Name {
		return nil
	}
	at, err := f.podAt.get()
	if d.action = forget; at.UID != "" && at.UID == d.PodUID && at.Node != f.node.Name {
		d.action = remove
	}
	return err
}

// removeIfPodHasEnded deletes the SpiderEndpoint of a stateless pod that has finished or is being deleted. The pool's
// status is then up to date when the pod is gone. Kubernetes' garbage collector would need more requests for the same.
// If the pod is being deleted, it remains in charge of an endpoint that is not cached or has changed.
func (f *facts) removeIfPodHasEnded(d *draft) error {
	if f.pod.DeletionTimestamp == nil {
		if err := f.requireRead(); err != nil {
			return err
		}
	} else if !f.wasCached {
		return nil
	}
	// Missing entries do not show that the pod has released its addresses, because it may have them from another IPAM
	// or an earlier Node object.
	cooling := f.where(func(e *lessee.Entry) bool { return e.State == lessee.Cooling && f.isOfPod(e) && d.Has(e.Addr) })
	if !d.Sticky && f.namesPod(&d.Endpoint) && (cluster.HasTerminalPhase(f.pod) || len(cooling) == len(d.Addresses)) {
		d.action = remove
	}
	return nil
}
