// Package naming says which addresses are kept for a workload because it names them ([lease.Naming]). This file has the
// pod's side, by which an agent and the webhook recognize a workload's own pods. source.go finds the addresses in a
// workload, and decide.go chooses among several workloads that name one address.
//
// A tenant writes the owners of its pods, so the boundary that holds against it is the namespace.
package naming

import (
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// These are the kinds that have a rule of their own.
const (
	// KindNetwork stands for all pods of a network whose configuration names their address.
	KindNetwork = "NetworkAttachmentDefinition"
	KindMachine = "VirtualMachine"

	kindStatefulSet = "StatefulSet"
	kindJob         = "Job"
	kindCronJob     = "CronJob"
)

// Workload returns the workload of an object. A long name is shortened, as in the label of an automatic pool.
func Workload(kind, namespace, name string) lease.Workload {
	return lease.Workload{Kind: kind, Namespace: namespace, Name: application.NewID("", kind, namespace, name).Name}
}

// WorkloadsOf returns the workloads whose addresses a pod may ask for, in one of its networks (namespace/name).
//
// A Job's pod may ask for those of all Jobs and CronJobs in its namespace, because it does not show the CronJob of a
// run that was started by hand. The pod of an operator may ask for those of all owners of its kind, because an operator
// may divide one list among several of them.
func WorkloadsOf(pod *selection.Pod, networks ...string) (all []lease.Workload) {
	namespace := pod.Object.Namespace
	for _, id := range application.CandidatesOfPod(pod.Object) {
		all = append(all, lease.Workload{Kind: id.Kind, Namespace: namespace, Name: id.Name})
		if isBatch(id.Kind) {
			all = append(all, lease.Workload{Kind: kindJob, Namespace: namespace}, lease.Workload{Kind: kindCronJob, Namespace: namespace})
		}
	}
	if set, _, ok := identity.SplitStatefulSetPodName(pod.Object.Name); ok && identity.IsAdoptable(pod.Object) {
		all = append(all, Workload(kindStatefulSet, namespace, set))
	}
	if pod.Machine != "" {
		all = append(all, Workload(KindMachine, namespace, pod.Machine))
	}
	if owner := pod.Identity.EndsWith; owner.Kind != "" {
		all = append(all, lease.Workload{Kind: owner.Kind, Namespace: namespace})
	}
	for _, network := range networks {
		if namespace, name, ok := strings.Cut(network, "/"); ok && name != "" {
			all = append(all, Workload(KindNetwork, namespace, name))
		}
	}
	return all
}

func isBatch(kind string) bool { return kind == kindJob || kind == kindCronJob }

// OwnerOf returns the workload whose pod an endpoint is for.
func OwnerOf(e *lease.Endpoint) lease.Workload {
	if identity.IsMachineEndpoint(e) {
		return Workload(KindMachine, e.Namespace, e.Pod)
	}
	return Workload(e.OwnerKind, e.Namespace, e.OwnerName)
}
