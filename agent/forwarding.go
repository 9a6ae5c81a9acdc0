package agent

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// keepsForwarding reports whether a sandbox's forwarding may have been turned on for it, so that the plugin has to leave
// it on. pod may be nil. That is so in three cases:
//
//   - The pod sets the sysctl, which CRI-O applies before the networks.
//   - The plugin has run for another interface, and a plugin such as tuning may have followed it.
//   - KubeVirt may plug the interface into a running machine that it masquerades.
func (a *Agent) keepsForwarding(q *cni.AddRequest, pod *selection.Pod) bool {
	if pod != nil && bounded.ForwardingOf(pod.Object) != nil {
		return true
	}
	if q.Interface == cluster.FirstInterface {
		return false
	}
	return pod != nil && pod.Machine != "" || slices.ContainsFunc(a.lessee.OfPod(q.Pod.UID), func(e lessee.Entry) bool {
		return e.Answered() && e.Container == q.ContainerID && e.Owner.Interface != q.Interface && !dra.IsInterface(e.Owner.Interface)
	})
}
