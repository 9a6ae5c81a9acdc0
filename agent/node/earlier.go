package node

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
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// A pod may have had addresses in another cluster, or before a backup. Two records name these earlier addresses: an
// endpoint that awaits its first pod, and the network status that Velero restores with a pod. Neither is evidence.
// The pod asks for the addresses as it would for static ones, and starts with others if they are taken.

// Velero restores pods, then endpoints, then StatefulSets. So a restored pod without a network status waits for its
// endpoint until it is adopted, within these bounds after its creation.
const (
	minRestoredEndpointWait = 15 * time.Second
	maxRestoredEndpointWait = 5 * time.Minute
)

// maxYieldWait is how long a pod that keeps its addresses waits for another node to yield an earlier one, in which no
// pod is known. The agent of that node may be starting, and the pod would lose the address permanently.
const maxYieldWait = 2 * time.Minute

// yieldWaits has the time at which each pod began to wait for such an address.
type yieldWaits struct{ sinceByPodUID sync.Map }

// goesOn reports whether a pod still waits for an address that the lessee could not get.
func (w *yieldWaits) goesOn(r *lease.Request, taken *lease.TakenError) bool {
	if !r.Sticky || !isOnlyLeased(taken) {
		return false
	}
	since, _ := w.sinceByPodUID.LoadOrStore(r.Owner.PodUID, time.Now())
	return time.Since(since.(time.Time)) < maxYieldWait
}

// isOnlyLeased reports whether nothing but another node's lease keeps an address from a pod.
func isOnlyLeased(taken *lease.TakenError) bool {
	return taken.Holder == lease.Identity{} && !taken.Entry.Addr.IsValid() && taken.Node != lease.Node{}
}

func (w *yieldWaits) forgetPod(pod *corev1.Pod) { w.sinceByPodUID.Delete(string(pod.UID)) }

var errEndpointNotRestoredYet = errors.New("the pod is restored from a backup, and waits for its SpiderEndpoint, which has its earlier addresses: " +
	"it starts without them when its owner is restored, or after 5 minutes")

// notInPoolYetError means that an earlier address may still be added to the pod's automatic pool.
type notInPoolYetError struct{ addr netip.Addr }

func (e *notInPoolYetError) Error() string {
	return "the automatic pool of the interface has not got " + e.addr.String()
}

// isStartingFromBackup reports whether Velero has restored a pod that has not started since.
func isStartingFromBackup(pod *corev1.Pod) bool {
	return identity.IsRestored(pod) && !cluster.HadSandbox(pod)
}

// findEarlierAddresses finds the addresses that the interface had, at most one of each IP version, and who has them now.
func (a *Agent) findEarlierAddresses(ctx context.Context, x *addition) (err error) {
	if x.earlier = nil; isStartingFromBackup(x.pod.Object) {
		if x.earlier, err = a.findAddressesBeforeBackup(ctx, x); err != nil {
			return err
		}
	}
	if err := a.findRequestedAddresses(ctx, x); err != nil {
		return err
	}
	if len(x.earlier) == 0 {
		x.earlier = (&lease.Endpoint{Addresses: x.requested}).Of(x.q.Interface)
	}
	for _, was := range x.earlier {
		if _, known := x.notRestored[was.Addr]; known {
			continue
		}
		if x.notRestored[was.Addr], err = a.explainIfTaken(ctx, &x.bare, was.Addr); err != nil {
			return err
		}
	}
	return nil
}

// findRequestedAddresses finds the addresses that the pod's endpoint requests, or requested until the ADD of the
// pod's first interface. The request has no effect on any later pod.
func (a *Agent) findRequestedAddresses(ctx context.Context, x *addition) error {
	if !x.bare.Sticky {
		return nil
	}
	e, err := a.lessee.ReadEndpoint(ctx, x.bare)
	x.listed, x.requested = e.Addresses, nil
	if awaited := a.endpointView.Awaited(e.Namespace, e.Pod); e.Version == awaited.Version || e.PodUID == x.bare.Owner.PodUID {
		x.requested = awaited.Addresses
	}
	return err
}

func (x *addition) isRequested(addr netip.Addr) bool {
	return (&lease.Endpoint{Addresses: x.requested}).Has(addr)
}

