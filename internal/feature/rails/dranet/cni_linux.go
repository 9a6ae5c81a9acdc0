package dranet

// This file has all that needs the package cni. That package compiles only on Linux, and the kubectl plugin uses the
// other files.

import (
	"errors"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
)

const (
	// firstRouteTableID is the lowest ID that the routing table of a single NIC can get. It is above the IDs
	// that administrators, the coordinator plugin and DRANET use.
	firstRouteTableID = 1 << 30
	// routingRulePriority puts a NIC's routing rule just before the rule for the main table.
	routingRulePriority = 32000
	routeScopeLink      = 253
)

// RequestedPoolNames returns the pool names in a CNI ADD for a DRANET NIC, or nil for any other ADD.
func RequestedPoolNames(q *cni.AddRequest) []string {
	if profile, ok := strings.CutPrefix(q.Network, dra.Driver+"/"); ok {
		return PoolNamesInProfile(profile)
	}
	return nil
}

// ToCNIAdd converts DRANET's GetProfileConfig request into a CNI ADD. If the user has configured addresses for the
// NIC, the ADD asks for exactly these.
func (r *ProfileRequest) ToCNIAdd() (*cni.AddRequest, error) {
	pods := r.Claim.Status.ReservedFor
	nic, allocated := r.findAllocatedNIC()
	switch {
	case r.Claim.Metadata.UID == "":
		return nil, errors.New("the request has no claim: use DRANET 1.5 or later")
	case len(pods) != 1 || pods[0].Resource != "pods" || pods[0].UID == "":
		return nil, errors.New("the claim is not reserved for exactly one pod")
	case len(PoolNamesInProfile(r.Config.Profile)) == 0:
		return nil, errors.New("the request has no profile: name a SpiderIPPool")
	case !allocated:
		return nil, fmt.Errorf("the device with link %q and PCI address %q is not allocated to the claim under any of the names %q: "+
			"use a version of DRANET that names its devices as 1.5 does", r.Device.LinkName, r.Device.PCIAddress, r.Device.possibleDeviceNames())
	}
	q := &cni.AddRequest{Network: dra.Driver + "/" + r.Config.Profile, CleanGateway: true,
		ContainerID: string(r.Claim.Metadata.UID) + "/" + nic.Device, Interface: nic.Interface,
		Pod: cni.Pod{Namespace: r.Claim.Metadata.Namespace, Name: pods[0].Name, UID: pods[0].UID}}
	for _, p := range r.Config.Interface.Addresses {
		q.Chosen = append(q.Chosen, p.Addr())
	}
	return q, nil
}

// NICConfigFromResult converts the result of a CNI ADD into the NIC settings for DRANET. The settings make
// the NIC announce its address, which another NIC may have had, and answer ARP only for that address. They also route packets from that address through this NIC,
// unless the user has configured routing rules or a VRF.
func (r *ProfileRequest) NICConfigFromResult(ifname string, result *cni.AddResult) (c NICConfig) {
	c.Interface.ARPIgnore, c.Interface.ARPAnnounce, c.Interface.ARPNotify = 1, 2, true
	for _, to := range result.Routes {
		converted := route{Destination: to.Destination.String(), Gateway: to.Gateway}
		if !to.Gateway.IsValid() {
			converted.Scope = routeScopeLink // DRANET refuses any other scope for an on-link route.
		}
		c.Routes = append(c.Routes, converted)
	}
	for _, a := range result.Addresses {
		c.Interface.Addresses = append(c.Interface.Addresses, a.Prefix)
	}
	if r.Config.Interface.VRF != nil || len(r.Config.Rules) > 0 {
		return c
	}
	table := firstRouteTableID + int(crc32.ChecksumIEEE([]byte(ifname))%firstRouteTableID)
	for _, to := range slices.Clone(c.Routes) {
		to.Table = table
		c.Routes = append(c.Routes, to)
	}
	for _, a := range result.Addresses {
		addr := a.Prefix.Addr()
		c.Routes = append(c.Routes, route{Destination: a.Prefix.Masked().String(), Scope: routeScopeLink, Table: table})
		c.Rules = append(c.Rules, routingRule{Priority: routingRulePriority, Source: netip.PrefixFrom(addr, addr.BitLen()).String(), Table: table})
	}
	return c
}
