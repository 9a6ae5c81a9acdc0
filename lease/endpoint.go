package lease

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
)

// Endpoint is the part of a SpiderEndpoint that this package needs. It maps the name of a pod or a virtual
// machine to its addresses.
type Endpoint struct {
	Namespace string
	Pod       string
	// Version is the resourceVersion, empty for an endpoint that does not exist yet.
	Version string
	// PodUID and Node identify the pod that the endpoint was last written for.
	PodUID string
	Node   string
	// Sticky is set if the endpoint outlives its pod. OwnerKind and OwnerName are the
	// pod's top owner, for information only.
	Sticky    bool
	OwnerKind string
	OwnerName string
	// RetainedAfter names an owner of the pod, such as a StatefulSet, whose deletion does not release the
	// addresses. It is empty if the addresses are released with the owner. Writes leave the field unchanged.
	RetainedAfter string
	// Refused lists the addresses that the endpoint has requested in vain. Writes leave the field unchanged.
	Refused []netip.Addr
	// Requested lists the addresses that were only requests when an agent read the endpoint. It is not stored.
	Requested []netip.Addr
	// EndsWith is the object whose deletion lets the SpiderEndpoint be garbage-collected, or the zero value
	// if there is none.
	EndsWith  Reference
	Addresses []EndpointAddress
}

// Reference names an object of the cluster.
type Reference struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Name       string `json:"name"`
	UID        string `json:"uid"`
}

// EndpointAddress is one address of one interface.
type EndpointAddress struct {
	Interface string
	Addr      netip.Addr
	// Detail holds the pool, gateway and routes of the address, opaque to this package ([lessee.Entry.Detail]).
	Detail json.RawMessage
}

// Has reports whether the endpoint names an address, on whichever interface.
func (e *Endpoint) Has(addr netip.Addr) bool {
	return slices.ContainsFunc(e.Addresses, func(a EndpointAddress) bool { return a.Addr == addr })
}

// Of returns the addresses of one interface.
func (e *Endpoint) Of(ifname string) []EndpointAddress {
	var of []EndpointAddress
	for _, a := range e.Addresses {
		if a.Interface == ifname {
			of = append(of, a)
		}
	}
	return of
}

// displacedInterfacePrefix is prepended to the interface name of a parked address ([EndpointAddress.Parked]).
// No real interface has a colon in its name.
const displacedInterfacePrefix = "was:"

// Parked reports whether the address was displaced from its interface by another address. The endpoint keeps
// a parked address under a placeholder interface name, because a later interface of the pod may ask for it.
func (a *EndpointAddress) Parked() bool {
	return strings.HasPrefix(a.Interface, displacedInterfacePrefix)
}

// Park appends an address to a list, under an unused placeholder interface name ([EndpointAddress.Parked]). No address
// of the other IP family shares that name, because a SpiderEndpoint stores one network for each interface.
func Park(list []EndpointAddress, a EndpointAddress) []EndpointAddress {
	if !a.Parked() {
		a.Interface = displacedInterfacePrefix + a.Interface
	}
	for slices.ContainsFunc(list, func(b EndpointAddress) bool { return b.Interface == a.Interface }) {
		a.Interface += "+"
	}
	return append(list, a)
}

// SamePlace reports whether two addresses have the same interface and IP family. A SpiderEndpoint can store
// only one address per interface and family.
func (a *EndpointAddress) SamePlace(b EndpointAddress) bool {
	return a.Interface == b.Interface && a.Addr.Is4() == b.Addr.Is4()
}
