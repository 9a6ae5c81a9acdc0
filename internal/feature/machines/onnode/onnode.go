// Package onnode is what the agent does for KubeVirt's virtual machines. It reads their IPAMClaims and writes the status
// (ipamclaims.go), guards a live migration and mends a failed one (migration.go), and tells the plugins which
// interfaces belong to a guest.
package onnode

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/feature/machines/kubevirt"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Feature serves the pods of virtual machines, and other pods with IPAMClaims.
type Feature struct {
	agentapi.NoFeature
	*agentapi.Parts

	// wake requests a call of [Feature.WriteDueStatuses].
	wake chan struct{}
	// reads has an element for each read of IPAMClaims that is under way.
	reads chan struct{}
	// mu guards states, and is not held during a request. A record stays until its pod is deleted.
	mu     sync.Mutex
	states map[lessee.Owner]trackedIPAMClaim
}

// New returns the feature.
func New(parts *agentapi.Parts) *Feature {
	return &Feature{
		Parts: parts, wake: make(chan struct{}, 1), reads: make(chan struct{}, concurrentIPAMClaimReads), states: map[lessee.Owner]trackedIPAMClaim{},
	}
}

// Watch implements [agentapi.Feature].
func (f *Feature) Watch() error {
	return f.Pods.Informer.On(func(was, pod *corev1.Pod) {
		if was == nil && identity.RefersToIPAMClaim(pod) {
			clock.Wake(f.wake) // The pod's ADD may have come before this event.
		}
	}, f.forgetPod)
}

// Loops implements [agentapi.Feature].
func (f *Feature) Loops() []agentapi.Loop {
	return []agentapi.Loop{
		agentapi.Every(failedMigrationCheckPeriod, f.Log, "take addresses back after a failed migration", f.ReclaimAfterFailedMigration),
		func(ctx context.Context) error {
			for pause := time.Duration(0); clock.Sleep(ctx, pause, f.wake); {
				pause = f.WriteDueStatuses(ctx)
			}
			return nil
		},
	}
}

// Join reads the interface's IPAMClaim.
func (f *Feature) Join(ctx context.Context, x agentapi.Addition) (joined agentapi.Joined, err error) {
	if x.Pod.Machine != "" || len(x.Pod.IPAMClaims) > 0 {
		joined.Part = guest{feature: f}
		joined.IPAMClaim, err = f.ofInterface(ctx, x.Pod, x.CNI)
	}
	return joined, err
}

// guest is the feature's part in one ADD.
type guest struct {
	agentapi.NoPart
	feature *Feature
}

// Offer has no address of its own, but refuses a guest that would not get the one that it uses.
func (x guest) Offer(ctx context.Context, d agentapi.Decision) (none agentapi.Offer, err error) {
	if err := x.feature.refuseGuestWithUnknownAddress(ctx, d.CNI, d.Pod, &d.Selected); err != nil {
		return none, cmp.Or(d.PoolsErr, err)
	}
	return none, nil
}

// Conclude has the outcome written to the status of the IPAMClaim.
func (x guest) Conclude(o agentapi.Outcome) []agentapi.Event {
	var delay time.Duration
	if slices.ContainsFunc(o.Entries, func(e lessee.Entry) bool { return e.Origin == lessee.OriginPicked }) {
		delay = probeTime
	}
	x.feature.recordAddResultAfter(delay, o.Pod, o.CNI.Interface, o.Err)
	return nil
}

// Handle says whether the interface belongs to a guest. One that a migrating guest already uses gets no address probes:
// they would find the guest itself, or draw its traffic to this node.
func (f *Feature) Handle(ctx context.Context, q *cni.AddRequest, pod *selection.Pod, entries []lessee.Entry) (agentapi.Handling, error) {
	isPassed, err := f.isInterfacePassedToMachine(ctx, pod, q)
	return agentapi.Handling{ForGuest: isPassed, InUseElsewhere: f.mayGuestUseAddressesElsewhere(pod, entries)}, err
}

// fetchMachineNetworks returns the networks of the pod's VirtualMachineInstance. It returns none if the instance
// is gone.
func (f *Feature) fetchMachineNetworks(ctx context.Context, pod *selection.Pod) ([]kubevirt.Network, error) {
	machine, err := kubevirt.FetchMachine(ctx, f.Kube.REST(), identity.KindMachine, pod.Object.Namespace, pod.Machine)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	return machine.Networks, err
}

// isInterfacePassedToMachine reports whether a virtual machine takes over the interface of an ADD, with its
// address. With the bindings masquerade and passt, the pod keeps its first interface and sends for the guest.
// The pod does not show every binding, so the instance is read if the first interface is on a link of the node.
func (f *Feature) isInterfacePassedToMachine(ctx context.Context, pod *selection.Pod, q *cni.AddRequest) (bool, error) {
	byAnnotations := pod.PassesInterfaceToVM(q.Interface)
	if pod.Machine == "" || q.Interface != cluster.FirstInterface || q.Link == "" || identity.UsesMasquerade(pod.Object) {
		return byAnnotations, nil
	}
	networks, err := f.fetchMachineNetworks(ctx, pod)
	if len(networks) == 0 {
		return byAnnotations, err
	}
	return slices.ContainsFunc(networks, func(n kubevirt.Network) bool { return n.Primary && n.Bridged }), nil
}