// findAddressesBeforeBackup returns the addresses that an interface of a restored pod had. Multus' network status
// names them. Without that annotation, only the endpoint does.
func (a *Agent) findAddressesBeforeBackup(ctx context.Context, x *addition) (earlier []lease.EndpointAddress, err error) {
	r, pod := &x.bare, x.pod.Object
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
	if now, ok := a.pods.cachedWithUID(x.q.Pod); ok {
		pod = now
	}
	mayCome := mayEndpointBeRestored(pod, a.Now())
	_, err = a.endpointView.Endpoint(ctx, r.Namespace, r.Pod)
	a.lessee.Forget(r.Owner.PodUID) // The lessee may have looked for the endpoint too early.
	expectsEndpoint := r.Sticky || pod.Annotations[identity.KeepAnnotation] == "true"
	if x.lacksBackup = expectsEndpoint && errors.Is(err, lease.ErrNotFound); x.lacksBackup && mayCome {
		return nil, errEndpointNotRestoredYet
	}
	return a.endpointView.Awaited(r.Namespace, r.Pod).Of(r.Owner.Interface), cluster.IgnoreNotFound(err)
}

// mayEndpointBeRestored reports whether the restore of a pod's namespace may not have reached the endpoints yet.
func mayEndpointBeRestored(pod *corev1.Pod, now time.Time) bool {
	age := now.Sub(pod.CreationTimestamp.Time).Abs()
	if owner := metav1.GetControllerOfNoCopy(pod); owner != nil && owner.UID != "" {
		return age < minRestoredEndpointWait
	}
	return age < maxRestoredEndpointWait
}

// chooseEarlierAddresses adds the earlier addresses to the request that the interface may have, and that are not known
// to be taken.
func (x *addition) chooseEarlierAddresses() error {
	r := &x.request
	for _, was := range x.earlier {
		addr := was.Addr
		if x.notRestored[addr] != "" {
			continue
		}
		if _, hasStatic := x.staticInPlaceOf(addr); hasStatic {
			x.notRestored[addr] = "the pod asks for a static address"
			continue
		}
		if slices.ContainsFunc(slices.Concat(r.Families...), func(p lease.Pool) bool { return p.Ranges.Contains(addr) }) {
			r.Chosen = append(r.Chosen, addr)
		} else if err := x.refuseEarlierAddress(addr); err != nil {
			return err
		}
	}
	if r.Kind != "" && len(x.earlier) > 0 && len(x.static) == 0 {
		r.HeldFor = identityOfRequest(r).Waiting()
	}
	return nil
}

// refuseEarlierAddress notes why no selected pool offers an earlier address. It returns an error instead if the pod
// must not lose the address, or if its automatic pool may still get it.
func (x *addition) refuseEarlierAddress(addr netip.Addr) error {
	pools := x.pools()
	for _, refused := range x.selected.Refused {
		if pool, ok := x.in.Pools.Get(refused.Pool); ok {
			pools = append(pools, pool)
		}
	}
	mayGrow := func(pool *v2beta1.SpiderIPPool) bool {
		subnet, _ := pool.Spec.Prefix() // A selected pool has a subnet.
		return application.IsAutomatic(pool) && subnet.Contains(addr) && selection.MayHave(&x.in, selection.New, pool, addr) == ""
	}
	reason := "no pool of the interface offers it"
	if with := holder.PoolsContaining(pools, addr); len(with) > 0 {
		if err := selection.CheckLoss(&x.in, selection.New, with[0], addr); err != nil && x.request.Sticky {
			return invalidConfigError(err)
		}
		if refusal := selection.MayHave(&x.in, selection.New, with[0], addr); refusal != "" {
			reason = "pool " + with[0].Name + " " + refusal
		}
	} else if slices.ContainsFunc(x.pools(), mayGrow) {
		x.request.Chosen = append(x.request.Chosen, addr)
		return &notInPoolYetError{addr}
	}
	x.notRestored[addr] = reason
	return nil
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
	id := identityOfRequest(r)
	pin, pinned := b.PinAt(addr)
	isOwnPin := pinned && pin.Identity.Same(id)
	if isOwnPin {
		r.Sticky = r.Sticky || !slices.ContainsFunc(a.lessee.OfPod(r.Owner.PodUID), func(e lease.Entry) bool { return !e.Sticky })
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
func (a *Agent) warnOfLostEarlierAddresses(x *addition, got []lease.Entry) {
	warn := func(format string, args ...any) {
		pod := x.pod.Object
		a.Events.Eventf(kube.PodReference(pod.Namespace, pod.Name, pod.UID), corev1.EventTypeWarning, "AddressNotRestored", format, args...)
	}
	if x.lacksBackup {
		warn("the pod's earlier addresses are unknown: it was restored without Multus' network status, and its SpiderEndpoint has not come")
	}
	for _, was := range x.earlier {
		if !slices.ContainsFunc(got, func(e lease.Entry) bool { return e.Addr == was.Addr }) {
			warn("%s does not get its earlier address %s: %s", was.Interface, was.Addr,
				cmp.Or(x.kept[was.Addr], x.notRestored[was.Addr], "another address is kept for the pod's name"))
		}
	}
}
