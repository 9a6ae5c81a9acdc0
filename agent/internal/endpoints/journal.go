package endpoints

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// entriesForEndpoint returns the journal entries that belong in a pod's SpiderEndpoint. These are the entries
// of assigned addresses, plus the entries of retained addresses (kept for a later pod or sandbox) that no
// assigned address replaces. The result is nil if no address is assigned. Addresses whose pool is unknown,
// because the journal was lost, are omitted.
//
// The first entry decides whether the endpoint outlives its pod, so it is a pinned one if there is any. A pod has
// both kinds if its owner has changed between the ADDs of two interfaces.
func entriesForEndpoint(journal []lessee.Entry) []lessee.Entry {
	var entries, retained []lessee.Entry
	for _, e := range journal {
		switch {
		case !e.PoolKnown():
		case e.State == lessee.Assigned:
			entries = append(entries, e)
		case e.State == lessee.Retained && e.Sticky:
			retained = append(retained, e)
		}
	}
	if len(entries) == 0 {
		return nil
	}
	for _, r := range retained {
		replaces := func(e lessee.Entry) bool { return e.Owner == r.Owner && e.Addr.Is4() == r.Addr.Is4() }
		if !slices.ContainsFunc(entries, replaces) {
			entries = append(entries, r)
		}
	}
	if i := slices.IndexFunc(entries, func(e lessee.Entry) bool { return e.Sticky }); i > 0 {
		entries[0], entries[i] = entries[i], entries[0]
	}
	return entries
}

// omitsEndpoint reports whether the configuration omits the SpiderEndpoint of the pod, because it is stateless. A
// pod with DRANET NICs always gets a SpiderEndpoint, because the pod's status does not list the NICs' addresses.
func (f *facts) omitsEndpoint() bool {
	return f.stickyOnly && !slices.ContainsFunc(f.entries, func(e lessee.Entry) bool { return e.Sticky || dra.IsInterface(e.Owner.Interface) })
}

// needsLatePinning reports whether the pod's addresses were assigned without a pin, but should now be
// pinned to the pod's name. That happens if a StatefulSet has since become the pod's owner, or if stable
// addresses were disabled when the pod started.
func (f *facts) needsLatePinning() bool {
	return f.id.KeepsAddressesByPodName() && slices.ContainsFunc(f.entries, func(e lessee.Entry) bool { return e.Adoptable() })
}

// errPodNotInInformerYet means that a pod has addresses in the journal but is not in the informer's cache yet.
var errPodNotInInformerYet = errors.New("the watch does not show the pod yet")

// journalHasOtherPod reports whether the journal has assigned addresses for the key, although the informer's pod has
// none. The informer may lag: it may still have an earlier pod with the name, or no pod.
func (f *facts) journalHasOtherPod() bool {
	return slices.ContainsFunc(f.journal, func(e lessee.Entry) bool {
		return e.State == lessee.Assigned && e.Namespace == f.namespace && (e.Pod == f.key || e.Bearer == f.key) && e.PoolKnown()
	})
}

// list makes the draft the endpoint of the pod with these entries. An up-to-date endpoint is not written, unless an
// earlier update got no response and could still change it.
func (f *facts) list(d *draft, entries []lessee.Entry) error {
	first := &entries[0]
	// A miss of the filled cache needs no read for a stateless pod: only this node writes that pod's
	// SpiderEndpoint, and the name of an earlier pod is rarely reused.
	if !f.wasCached && (first.Sticky || !f.isCacheFilled) {
		if err := f.requireRead(); err != nil {
			return err
		}
	}
	want := f.desiredEndpoint(d.Endpoint, entries)
	hasOwner := f.namesPod(&d.Endpoint) && d.Node == want.Node && d.Sticky == want.Sticky && d.EndsWith == want.EndsWith && d.OwnerKind == want.OwnerKind
	hasNetworks := !f.crdStoresNetworks || slices.Equal(networksOf(&d.Endpoint), networksOf(&want))
	if hasOwner && hasNetworks && slices.Equal(addressesOf(&d.Endpoint), addressesOf(&want)) && !f.hasUnansweredUpdate {
		return nil
	}
	if d.Version != "" && !f.namesPod(&d.Endpoint) {
		if current, err := f.isPodCurrent(); !current {
			return err
		}
		// During a live migration, the virtual machine's newer pod is on the node that has the lease.
		if first.Traits().SharesAddresses {
			if held, err := f.isLeasedAndPinned(first); !held {
				return err
			}
			if err := f.checkNoNewerVirtualMachinePod(d); err != nil {
				return err
			}
		}
	}
	want.OwnerKind, want.OwnerName, _ = f.ownerOf(first)
	d.Endpoint, d.action = want, put
	return nil
}

