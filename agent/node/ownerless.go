package node

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// keptNameTimeout is how long a pod without an owner waits to learn whether its name keeps addresses. It may be a
// stateless pod, and these start while the API server is down.
const keptNameTimeout = time.Second

// identityByKeptName returns the identity of a pod. A pod that has got a kept address keeps its further ones too, whatever
// has become of its owner. A pod that a StatefulSet could adopt, and whose object does not say that it was one's, keeps
// addresses if its name does already. No other pod costs a request.
func (a *Agent) identityByKeptName(ctx context.Context, pod *selection.Pod) identity.Identity {
	id, rules := pod.Identity, a.config.Identities()
	id.Sticky = id.Sticky || a.hasKeptAddress(pod)
	if id.Sticky || !rules.StatefulSets || !identity.IsAdoptable(pod.Object) || rules.DeclinesKeptAddresses(pod.Object) {
		return id
	}
	ctx, cancel := context.WithTimeout(ctx, keptNameTimeout)
	defer cancel()
	if e, err := a.endpointView.Endpoint(ctx, pod.Object.Namespace, id.Name); err == nil && len(e.Addresses) > 0 && !identity.IsMachineEndpoint(&e) {
		id.Sticky, id.EndsWith = e.Sticky, e.EndsWith
	}
	return id
}

// hasKeptAddress reports whether an ADD of the pod has got an address that is pinned to the pod's name.
func (a *Agent) hasKeptAddress(pod *selection.Pod) bool {
	name := lease.Identity{Namespace: pod.Object.Namespace, Pod: pod.Identity.Name}
	return slices.ContainsFunc(a.lessee.OfPod(pod.UID), func(e lease.Entry) bool {
		return e.Sticky && e.State == lease.Assigned && !e.Prepared() && e.Identity().Same(name)
	})
}
