package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/survey"
	"github.com/holdfast-ipam/holdfast/lease"
)

// A pod may have had addresses in another cluster, or before a backup. Two records name these earlier addresses: an
// endpoint that awaits its first pod, and the network status that Velero restores with a pod. Neither is evidence.
// The pod asks for the addresses as it would for static ones, and starts with others if they are taken.

const (
	// restoredEndpointTimeout is how long after its creation a restored pod without a network status waits for its
	// endpoint, which Velero restores later. restoredEndpointPollInterval is the polling interval.
	restoredEndpointTimeout      = 15 * time.Second
	restoredEndpointPollInterval = 500 * time.Millisecond
)

// isStartingFromBackup reports whether Velero has restored a pod that has not started since.
func isStartingFromBackup(pod *corev1.Pod) bool {
	return identity.IsRestored(pod) && !cluster.HadSandbox(pod)
}

// acquireFunc gets the addresses for a request.
type acquireFunc func(lease.Request) ([]lease.Entry, error)

// acquireEarlierAddresses calls acquire so that the interface gets its earlier addresses, if it has any and they are
// free. A pod without earlier addresses costs no additional request.
func (a *Agent) acquireEarlierAddresses(ctx context.Context, r lease.Request, pod *corev1.Pod, acquire acquireFunc) ([]lease.Entry, error) {
	var earlier []lease.EndpointAddress
	if isStartingFromBackup(pod) {
		var err error
		if earlier, err = a.findAddressesBeforeBackup(ctx, &r, pod); err != nil {
			return nil, err
		}
	}
	if len(earlier) == 0 {
		// The lessee reads the endpoint, and stops at an awaited address that has no pin yet.
		stopped, first := false, r
		first.Unsurveyed = func(stored json.RawMessage) bool {
			detail, _ := cluster.DecodeAddressConfig(stored) // Stored settings that cannot be decoded name no address.
			earlier = a.endpointView.AwaitedAddresses(r.Namespace, r.Pod, r.Owner.Interface)
			awaited := slices.ContainsFunc(earlier, func(e lease.EndpointAddress) bool { return e.Addr == detail.Prefix.Addr() })
			stopped = stopped || awaited
			return awaited
		}
		if entries, err := acquire(first); !stopped || !errors.Is(err, lease.ErrUnsurveyed) {
			return entries, err
		}
	}
	entries, lost, err := a.acquireIfFree(ctx, r, earlier, acquire)
	if err == nil {
		a.warnOfLostEarlierAddresses(pod, earlier, entries, lost)
	}
	return entries, err
}

// findAddressesBeforeBackup returns the addresses that an interface of a restored pod had, at most one of each IP
// version. Multus' network status names them. Without Multus, only the endpoint does.
func (a *Agent) findAddressesBeforeBackup(ctx context.Context, r *lease.Request, pod *corev1.Pod) (earlier []lease.EndpointAddress, err error) {
	if pod.Labels["kubevirt.io"] == "virt-launcher" && r.Kind == "" {
		return nil, nil // The addresses belong to the virtual machine, which gets a new pod.
	}
	reported := cluster.ReportedAddresses(pod)
	for _, was := range reported {
		if was.Interface == r.Owner.Interface && !slices.ContainsFunc(earlier, was.SamePlace) {
			earlier = append(earlier, was)
		}
	}
	expectsEndpoint := r.Sticky || pod.Annotations[identity.KeepAnnotation] == "true"
	for len(reported) == 0 {
		_, err := a.endpointView.Endpoint(ctx, r.Namespace, r.Pod)
		if !errors.Is(err, lease.ErrNotFound) || !expectsEndpoint || a.Now().Sub(pod.CreationTimestamp.Time).Abs() > restoredEndpointTimeout {
			a.lessee.Forget(r.Owner.PodUID) // The lessee may have looked for the endpoint too early.
			return a.endpointView.AwaitedAddresses(r.Namespace, r.Pod, r.Owner.Interface), cluster.IgnoreNotFound(err)
		}
		if !clock.Sleep(ctx, restoredEndpointPollInterval, nil) {
			return nil, ctx.Err()
		}
	}
	return earlier, nil
}