// desiredEndpoint returns the SpiderEndpoint that the pod should have with these journal entries. If the pod's
// addresses are pinned, the result also keeps each address of the old SpiderEndpoint that the pod may still
// need, even if another node leases that address.
func (f *facts) desiredEndpoint(old lease.Endpoint, entries []lessee.Entry) lease.Endpoint {
	first := &entries[0]
	want := old
	want.Namespace, want.Pod = first.Namespace, first.Pod
	want.PodUID = string(f.pod.UID) // The journal stores the runtime's UID, which differs for a static pod.
	want.Node, want.Sticky, want.EndsWith = f.node.Name, first.Sticky, lease.Reference{}
	want.Addresses = nil
	for _, e := range entries {
		want.Addresses = append(want.Addresses, toEndpointAddress(&e))
	}
	keepPlaces(want.Addresses, old.Addresses)
	want.Requested = slices.DeleteFunc(slices.Clone(old.Requested), want.Has) // The journal has them, so they were granted.
	if !want.Sticky {
		// DRANET does not ask again for a new sandbox, so the journal never learns what a pod's NICs got from an earlier
		// Node of this name. Only the endpoint keeps the controller from releasing those addresses.
		sift(&want.Addresses, old.Addresses, func(a *lease.EndpointAddress) fate {
			isOwnNIC := !old.Sticky && f.namesPod(&old) && dra.IsInterface(a.Interface)
			if isOwnNIC && !isAddressDisplaced(want.Addresses, a) && !f.entryAt(a.Addr).Addr.IsValid() {
				return stays
			}
			return dropped
		})
		return want
	}
	// A controller that was down learns from the owner's kind that the pod's StatefulSet was deleted with
	// --cascade=orphan ([identity.RetainedAfter]), or has adopted it again. Any other change of it is not worth a write.
	kind, _, endsWith := f.ownerOf(first)
	if want.EndsWith = endsWith; (old.OwnerKind == identity.OwnerKindOfBarePod) != (kind == identity.OwnerKindOfBarePod) {
		want.OwnerKind = kind
	}
	progress := f.addProgress(entries)
	sift(&want.Addresses, old.Addresses, func(a *lease.EndpointAddress) fate {
		switch replaced := a.Parked() || progress.isInterfaceAddAnswered(a.Interface) || isAddressDisplaced(want.Addresses, a); {
		case want.Has(a.Addr):
		case replaced && progress.mayMoveToOtherInterface(a):
			return parked
		case !replaced && !progress.podNoLongerNeedsAddress(a):
			return stays
		}
		return dropped
	})
	return want
}

// keepPlaces sorts the addresses of one pod, so that an interface stays in its column of kubectl get: eth0, then
// the interfaces in the order of the old endpoint, then new ones by name. Addresses of earlier pods must stay behind
// these, because the first of several suitable addresses goes to the next pod.
func keepPlaces(ofPod, old []lease.EndpointAddress) {
	place := func(ifname string) int {
		if ifname == cluster.FirstInterface {
			return -1
		}
		if i := slices.IndexFunc(old, func(a lease.EndpointAddress) bool { return a.Interface == ifname }); i >= 0 {
			return i
		}
		return len(old)
	}
	slices.SortStableFunc(ofPod, func(x, y lease.EndpointAddress) int {
		return cmp.Or(place(x.Interface)-place(y.Interface), strings.Compare(x.Interface, y.Interface))
	})
}

// isAddressDisplaced reports whether the address a cannot share a SpiderEndpoint with the addresses in list. Each
// interface has at most one address per IP version, and its IPv4 and IPv6 addresses must be in the same
// network.
func isAddressDisplaced(list []lease.EndpointAddress, a *lease.EndpointAddress) bool {
	was, _ := cluster.DecodeAddressConfig(a.Detail) // Stored settings that cannot be decoded count as empty.
	return slices.ContainsFunc(list, func(b lease.EndpointAddress) bool {
		is, _ := cluster.DecodeAddressConfig(b.Detail)
		networkChanged := a.Interface == b.Interface && was.Network != "" && is.Network != "" && was.Network != is.Network
		return a.SamePlace(b) || networkChanged
	})
}

// toEndpointAddress converts a journal entry to an address of a SpiderEndpoint. It copies the network's name
// into the settings stored with the address (Detail), because an earlier Holdfast version stored the name
// only in the journal entry. It leaves the network and the pod's order out if the address ends with its pod. The
// link stays, because it shows that the pool is for a LAN.
func toEndpointAddress(e *lessee.Entry) lease.EndpointAddress {
	a := lease.EndpointAddress{Interface: e.Owner.Interface, Addr: e.Addr, Detail: e.Detail}
	if d, err := cluster.DecodeAddressConfig(e.Detail); !e.Sticky {
		a.Detail = cluster.WithUse(e.Detail, cluster.AddressUse{Link: d.Link})
	} else if err == nil && d.Network == "" {
		a.Detail = cluster.WithUse(e.Detail, cluster.AddressUse{Network: e.Network, PodOrder: d.PodOrder})
	}
	return a
}

// networksOf returns the interface, network and link of each address in an endpoint, sorted and without
// duplicates.
func networksOf(e *lease.Endpoint) (networks []string) {
	for _, a := range e.Addresses {
		if d, err := cluster.DecodeAddressConfig(a.Detail); err == nil && d.Network != "" {
			networks = append(networks, a.Interface+" "+d.Network+" "+d.Link)
		}
	}
	slices.Sort(networks)
	return slices.Compact(networks)
}

// addressesOf returns the interface and address of each address in an endpoint, sorted.
func addressesOf(e *lease.Endpoint) (texts []string) {
	for _, a := range e.Addresses {
		texts = append(texts, a.Interface+" "+a.Addr.String())
	}
	slices.Sort(texts)
	return texts
}
