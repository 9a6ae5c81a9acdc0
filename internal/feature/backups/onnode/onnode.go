// Package onnode gives a pod the addresses that it had in another cluster, or before a backup. Two records name these
// earlier addresses: an endpoint that awaits its first pod, and the network status that Velero restores with a pod.
// Neither is evidence. The pod asks for the addresses as it would for static ones, and starts with others if they are taken.
package onnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// Velero restores pods, then endpoints, then StatefulSets. So a restored pod without a network status waits for its
// endpoint until it is adopted, within these bounds after its creation.
const (
	minRestoredEndpointWait = 15 * time.Second
	maxRestoredEndpointWait = 5 * time.Minute
)

// MaxYieldWait is how long a pod that keeps its addresses waits for another node to yield an earlier one, in which no
// pod is known. The agent of that node may be starting, and the pod would lose the address permanently.
const MaxYieldWait = 2 * time.Minute

// Feature offers a pod's earlier addresses.
type Feature struct {
	agentapi.NoFeature
	*agentapi.Parts
	// waitingSince has, by pod UID, the time at which each pod began to wait for another node to yield.
	waitingSince sync.Map
}

// New returns the feature.
func New(parts *agentapi.Parts) *Feature { return &Feature{Parts: parts} }

// Watch implements [agentapi.Feature].
func (f *Feature) Watch() error {
	return f.Pods.Informer.OnChange(func(_, _ *corev1.Pod) {}, func(pod *corev1.Pod) { f.waitingSince.Delete(string(pod.UID)) })
}

// Candidates implements [agentapi.Feature].
func (f *Feature) Candidates(_ context.Context, x *agentapi.Addition) (agentapi.Candidates, error) {
	if isStartingFromBackup(x.Pod.Object) {
		x.Bare.PlaceAhead = false
	} else if !x.Bare.Sticky {
		return nil, nil
	}
	return &restoration{Addition: x, feature: f, notRestored: map[netip.Addr]string{}}, nil
}

// restoration is the feature's part in one ADD.
type restoration struct {
	agentapi.NoCandidates
	*agentapi.Addition
	feature *Feature
	// earlier has the addresses that the interface had, at most one of each IP version.
	earlier []lease.EndpointAddress
	// notRestored says why an earlier address is no candidate, and has an empty text for one that no other holder is
	// known to have.
	notRestored map[netip.Addr]string
	// lacksBackup is set if the pod is restored, and its endpoint has not come in time.
	lacksBackup bool
}

// Drop gives up an earlier address that is taken, or that its pool has not got.
func (x *restoration) Drop(failure error) bool {
	var addr netip.Addr
	taken, isTaken := errors.AsType[*lessee.TakenError](failure)
	if isTaken {
		addr = taken.Addr
	} else if missing, ok := errors.AsType[*notInPoolYetError](failure); ok {
		addr = missing.addr
	}
	if _, isStatic := x.StaticInPlaceOf(addr); isStatic || !slices.Contains(x.Request.Chosen, addr) {
		return false
	}
	if isTaken && x.Request.Sticky && agentapi.IsOnlyLeased(taken) {
		since, _ := x.feature.waitingSince.LoadOrStore(x.Request.Owner.PodUID, time.Now())
		if time.Since(since.(time.Time)) < MaxYieldWait {
			return false
		}
	}
	x.notRestored[addr] = failure.Error()
	return true
}

const errEndpointNotRestoredYet = agentapi.NotYetError("the pod is restored from a backup, and waits for its SpiderEndpoint, which has its earlier addresses: " +
	"it starts without them when its owner is restored, or after 5 minutes")

// notInPoolYetError means that an earlier address may still be added to the pod's automatic pool.
type notInPoolYetError struct{ addr netip.Addr }

func (e *notInPoolYetError) Error() string {
	return "the automatic pool of the interface has not got " + e.addr.String()
}

func (e *notInPoolYetError) Unwrap() error { return selection.ErrPoolAwaited }

// isStartingFromBackup reports whether Velero has restored a pod that has not started since.
func isStartingFromBackup(pod *corev1.Pod) bool {
	return identity.IsRestored(pod) && !cluster.HadSandbox(pod)
}

