package node

import (
	"context"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// keptNameTimeout is how long a pod without an owner waits to learn whether its name keeps addresses. It may be a
// stateless pod, and these start while the API server is down.
const keptNameTimeout = time.Second

// identityByKeptName returns the identity of a pod. A pod that has got a kept address keeps its further ones too, whatever
// has become of its owner. A pod that a StatefulSet could adopt, and whose object does not say that it was one's, keeps
// addresses if its name does already. No other pod costs a request.
func (a *Agent) identityByKeptName(ctx context.Context, pod *selection.Pod) identity.Identity {
	id, rules := a.identityByKeptAddress(pod), a.config.Identities()
	if id.Sticky || !rules.KeepsAddressesIfNameDoes(pod.Object) {
		return id
	}
	ctx, cancel := context.WithTimeout(ctx, keptNameTimeout)
	defer cancel()
	if e, err := a.endpointView.Endpoint(ctx, pod.Object.Namespace, id.Name); err == nil && len(e.Addresses) > 0 && !identity.IsMachineEndpoint(&e) {
		id.Sticky, id.EndsWith = e.Sticky, e.EndsWith
	}
	return id
}

// identityByKeptAddress returns the identity to which an ADD of the pod has had an address pinned, or else the one
// that the pod's object shows.
func (a *Agent) identityByKeptAddress(pod *selection.Pod) identity.Identity {
	id := pod.Identity
	for _, e := range a.lessee.OfPod(pod.UID) {
		if !e.Sticky || !e.InUse() || e.Namespace != pod.Object.Namespace {
			continue
		}
		if e.Kind != id.Kind {
			id.EndsWith = e.EndsWith
		}
		id.Name, id.Kind, id.Pod, id.Sticky = e.Pod, e.Kind, e.Bearer, true
		break
	}
	return id
}
