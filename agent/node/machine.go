package node

import (
	"context"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines/kubevirt"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// fetchMachineNetworks returns the networks of the pod's VirtualMachineInstance. It returns none if the instance
// is gone, or if the agent lacks the RBAC permission, as with manifests of earlier releases.
func fetchMachineNetworks(ctx context.Context, clients *kube.Clients, pod *selection.Pod) ([]kubevirt.Network, error) {
	machine, err := kubevirt.FetchMachine(ctx, clients.REST(), identity.KindMachine, pod.Object.Namespace, pod.Machine)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil, nil
	}
	return machine.Networks, err
}

// isInterfacePassedToMachine reports whether a virtual machine takes over the interface of an ADD, with its
// address. With the bindings masquerade and passt, the pod keeps its first interface and sends for the guest.
// The pod does not show every binding, so the instance is read if the first interface is on a link of the node.
func (a *Agent) isInterfacePassedToMachine(ctx context.Context, pod *selection.Pod, q *cni.AddRequest) (bool, error) {
	byAnnotations := pod.PassesInterfaceToVM(q.Interface)
	if pod.Machine == "" || q.Interface != cluster.FirstInterface || q.Link == "" || identity.UsesMasquerade(pod.Object) {
		return byAnnotations, nil
	}
	networks, err := fetchMachineNetworks(ctx, a.Kube, pod)
	if len(networks) == 0 {
		return byAnnotations, err
	}
	return slices.ContainsFunc(networks, func(n kubevirt.Network) bool { return n.Primary && n.Bridged }), nil
}
