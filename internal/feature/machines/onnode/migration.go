package onnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// failedMigrationCheckPeriod is how often the source node of a live migration checks whether the virtual machine's
// target pod still exists.
const failedMigrationCheckPeriod = 5 * time.Second

// ReclaimAfterFailedMigration takes back the leases of a virtual machine whose live migration failed. The
// target node has taken the leases over, but the machine still runs here. The SpiderEndpoint and the routes
// then point to this node again. No API request is made unless a virtual machine is migrating away from this
// node.
func (f *Feature) ReclaimAfterFailedMigration(ctx context.Context) (err error) {
	hasMigrated := func(e *lessee.Entry) bool {
		return e.Moved && e.InUse() && e.Identity().Holder().Kind == lease.HolderMachine
	}
	stays := map[*corev1.Pod]bool{}
	for _, e := range f.Lessee.Where(hasMigrated) {
		pod, ok := f.Pods.CachedWithUID(cni.Pod{Namespace: e.Namespace, Name: e.PodName(), UID: e.Owner.PodUID})
		if !ok || !cluster.WouldRecreateSandbox(pod) {
			continue
		}
		var failed error
		if _, known := stays[pod]; !known {
			var others []corev1.Pod
			others, failed = cluster.OtherPodsOfVirtualMachine(ctx, f.Cluster, pod, e.Pod)
			stays[pod] = failed == nil && len(others) == 0
		}
		if stays[pod] {
			failed = f.Lessee.TakeBack(ctx, &e)
			f.RewriteEndpoint(e.Namespace, e.Pod)
			f.recordAddResult(selection.DecodePod(pod, f.Config.Identities()), e.Owner.Interface, nil)
		}
		err = errors.Join(err, failed)
	}
	return err
}

// mayGuestUseAddressesElsewhere reports whether a migrating guest may already use one of the entries' addresses
// in its old pod. That applies only to the target pod of a live migration, and not to an interface that the
// migration plugs in or moves to another network.
func (f *Feature) mayGuestUseAddressesElsewhere(pod *selection.Pod, entries []lessee.Entry) bool {
	if !pod.IsMigrationTarget || pod.IsMigrationReceiver {
		return pod.IsMigrationTarget
	}
	// The machine has had an annotated address since its start.
	return slices.ContainsFunc(entries, func(e lessee.Entry) bool { return !f.Lessee.IsOnlyBearer(&e) || pod.AnnotatesAddress(e.Addr) })
}

// refuseGuestWithUnknownAddress returns an error if a guest migrates in from another virtual machine, and no static
// address names the address that the guest uses. The pod would get a different address, and the guest's address
// would go to another pod when the old machine is deleted.
func (f *Feature) refuseGuestWithUnknownAddress(ctx context.Context, q *cni.AddRequest, pod *selection.Pod, selected *selection.SelectedPools) error {
	families := min(len(selected.IPv4), 1) + min(len(selected.IPv6), 1)
	allStatic := families > 0 && len(selected.Chosen) == families
	if !pod.IsMigrationTarget || !pod.Identity.Traits().SharesAddresses || allStatic {
		return nil
	}
	if fromElsewhere, err := f.isGuestOfOtherMachine(ctx, pod, q.Interface); err != nil || !fromElsewhere {
		return err
	}
	if passed, err := f.isInterfacePassedToMachine(ctx, pod, q); err != nil || !passed {
		return err
	}
	return agentapi.InvalidConfigError(fmt.Errorf(
		"virtual machine %s receives a guest from another machine, and the guest keeps its address on %s: name the guest's address of each IP version in annotation %s of the machine's template, or in its IPAMClaim",
		pod.Machine, q.Interface, selection.AddressesAnnotation))
}

// isGuestOfOtherMachine reports whether the target pod of a live migration receives the guest of another virtual
// machine. Either KubeVirt marks the pod, or its machine has neither an address on the interface nor another pod.
func (f *Feature) isGuestOfOtherMachine(ctx context.Context, pod *selection.Pod, ifname string) (bool, error) {
	if pod.IsMigrationReceiver {
		return true, nil
	}
	e, err := f.Cluster.Endpoint(ctx, pod.Object.Namespace, pod.Machine)
	if err = cluster.IgnoreNotFound(err); err != nil || len(e.Of(ifname)) > 0 {
		return false, err
	}
	others, err := cluster.OtherPodsOfVirtualMachine(ctx, f.Cluster, pod.Object, pod.Machine)
	return len(others) == 0, err
}