// Gather finds the addresses that the interface had, and who has them now. For a pod that is neither exported nor
// restored, it makes no request that the lessee would not make anyway.
func (x *restoration) Gather(ctx context.Context) (err error) {
	f := x.feature
	if x.IsAhead() {
		return f.findRequestedAddresses(ctx, x)
	}
	if x.earlier = nil; isStartingFromBackup(x.Pod.Object) {
		if x.earlier, err = f.findAddressesBeforeBackup(ctx, x); err != nil {
			return err
		}
	}
	if err := f.findRequestedAddresses(ctx, x); err != nil {
		return err
	}
	if len(x.earlier) == 0 {
		x.earlier = (&lease.Endpoint{Addresses: x.Requested}).Of(x.CNI.Interface)
	}
	for _, was := range x.earlier {
		if _, known := x.notRestored[was.Addr]; known {
			continue
		}
		if x.notRestored[was.Addr], err = f.explainIfTaken(ctx, &x.Bare, was.Addr); err != nil {
			return err
		}
	}
	return nil
}

// findRequestedAddresses finds the addresses that the pod's endpoint requests, or requested until the ADD of the
// pod's first interface. The request has no effect on any later pod.
func (f *Feature) findRequestedAddresses(ctx context.Context, x *restoration) error {
	if !x.Bare.Sticky {
		return nil
	}
	e, err := f.Lessee.ReadEndpoint(ctx, x.Bare)
	x.Requested = nil
	if awaited := f.AwaitedEndpoint(e.Namespace, e.Pod); e.Version == awaited.Version || e.PodUID == x.Bare.Owner.PodUID {
		x.Requested = awaited.Addresses
	}
	return err
}

// findAddressesBeforeBackup returns the addresses that an interface of a restored pod had. Multus' network status
// names them. Without that annotation, only the endpoint does.
func (f *Feature) findAddressesBeforeBackup(ctx context.Context, x *restoration) (earlier []lease.EndpointAddress, err error) {
	r, pod := &x.Bare, x.Pod.Object
	if pod.Labels["kubevirt.io"] == "virt-launcher" && r.Kind == "" {
		return nil, nil // The addresses belong to the virtual machine, which gets a new pod.
	}
	reported := cluster.ReportedAddresses(pod)
	for _, was := range reported {
		if was.Interface == r.Owner.Interface && !slices.ContainsFunc(earlier, was.SamePlace) {
			earlier = append(earlier, was)
		}
	}
	if len(reported) > 0 {
		return earlier, nil
	}
	if now, ok := f.Pods.CachedWithUID(x.CNI.Pod); ok {
		pod = now
	}
	mayCome := mayEndpointBeRestored(pod, f.Now())
	_, err = f.ReadEndpoint(ctx, r.Namespace, r.Pod)
	f.Lessee.Forget(r.Owner.PodUID) // The lessee may have looked for the endpoint too early.
	expectsEndpoint := r.Sticky || pod.Annotations[identity.KeepAnnotation] == "true"
	if x.lacksBackup = expectsEndpoint && errors.Is(err, lease.ErrNotFound); x.lacksBackup && mayCome {
		return nil, errEndpointNotRestoredYet
	}
	return f.AwaitedEndpoint(r.Namespace, r.Pod).Of(r.Owner.Interface), cluster.IgnoreNotFound(err)
}

// mayEndpointBeRestored reports whether the restore of a pod's namespace may not have reached the endpoints yet.
func mayEndpointBeRestored(pod *corev1.Pod, now time.Time) bool {
	age := now.Sub(pod.CreationTimestamp.Time).Abs()
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil && owner.UID != "" {
		return age < minRestoredEndpointWait
	}
	return age < maxRestoredEndpointWait
}

// Choose adds the earlier addresses to the request that the interface may have, and that are not known
// to be taken.
func (x *restoration) Choose(context.Context) error {
	if x.PoolsErr != nil {
		return nil
	}
	r := &x.Request
	for _, was := range x.earlier {
		addr := was.Addr
		if x.notRestored[addr] != "" {
			continue
		}
		if _, hasStatic := x.StaticInPlaceOf(addr); hasStatic {
			x.notRestored[addr] = "the pod asks for a static address"
			continue
		}
		if slices.ContainsFunc(slices.Concat(r.Families...), func(p lessee.Pool) bool { return p.Ranges.Contains(addr) }) {
			r.Chosen = append(r.Chosen, addr)
		} else if err := x.refuseEarlierAddress(addr); err != nil {
			return err
		}
	}
	if r.Kind != "" && len(x.earlier) > 0 && len(x.Static) == 0 {
		r.HeldFor = identityOfRequest(r).Waiting()
	}
	return nil
}

