package export

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// requestedAddresses returns the addresses of an endpoint that outlive its pod.
func requestedAddresses(e view.Endpoint) v2beta1.EndpointAddresses {
	if !e.Record.Sticky {
		return v2beta1.EndpointAddresses{}
	}
	status := cluster.WithStatusFromSpec(e.Stored).Status
	isParked := func(ifc v2beta1.EndpointInterface) bool {
		return (&lease.EndpointAddress{Interface: ifc.Interface}).Parked()
	}
	return v2beta1.EndpointAddresses{OwnerKind: status.OwnerControllerType, IPs: slices.DeleteFunc(slices.Clone(status.Current.IPs), isParked)}
}

// endpointManifests returns an endpoint for each pod name and virtual machine that keeps addresses.
func (o *Objects) endpointManifests() (manifests []*unstructured.Unstructured, notes []string) {
	byName := map[string]v2beta1.EndpointAddresses{}
	for _, e := range view.InOrder(o.View.Endpoints) {
		if err := e.Err; err != nil {
			notes = append(notes, fmt.Sprintf("left out: %v", err))
		} else if requested := requestedAddresses(e); len(requested.IPs) > 0 {
			byName[e.Namespace+"/"+e.Name] = requested
		}
	}
	notes = append(notes, o.addAddressesOfIPAMClaims(byName)...)
	for key, requested := range byName {
		slices.SortFunc(requested.IPs, func(x, y v2beta1.EndpointInterface) int { return strings.Compare(x.Interface, y.Interface) })
		var ips []any
		for _, ifc := range requested.IPs {
			ips = append(ips, encodeInterface(&ifc))
		}
		namespace, name, _ := strings.Cut(key, "/")
		manifests = append(manifests, &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "spiderpool.spidernet.io/v2beta1", "kind": "SpiderEndpoint",
			"metadata": map[string]any{"namespace": namespace, "name": name},
			"spec":     map[string]any{"requested": map[string]any{"ownerKind": requested.OwnerKind, "ips": ips}},
		}})
	}
	return manifests, notes
}

// encodeInterface leaves out gateway, routes and link, which the pod gets from its pool and network in the new cluster.
// It includes the default of vlan, because a server-side apply would otherwise conflict with the stored list.
func encodeInterface(ifc *v2beta1.EndpointInterface) map[string]any {
	fields := map[string]any{"vlan": ifc.Vlan}
	for key, value := range map[string]string{
		"interface": ifc.Interface, "network": ifc.Network, "ipv4": ifc.IPv4, "ipv4Pool": ifc.IPv4Pool, "ipv6": ifc.IPv6, "ipv6Pool": ifc.IPv6Pool,
	} {
		if value != "" {
			fields[key] = value
		}
	}
	return fields
}

// addAddressesOfIPAMClaims adds the addresses that only an IPAMClaim keeps to the endpoint of its virtual machine. A
// tenant may write an IPAMClaim, so only pinned addresses count. It returns a note for each one without a known machine.
func (o *Objects) addAddressesOfIPAMClaims(byName map[string]v2beta1.EndpointAddresses) (notes []string) {
	for _, claim := range o.IPAMClaims {
		ifc := v2beta1.EndpointInterface{Network: claim.Spec.Network}
		for _, text := range claim.Status.IPs {
			prefix, _ := netip.ParsePrefix(text) // An invalid address has no pin.
			pin, _ := o.View.BlockOf(prefix.Addr()).PinAt(prefix.Addr())
			switch h := pin.Holder(); {
			case h.Kind != lease.HolderIPAMClaim || h.Key() != claim.Namespace+"/"+claim.Name:
			case prefix.Addr().Is4():
				ifc.IPv4 = prefix.String()
			default:
				ifc.IPv6 = prefix.String()
			}
		}
		if ifc.IPv4+ifc.IPv6 == "" {
			continue
		}
		machine := claim.OwningMachine()
		if machine == nil {
			notes = append(notes, fmt.Sprintf("IPAMClaim %s/%s is left out, because no virtual machine owns it: copy it with its status to keep %s",
				claim.Namespace, claim.Name, strings.Join(claim.Status.IPs, ", ")))
			continue
		}
		key := claim.Namespace + "/" + machine.Name
		ifc.Interface = selection.KubeVirtInterfaceName(strings.TrimPrefix(claim.Name, machine.Name+"."))
		if !slices.ContainsFunc(byName[key].IPs, func(other v2beta1.EndpointInterface) bool { return other.Interface == ifc.Interface }) {
			byName[key] = v2beta1.EndpointAddresses{OwnerKind: identity.KindMachine, IPs: append(byName[key].IPs, ifc)}
		}
	}
	return notes
}