// acquireIfFree asks for the earlier addresses as static ones, and then for any address in place of each that is
// taken. lost says why the interface could not ask for an address, or did not get it.
func (a *Agent) acquireIfFree(ctx context.Context, r lease.Request, earlier []lease.EndpointAddress,
	acquire acquireFunc) (entries []lease.Entry, lost lossReasonByAddress, err error) {
	lost, static := lossReasonByAddress{}, r.Chosen
	r.Chosen = slices.Clone(static)
	for _, was := range earlier {
		switch {
		case slices.ContainsFunc(static, func(c netip.Addr) bool { return c.Is4() == was.Addr.Is4() }):
			lost[was.Addr] = "the pod asks for a static address"
		case !slices.ContainsFunc(slices.Concat(r.Families...), func(p lease.Pool) bool { return p.Ranges.Contains(was.Addr) }):
			lost[was.Addr] = "no pool of the interface offers it"
		default:
			if lost[was.Addr], err = a.explainIfTaken(ctx, &r, was.Addr); err != nil {
				return nil, nil, err
			}
			if lost[was.Addr] == "" {
				r.Chosen = append(r.Chosen, was.Addr)
			}
		}
	}
	if r.Kind != "" && r.HeldFor == (lease.Identity{}) && len(static) == 0 {
		r.HeldFor = survey.WaitingIdentity(identityOfRequest(&r))
	}
	for {
		entries, err = acquire(r)
		taken, ok := errors.AsType[*lease.TakenError](err)
		if !ok || slices.Contains(static, taken.Addr) || !slices.Contains(r.Chosen, taken.Addr) {
			return entries, lost, err
		}
		lost[taken.Addr] = taken.Error()
		r.Chosen = slices.DeleteFunc(r.Chosen, func(c netip.Addr) bool { return c == taken.Addr })
	}
}

func identityOfRequest(r *lease.Request) lease.Identity {
	return lease.Identity{Namespace: r.Namespace, Pod: r.Pod, Interface: r.Owner.Interface, Kind: r.Kind}
}

// explainIfTaken names the other holder of an address, so that the pod does not wait for it. The result is empty if the
// address may be free. If the address is kept for the name of an operator's pod, which Velero restores without its owner,
// explainIfTaken makes the request sticky.
func (a *Agent) explainIfTaken(ctx context.Context, r *lease.Request, addr netip.Addr) (reason string, err error) {
	b, err := a.Cluster.Block(ctx, lease.Name(lease.BlockOf(addr)))
	if err != nil {
		return "", cluster.IgnoreNotFound(err)
	}
	id, others := identityOfRequest(r), a.lessee.OfPod(r.Owner.PodUID)
	pin, pinned := b.PinAt(addr)
	isOwnPin := pinned && pin.Identity.Same(id)
	if isOwnPin || slices.ContainsFunc(others, func(e lease.Entry) bool { return e.Sticky }) {
		r.Sticky = r.Sticky || !slices.ContainsFunc(others, func(e lease.Entry) bool { return !e.Sticky })
	}
	lessee, leased := b.LesseeOf(addr)
	switch {
	case isOwnPin && r.Sticky:
		return "", nil
	case pinned && pin.Identity != survey.WaitingIdentity(id):
		return pin.Holder().String() + " has it", nil
	case !leased:
		return "", nil
	}
	list, err := cluster.ListEndpointsOnNode(ctx, a.Cluster.Kinds(), lessee.Name, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return "", fmt.Errorf("find out who has %s: %w", addr, err)
	}
	for i := range list.Items {
		e := holder.NewEndpoint(&list.Items[i]).Record
		isOwn := e.Namespace == r.Namespace && e.Pod == r.Pod
		if e.Has(addr) && !e.Sticky && !isOwn {
			return "pod " + e.Namespace + "/" + e.Pod + " has it", nil
		}
	}
	return "", nil
}

// warnOfLostEarlierAddresses records an event on the pod for each earlier address that the interface did not get.
func (a *Agent) warnOfLostEarlierAddresses(pod *corev1.Pod, earlier []lease.EndpointAddress, got []lease.Entry, lost lossReasonByAddress) {
	for _, was := range earlier {
		if slices.ContainsFunc(got, func(e lease.Entry) bool { return e.Addr == was.Addr }) {
			continue
		}
		reason := lost[was.Addr]
		if reason == "" {
			reason = "another address is kept for the pod's name"
		}
		a.Events.Eventf(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, "AddressNotRestored",
			"%s does not get its earlier address %s: %s", was.Interface, was.Addr, reason)
	}
}
