package endpoints

import (
	"net/netip"
	"slices"
	"strings"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/dranet"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// shownEntries returns those of a pod's journal entries that its endpoint shows: the
// assigned ones, and as long as there is one, the retained ones that no assigned address
// replaces. Addresses whose pool is unknown since the journal was lost are left out.
func shownEntries(journal []lease.Entry) []lease.Entry {
	var entries, retained []lease.Entry
	for _, e := range journal {
		switch {
		case !e.PoolKnown():
		case e.State == lease.Assigned:
			entries = append(entries, e)
		case e.State == lease.Retained && e.Sticky:
			retained = append(retained, e)
		}
	}
	if len(entries) == 0 {
		return nil
	}
	for _, r := range retained {
		replaces := func(e lease.Entry) bool { return e.Owner == r.Owner && e.Addr.Is4() == r.Addr.Is4() }
		if !slices.ContainsFunc(entries, replaces) {
			entries = append(entries, r)
		}
	}
	return entries
}

// desired returns the endpoint of a pod with these entries. For an identity it keeps the
// addresses of the old endpoint that the pod may still need, which may be leased to another node.
func (w *Writer) desired(old lease.Endpoint, pod *corev1.Pod, entries []lease.Entry) lease.Endpoint {
	first := entries[0]
	next := old
	next.Namespace, next.Pod = first.Namespace, first.Pod
	next.PodUID = string(pod.UID) // the journal has the runtime's, which differs for a static pod
	next.Node, next.Sticky, next.EndsWith = w.Node.Name, first.Sticky, lease.Reference{}
	next.Addresses = nil
	for _, e := range entries {
		next.Addresses = append(next.Addresses, addressOf(&e))
	}
	if !next.Sticky {
		return next
	}
	next.EndsWith = w.Identities.Of(pod).EndsWith // the pod may have got another owner
	start := w.startOf(pod, entries)
	var parked []lease.EndpointAddress
	for _, a := range old.Addresses {
		switch replaced := a.Parked() || start.isAnswered(a.Interface) || displaces(next.Addresses, &a); {
		case next.Has(a.Addr):
		case replaced && start.mayMove(&a):
			parked = append(parked, a)
		case !replaced && !start.isWithout(&a):
			next.Addresses = append(next.Addresses, a)
		}
	}
	for _, a := range parked {
		next.Addresses = lease.Park(next.Addresses, a)
	}
	return next
}

// displaces reports whether a list leaves no room for an address. An endpoint has one address of each IP version on an
// interface, and records one network for both.
func displaces(list []lease.EndpointAddress, a *lease.EndpointAddress) bool {
	was, _ := cluster.DecodeDetail(a.Detail) // an invalid detail records nothing
	return slices.ContainsFunc(list, func(b lease.EndpointAddress) bool {
		is, _ := cluster.DecodeDetail(b.Detail)
		return a.SamePlace(b) || a.Interface == b.Interface && was.Network != "" && is.Network != "" && was.Network != is.Network
	})
}

// addressOf returns the address of an entry. An earlier release has recorded its network in the entry alone.
func addressOf(e *lease.Entry) lease.EndpointAddress {
	a := lease.EndpointAddress{Interface: e.Owner.Interface, Addr: e.Addr, Detail: e.Detail}
	if e.Sticky && e.Network != "" {
		if d, err := cluster.DecodeDetail(e.Detail); err == nil && d.Network == "" {
			a.Detail = cluster.InNetwork(e.Detail, e.Network, "")
		}
	}
	return a
}

// start says how far a pod has come with its ADDs. The pod's annotations count here, because they decide only about the
// addresses of its own identity. The journal and the bearers of pins protect the addresses that pods use.
type start struct {
	pod *corev1.Pod
	// interfaces are those of [holder.Interfaces].
	interfaces []string
	// missing has the interfaces that were answered, each with the number of addresses of the answer that the journal lacks.
	missing map[string]int
	// ungrouped is set if the webhook may have failed to add the networks that the pod's namespace names.
	ungrouped bool
}

func (w *Writer) startOf(pod *corev1.Pod, entries []lease.Entry) *start {
	s := &start{pod: pod, interfaces: holder.Interfaces(pod), missing: map[string]int{}}
	s.ungrouped = pod.Annotations[nadv1.NetworkAttachmentAnnot] == "" && w.InGroup != nil && w.InGroup(pod.Namespace)
	for _, e := range entries {
		if e.Answered() {
			if _, known := s.missing[e.Owner.Interface]; !known {
				s.missing[e.Owner.Interface] = e.Together
			}
			s.missing[e.Owner.Interface]--
		}
	}
	return s
}

// isAnswered reports whether the journal has the whole answer to the ADD of an interface.
func (s *start) isAnswered(ifname string) bool {
	left, answered := s.missing[ifname]
	return answered && left <= 0
}

// runs reports whether the pod's kubelet has seen a complete sandbox.
func (s *start) runs() bool { return s.pod.Status.PodIP != "" }

// isOver reports whether no further ADD of a link comes: the last one has, or the pod runs.
func (s *start) isOver() bool {
	links, err := selection.Interfaces(s.pod)
	return s.runs() || err == nil && s.isAnswered(links[len(links)-1])
}

// mayMove reports whether another interface may ask for an address whose own interface has got another one.
func (s *start) mayMove(a *lease.EndpointAddress) bool {
	return !dranet.IsCard(a.Interface) && (!s.isOver() || s.ungrouped && a.Interface != cluster.FirstInterface && a.Parked())
}

// isWithout reports whether the pod does without an address that the journal does not have for it: its template has lost
// the network or the card, or another IPAM serves the interface. A pod that was started without Multus, DRANET or the
// webhook only seems to.
func (s *start) isWithout(a *lease.EndpointAddress) bool {
	_, partly := s.missing[a.Interface]
	switch {
	case partly || slices.ContainsFunc(cluster.Told(s.pod), func(t lease.EndpointAddress) bool { return t.Addr == a.Addr }):
		return false
	case s.pod.Spec.HostNetwork:
		return s.runs()
	case dranet.IsCard(a.Interface):
		return s.isWithoutCard(a.Interface)
	case s.ungrouped && a.Interface != cluster.FirstInterface:
		return false
	case holder.Lacks(s.interfaces, a.Interface):
		return s.isOver()
	}
	return s.runs() && (len(cluster.NetworkStatus(s.pod)) > 0 || selection.Asks(s.pod) == "")
}

// isWithoutCard reports whether the pod has no claim for a card, or runs with other cards only.
func (s *start) isWithoutCard(ifname string) bool {
	for other := range s.missing {
		if dranet.IsCard(other) && s.runs() {
			return true
		}
	}
	return !slices.ContainsFunc(s.pod.Spec.ResourceClaims, func(c corev1.PodResourceClaim) bool {
		return dranet.MayBeOf(ifname, c.Name) || c.ResourceClaimName != nil && dranet.MayBeOf(ifname, *c.ResourceClaimName)
	})
}

// networksOf returns the networks that an endpoint records, in order.
func networksOf(e *lease.Endpoint) (networks []string) {
	for _, a := range e.Addresses {
		if d, err := cluster.DecodeDetail(a.Detail); err == nil && d.Network != "" {
			networks = append(networks, a.Interface+" "+d.Network+" "+d.Link)
		}
	}
	slices.Sort(networks)
	return slices.Compact(networks)
}

// sameEndpoint reports whether two endpoints show the same pod and owner with the same addresses.
func sameEndpoint(x, y *lease.Endpoint) bool {
	return x.PodUID == y.PodUID && x.Node == y.Node && x.Sticky == y.Sticky && x.EndsWith == y.EndsWith &&
		slices.Equal(addressesOf(x), addressesOf(y))
}

type endpointAddress struct {
	ifname string
	addr   netip.Addr
}

func addressesOf(e *lease.Endpoint) []endpointAddress {
	var of []endpointAddress
	for _, a := range e.Addresses {
		of = append(of, endpointAddress{a.Interface, a.Addr})
	}
	slices.SortFunc(of, func(x, y endpointAddress) int {
		if c := strings.Compare(x.ifname, y.ifname); c != 0 {
			return c
		}
		return x.addr.Compare(y.addr)
	})
	return of
}
