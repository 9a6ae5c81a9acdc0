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

// Join implements [agentapi.Feature].
func (f *Feature) Join(_ context.Context, x agentapi.Addition) (agentapi.Joined, error) {
	if !x.Request.Sticky && !isStartingFromBackup(x.Pod.Object) {
		return agentapi.Joined{}, nil
	}
	return agentapi.Joined{Part: &restoration{feature: f, notRestored: map[netip.Addr]string{}}}, nil
}

// restoration is the feature's part in one ADD.
type restoration struct {
	agentapi.NoPart
	feature *Feature
	// earlier has the addresses that the interface had, at most one of each IP version.
	earlier []lease.EndpointAddress
	// notRestored says why an earlier address is no candidate, and has an empty text for one that no other holder is
	// known to have.
	notRestored map[netip.Addr]string
	// lacksBackup is set if the pod is restored, and its endpoint has not come in time.
	lacksBackup bool
	// keepsAddresses is set if an earlier address is pinned to the pod's identity.
	keepsAddresses bool
}

// Drop gives up an earlier address that is taken, or that its pool has not got.
func (x *restoration) Drop(d agentapi.Decision, failure error) bool {
	var addr netip.Addr
	taken, isTaken := errors.AsType[*lessee.TakenError](failure)
	if isTaken {
		addr = taken.Addr
	} else if missing, ok := errors.AsType[*notInPoolYetError](failure); ok {
		addr = missing.addr
	}
	if _, isStatic := d.StaticInPlaceOf(addr); isStatic || !slices.Contains(d.Plan.Chosen, addr) {
		return false
	}
	if isTaken && d.Request.Sticky && agentapi.IsOnlyLeased(taken) {
		since, _ := x.feature.waitingSince.LoadOrStore(d.Request.Owner.PodUID, time.Now())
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

// Wish finds the addresses that the interface had, and who has them now. It makes no request for a pod that is neither
// exported nor restored.
func (x *restoration) Wish(ctx context.Context, of agentapi.Addition, e lease.Endpoint) (w agentapi.Wish, err error) {
	f, requested := x.feature, x.feature.requestedAddresses(&of.Request, &e)
	for _, a := range requested.Addresses {
		w.Requested = append(w.Requested, a.Addr)
	}
	if w.AwaitsAdd = isStartingFromBackup(of.Pod.Object); of.Request.IsEarly() {
		return w, nil
	}
	if x.earlier = nil; w.AwaitsAdd {
		if x.earlier, err = x.findAddressesBeforeBackup(ctx, &of, &e); err != nil {
			return w, err
		}
	}
	if len(x.earlier) == 0 {
		x.earlier = requested.Of(of.CNI.Interface)
	}
	for _, was := range x.earlier {
		if _, known := x.notRestored[was.Addr]; known {
			continue
		}
		found, err := f.findHolder(ctx, &of.Request, was.Addr)
		if err != nil {
			return w, err
		}
		x.notRestored[was.Addr], x.keepsAddresses = found.obstacle, x.keepsAddresses || found.isKeptForPod
	}
	w.Sticky = x.keepsAddresses
	return w, nil
}

// requestedAddresses returns an endpoint with the addresses that e requests, or requested until the ADD of the
// pod's first interface. The request has no effect on any later pod.
func (f *Feature) requestedAddresses(r *lessee.Request, e *lease.Endpoint) *lease.Endpoint {
	if awaited := f.AwaitedEndpoint(e.Namespace, e.Pod); r.Sticky && (e.Version == awaited.Version || e.PodUID == r.Owner.PodUID) {
		return awaited
	}
	return &lease.Endpoint{}
}

// findAddressesBeforeBackup returns the addresses that an interface of a restored pod had. Multus' network status
// names them. Without that annotation, only the endpoint does, which may have come since the lessee has read it as known.
func (x *restoration) findAddressesBeforeBackup(ctx context.Context, of *agentapi.Addition, known *lease.Endpoint) (earlier []lease.EndpointAddress, err error) {
	f, r, pod := x.feature, &of.Request, of.Pod.Object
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
	if now, ok := f.Pods.CachedWithUID(of.CNI.Pod); ok {
		pod = now
	}
	mayCome := mayEndpointBeRestored(pod, f.Now())
	now, err := f.ReadEndpoint(ctx, r.Namespace, r.Pod)
	if err == nil && r.Sticky && now.Version != known.Version {
		f.Lessee.Forget(r.Owner.PodUID)
		return nil, fmt.Errorf("the endpoint of the restored pod has changed: %w", lease.ErrConflict)
	}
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

// Offer returns the earlier addresses that the interface may have, and that are not known to be taken.
func (x *restoration) Offer(_ context.Context, d agentapi.Decision) (offer agentapi.Offer, err error) {
	if d.PoolsErr != nil {
		return offer, nil
	}
	for _, was := range x.earlier {
		addr := was.Addr
		_, hasStatic := d.StaticInPlaceOf(addr)
		switch {
		case x.notRestored[addr] != "":
		case hasStatic:
			x.notRestored[addr] = "the pod asks for a static address"
		case slices.ContainsFunc(d.Plan.Pools(), func(p lessee.Pool) bool { return p.Ranges.Contains(addr) }):
			offer.Addresses = append(offer.Addresses, addr)
		default:
			if x.notRestored[addr], err = explainMissingAddress(&d, addr); err != nil {
				offer.Addresses = append(offer.Addresses, addr) // The ADD may wait for it.
				return offer, err
			}
		}
	}
	if d.Request.Kind != "" && len(x.earlier) > 0 && len(d.Static) == 0 {
		offer.HeldFor = d.Request.Identity().Waiting()
	}
	return offer, nil
}

// explainMissingAddress says why no selected pool offers an earlier address. It returns an error instead if the pod
// must not lose the address, or if its automatic pool may still get it.
func explainMissingAddress(x *agentapi.Decision, addr netip.Addr) (reason string, err error) {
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
	if with := holder.PoolsContaining(pools, addr); len(with) > 0 {
		if err := selection.CheckLoss(&x.In, selection.New, with[0], addr); err != nil && x.Request.Sticky {
			return "", agentapi.InvalidConfigError(err)
		}
		if refusal := selection.MayHave(&x.In, selection.New, with[0], addr); refusal != "" {
			return "pool " + with[0].Name + " " + refusal, nil
		}
	} else if slices.ContainsFunc(x.Pools(), mayGrow) {
		return "", &notInPoolYetError{addr}
	}
	return "no pool of the interface offers it", nil
}

// presentHolder is what the cluster says about an earlier address.
type presentHolder struct {
	// obstacle names another holder, so that the pod does not wait for it. It is empty if the address may be free.
	obstacle string
	// isKeptForPod is set if the address is pinned to the pod's identity. That can be news, because Velero restores an
	// operator's pod without its owner.
	isKeptForPod bool
}

// findHolder finds out who has an earlier address now.
func (f *Feature) findHolder(ctx context.Context, r *lessee.Request, addr netip.Addr) (none presentHolder, err error) {
	b, err := f.Cluster.Block(ctx, lease.Name(lease.BlockOf(addr)))
	if err != nil {
		return none, cluster.IgnoreNotFound(err)
	}
	pin, pinned := b.PinAt(addr)
	node, leased := b.LesseeOf(addr)
	namer, isNamed := b.NamedByOther(addr, r.Identity().Waiting().Holder())
	mayKeep := r.Sticky || !slices.ContainsFunc(f.Lessee.OfPod(r.Owner.PodUID), func(e lessee.Entry) bool { return !e.Sticky })
	switch {
	case b.IsPinnedTo(addr, r.Identity()) && mayKeep:
		return presentHolder{isKeptForPod: true}, nil
	case pinned && pin.Identity != r.Identity().Waiting():
		return presentHolder{obstacle: pin.Holder().String() + " has it"}, nil
	case !pinned && isNamed:
		return presentHolder{obstacle: namer.String() + " names it"}, nil
	case !leased:
		return none, nil
	}
	list, err := cluster.ListEndpointsOnNode(ctx, f.Cluster.Kinds(), node.Name, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return none, fmt.Errorf("find out who has %s: %w", addr, err)
	}
	for i := range list.Items {
		e := holder.NewEndpoint(&list.Items[i]).Record
		isOwn := e.Namespace == r.Namespace && e.Pod == r.Pod
		if e.Has(addr) && !e.Sticky && !isOwn {
			return presentHolder{obstacle: "pod " + e.Namespace + "/" + e.Pod + " has it"}, nil
		}
	}
	return none, nil
}

// Conclude returns a warning for each earlier address that the interface did not get.
func (x *restoration) Conclude(o agentapi.Outcome) (events []agentapi.Event) {
	if o.Err != nil {
		return nil
	}
	warn := func(text string) { events = append(events, agentapi.Event{Reason: "AddressNotRestored", Text: text}) }
	if x.lacksBackup {
		warn("the pod's earlier addresses are unknown: it was restored without Multus' network status, and its SpiderEndpoint has not come")
	}
	for _, was := range x.earlier {
		if e, _ := o.EntryInPlaceOf(was.Addr); e.Addr == was.Addr {
			continue
		}
		reason := cmp.Or(x.notRestored[was.Addr], "another address is kept for the pod's name")
		if i := slices.IndexFunc(o.Judged, func(c lease.Candidate) bool { return c.Addr == was.Addr && c.Loss != "" }); i >= 0 {
			reason = o.Judged[i].Loss
		}
		warn(fmt.Sprintf("%s does not get its earlier address %s: %s", was.Interface, was.Addr, reason))
	}
	return events
}