// refuseEarlierAddress notes why no selected pool offers an earlier address. It returns an error instead if the pod
// must not lose the address, or if its automatic pool may still get it.
func (x *restoration) refuseEarlierAddress(addr netip.Addr) error {
	pools := x.Pools()
	for _, refused := range x.Selected.Refused {
		if pool, ok := x.In.Pools.Get(refused.Pool); ok {
			pools = append(pools, pool)
		}
	}
	mayGrow := func(pool *v2beta1.SpiderIPPool) bool {
		subnet, _ := pool.Spec.Prefix() // A selected pool has a subnet.
		return application.IsAutomatic(pool) && subnet.Contains(addr) && selection.MayHave(&x.In, selection.New, pool, addr) == ""
	}
	reason := "no pool of the interface offers it"
	if with := holder.PoolsContaining(pools, addr); len(with) > 0 {
		if err := selection.CheckLoss(&x.In, selection.New, with[0], addr); err != nil && x.Request.Sticky {
			return agentapi.InvalidConfigError(err)
		}
		if refusal := selection.MayHave(&x.In, selection.New, with[0], addr); refusal != "" {
			reason = "pool " + with[0].Name + " " + refusal
		}
	} else if slices.ContainsFunc(x.Pools(), mayGrow) {
		x.Request.Chosen = append(x.Request.Chosen, addr)
		return &notInPoolYetError{addr}
	}
	x.notRestored[addr] = reason
	return nil
}

func identityOfRequest(r *lessee.Request) lease.Identity {
	return lease.Identity{Namespace: r.Namespace, Pod: r.Pod, Interface: r.Owner.Interface, Kind: r.Kind}
}

// explainIfTaken names the other holder of an address, so that the pod does not wait for it. The result is empty if the
// address may be free. If the address is kept for the name of an operator's pod, which Velero restores without its owner,
// explainIfTaken makes the request sticky.
func (f *Feature) explainIfTaken(ctx context.Context, r *lessee.Request, addr netip.Addr) (reason string, err error) {
	b, err := f.Cluster.Block(ctx, lease.Name(lease.BlockOf(addr)))
	if err != nil {
		return "", cluster.IgnoreNotFound(err)
	}
	id := identityOfRequest(r)
	pin, pinned := b.PinAt(addr)
	isOwnPin := pinned && pin.Identity.Same(id)
	if isOwnPin {
		r.Sticky = r.Sticky || !slices.ContainsFunc(f.Lessee.OfPod(r.Owner.PodUID), func(e lessee.Entry) bool { return !e.Sticky })
	}
	lessee, leased := b.LesseeOf(addr)
	switch {
	case isOwnPin && r.Sticky:
		return "", nil
	case pinned && pin.Identity != id.Waiting():
		return pin.Holder().String() + " has it", nil
	case !leased:
		return "", nil
	}
	list, err := cluster.ListEndpointsOnNode(ctx, f.Cluster.Kinds(), lessee.Name, metav1.ListOptions{ResourceVersion: "0"})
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

// Report records an event on the pod for each earlier address that the interface did not get.
func (x *restoration) Report(got []lessee.Entry, err error) {
	if err != nil {
		return
	}
	warn := func(format string, args ...any) {
		pod := x.Pod.Object
		x.feature.Events.Eventf(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, "AddressNotRestored", format, args...)
	}
	if x.lacksBackup {
		warn("the pod's earlier addresses are unknown: it was restored without Multus' network status, and its SpiderEndpoint has not come")
	}
	for _, was := range x.earlier {
		if !slices.ContainsFunc(got, func(e lessee.Entry) bool { return e.Addr == was.Addr }) {
			warn("%s does not get its earlier address %s: %s", was.Interface, was.Addr,
				cmp.Or(x.Kept[was.Addr], x.notRestored[was.Addr], "another address is kept for the pod's name"))
		}
	}
}
