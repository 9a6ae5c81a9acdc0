// Package dranet defines the requests that DRANET 1.5, a network driver for Dynamic Resource Allocation,
// sends to its profile provider, and converts them into CNI ADDs. A NIC here is a device that DRANET gives to
// a pod. A profile is a pool name, or a comma-separated list of pool names.
//
// DRANET asks for addresses before the pod has a sandbox. So the ResourceClaim and the device stand in for
// the sandbox ID. The NIC's position in the pod's ResourceClaims stands in for the interface name: unlike the
// device, the position is the same for the next pod of that name.
package dranet

import (
	"cmp"
	"encoding/base32"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// ProfileRequest is the body of DRANET's calls GetProfileConfig, which sends the ResourceClaim, and
// ReleaseProfileConfig, which sends only its UID.
type ProfileRequest struct {
	Device   deviceIdentifiers
	Claim    ResourceClaim
	ClaimUID string `json:"claim_uid"`
	Config   NICConfig
}

// deviceIdentifiers describe the NIC that a request is about. They lack the name that the device has in
// ResourceClaims, which [deviceIdentifiers.possibleDeviceNames] derives from them.
type deviceIdentifiers struct {
	// LinkName is the name of the NIC's link on the node. It is empty if DRANET's last scan has not found the
	// link, for example because a pod still had it.
	LinkName string `json:"name"`
	// PCIAddress is set for physical NICs and virtual functions, also of InfiniBand.
	PCIAddress string `json:"pci_address"`
}

// possibleDeviceNames returns the names that the device may have in a ResourceClaim, the most specific first.
// DRANET names a PCI device after its address, and any other device after its link. The result is empty if
// DRANET no longer knows the device.
func (d deviceIdentifiers) possibleDeviceNames() (names []string) {
	if d.PCIAddress != "" {
		names = append(names, "pci-"+strings.NewReplacer(":", "-", ".", "-").Replace(d.PCIAddress))
	}
	if d.LinkName == "" {
		return names
	}
	if len(validation.IsDNS1123Label(d.LinkName)) > 0 {
		encoded := strings.TrimRight(base32.StdEncoding.EncodeToString([]byte(d.LinkName)), "=")
		names = append(names, "net-"+strings.ToLower(encoded))
	}
	return append(names, d.LinkName)
}

// findAllocatedNIC returns the NIC of the ResourceClaim that the request is about.
func (r *ProfileRequest) findAllocatedNIC() (nic NIC, ok bool) {
	nics := r.Claim.NICs()
	for _, name := range r.Device.possibleDeviceNames() {
		for _, nic := range nics {
			if nic.Device == name {
				return nic, true
			}
		}
	}
	return NIC{}, false
}

// ResourceClaim holds the fields of a ResourceClaim that this package reads. Importing the full API type
// would cost memory in every agent.
type ResourceClaim struct {
	Metadata metav1.ObjectMeta
	Spec     struct{ Devices ResourceClaimDevices }
	Status   struct {
		ReservedFor []struct{ Resource, Name, UID string }
		Allocation  struct{ Devices ResourceClaimDevices }
	}
}

// ResourceClaimDevices holds the device requests of a ResourceClaim, or their allocation results, with their
// configuration.
type ResourceClaimDevices struct {
	Requests []struct{ Name string }
	Results  []struct{ Request, Driver, Device string }
	Config   []struct {
		Requests []string
		Opaque   struct {
			Driver     string
			Parameters struct{ Profile any }
		}
	}
}

// NICConfig holds the settings of a NIC. In a request they are the user's settings; in a response they are the
// settings for DRANET to add.
type NICConfig struct {
	Profile   string `json:"profile,omitempty"`
	Interface struct {
		Addresses   []netip.Prefix `json:"addresses"`
		ARPIgnore   int            `json:"arpIgnore,omitempty"`
		ARPAnnounce int            `json:"arpAnnounce,omitempty"`
		ARPNotify   bool           `json:"arpNotify,omitempty"`
		VRF         any            `json:"vrf,omitempty"`
	} `json:"interface"`
	Routes []route       `json:"routes,omitempty"`
	Rules  []routingRule `json:"rules,omitempty"`
}

type route struct {
	Destination string     `json:"destination"`
	Gateway     netip.Addr `json:"gateway,omitzero"`
	Scope       int        `json:"scope,omitempty"`
	Table       int        `json:"table,omitempty"`
}

type routingRule struct {
	Priority int    `json:"priority"`
	Source   string `json:"source"`
	Table    int    `json:"table"`
}

// NIC describes a network device that a ResourceClaim requests from DRANET. Device is empty until the
// ResourceClaim is allocated.
type NIC struct{ Interface, Device, Profile string }

// PoolNamesInProfile splits a DRANET profile, which is a comma-separated list of pool names.
func PoolNamesInProfile(profile string) []string {
	return strings.Fields(strings.ReplaceAll(profile, ",", " "))
}

// NICs returns the NICs that DRANET has allocated to the ResourceClaim or, before the allocation, one NIC
// for each device request.
func (c *ResourceClaim) NICs() (nics []NIC) {
	name := cmp.Or(c.Metadata.Annotations["resource.kubernetes.io/pod-claim-name"], c.Metadata.Name)
	allocated, seen := &c.Status.Allocation.Devices, map[string]int{}
	for _, r := range allocated.Results {
		if r.Driver == dra.Driver {
			nics = append(nics, NIC{dra.InterfaceName(name, r.Request, seen[r.Request]), r.Device, allocated.profileForRequest(r.Request)})
			seen[r.Request]++
		}
	}
	if len(allocated.Results) == 0 {
		for _, r := range c.Spec.Devices.Requests {
			nics = append(nics, NIC{Interface: dra.InterfaceName(name, r.Name, 0), Profile: c.Spec.Devices.profileForRequest(r.Name)})
		}
	}
	return nics
}

func (d *ResourceClaimDevices) profileForRequest(request string) string {
	for _, c := range d.Config {
		applies := len(c.Requests) == 0 || slices.Contains(c.Requests, request)
		if c.Opaque.Driver == dra.Driver && applies {
			// The field is untyped because other drivers have other parameters.
			profile, _ := c.Opaque.Parameters.Profile.(string)
			return profile
		}
	}
	return ""
}

// ReleasesJournalEntry reports whether DRANET's ReleaseProfileConfig request refers to the journal entry e.
// sandbox is one of the entry's sandbox IDs, which for DRANET consist of the ResourceClaim's UID and the
// device name. The request does not identify a virtual link that is destroyed or has not yet returned to the
// node. The addresses in the request then identify the entry.
func (r *ProfileRequest) ReleasesJournalEntry(e *lessee.Entry, sandbox string) bool {
	device, ok := strings.CutPrefix(sandbox, r.ClaimUID+"/")
	if !ok {
		return false
	}
	if names := r.Device.possibleDeviceNames(); len(names) > 0 {
		return slices.Contains(names, device)
	}
	isEntryAddress := func(p netip.Prefix) bool { return p.Addr() == e.Addr }
	return slices.ContainsFunc(r.Config.Interface.Addresses, isEntryAddress)
}

// PoolsOfProfile is the [selection.Source] of the pools that a ResourceClaim's profile names for a NIC. A missing pool
// has no known IP version, so its name is listed under both, and causes an error later.
func PoolsOfProfile(in *selection.Input) (selection.Named, error) {
	pools := selection.Named{From: "the profile in the ResourceClaim"}
	for _, name := range in.Profile {
		pool, ok := in.Pools.Get(name)
		if !ok || pool.Spec.Family() != 6 {
			pools.IPv4 = append(pools.IPv4, name)
		}
		if !ok || pool.Spec.Family() == 6 {
			pools.IPv6 = append(pools.IPv6, name)
		}
	}
	return pools, nil
}
