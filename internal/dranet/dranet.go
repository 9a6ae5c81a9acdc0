// Package dranet has the requests that DRANET 1.5, a network driver of Dynamic Resource Allocation, sends to
// its provider of profiles, and turns them into ADDs. A card is a device that DRANET gives a pod. A profile is
// the name of a pool, or several with commas.
//
// DRANET asks before the pod has a sandbox. So claim and device stand in for the sandbox, and the place of the
// card in the pod's claims for the interface: unlike the device, it is the same for the next pod of the name.
package dranet

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// Driver is DRANET's name in claims.
	Driver = "dra.net"
	// CardPrefix begins the interface of a card in all records. No link has a colon in its name.
	CardPrefix = "dra:"
	// maxInterface is the length of an interface in an IPBlock.
	maxInterface = 15
	// firstTable is above the routing tables that people, the coordinator and DRANET choose.
	firstTable = 1 << 30
	// rulePriority is just ahead of the main table.
	rulePriority = 32000
	linkScope    = 253
)

// Request is the body of GetProfileConfig, which has the claim, and of ReleaseProfileConfig, which has its UID.
type Request struct {
	Device   struct{ Name string }
	Claim    Claim
	ClaimUID string `json:"claim_uid"`
	Config   Config
}

// Claim has the fields of a ResourceClaim that matter here. The whole type would cost every agent memory.
type Claim struct {
	Metadata metav1.ObjectMeta
	Spec     struct{ Devices Devices }
	Status   struct {
		ReservedFor []struct{ Resource, Name, UID string }
		Allocation  struct{ Devices Devices }
	}
}

// Devices are the requests of a claim or their results, with their settings.
type Devices struct {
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

// Config has the settings of a card: the user's in a request, and those to add in an answer.
type Config struct {
	Profile   string `json:"profile,omitempty"`
	Interface struct {
		Addresses   []netip.Prefix `json:"addresses"`
		ARPIgnore   int            `json:"arpIgnore,omitempty"`
		ARPAnnounce int            `json:"arpAnnounce,omitempty"`
		VRF         any            `json:"vrf,omitempty"`
	} `json:"interface"`
	Routes []route `json:"routes,omitempty"`
	Rules  []rule  `json:"rules,omitempty"`
}

type route struct {
	Destination string     `json:"destination"`
	Gateway     netip.Addr `json:"gateway,omitzero"`
	Scope       int        `json:"scope,omitempty"`
	Table       int        `json:"table,omitempty"`
}

type rule struct {
	Priority int    `json:"priority"`
	Source   string `json:"source"`
	Table    int    `json:"table"`
}

// Card is a device of DRANET in a claim. Device is empty until the claim is allocated.
type Card struct{ Interface, Device, Profile string }

// IsCard reports whether the interface of a record is a card.
func IsCard(ifname string) bool { return strings.HasPrefix(ifname, CardPrefix) }

// ProfileOf returns the pools of an ADD for a card, nil for any other ADD.
func ProfileOf(q *cni.AddRequest) []string {
	if profile, ok := strings.CutPrefix(q.Network, Driver+"/"); ok {
		return Pools(profile)
	}
	return nil
}

// Pools returns the names in a profile.
func Pools(profile string) []string { return strings.Fields(strings.ReplaceAll(profile, ",", " ")) }

// Cards returns the devices of DRANET in a claim or, before the allocation, one for each request.
func (c *Claim) Cards() (cards []Card) {
	name := cmp.Or(c.Metadata.Annotations["resource.kubernetes.io/pod-claim-name"], c.Metadata.Name)
	allocated, seen := &c.Status.Allocation.Devices, map[string]int{}
	for _, r := range allocated.Results {
		if r.Driver == Driver {
			cards = append(cards, Card{interfaceOf(name, r.Request, seen[r.Request]), r.Device, allocated.profile(r.Request)})
			seen[r.Request]++
		}
	}
	if len(allocated.Results) == 0 {
		for _, r := range c.Spec.Devices.Requests {
			cards = append(cards, Card{Interface: interfaceOf(name, r.Name, 0), Profile: c.Spec.Devices.profile(r.Name)})
		}
	}
	return cards
}

func (d *Devices) profile(request string) string {
	for _, c := range d.Config {
		if c.Opaque.Driver == Driver && (len(c.Requests) == 0 || slices.Contains(c.Requests, request)) {
			profile, _ := c.Opaque.Parameters.Profile.(string) // other drivers have other parameters
			return profile
		}
	}
	return ""
}

// interfaceOf returns dra:CLAIM/REQUEST, or its beginning and a hash if that is too long.
func interfaceOf(claim, request string, index int) string {
	name := CardPrefix + claim + "/" + request
	if index > 0 {
		name += "+" + strconv.Itoa(index)
	}
	if len(name) <= maxInterface {
		return name
	}
	return fmt.Sprintf("%.7s~%x", name, sha256.Sum256([]byte(name)))[:maxInterface]
}

// MayBeOf reports whether the interface of a card may be that of a claim. A shortened name has only its first letters.
func MayBeOf(ifname, claim string) bool {
	start, _, shortened := strings.Cut(ifname, "~")
	of := CardPrefix + claim + "/"
	return strings.HasPrefix(start, of) || shortened && strings.HasPrefix(of, start)
}

// Add returns the ADD that a GetProfileConfig stands for. Addresses in the user's settings are static ones.
func (r *Request) Add() (*cni.AddRequest, error) {
	cards, pods := r.Claim.Cards(), r.Claim.Status.ReservedFor
	i := slices.IndexFunc(cards, func(c Card) bool { return c.Device == r.Device.Name && c.Device != "" })
	switch {
	case r.Claim.Metadata.UID == "":
		return nil, errors.New("the request has no claim: use DRANET 1.5 or later")
	case len(pods) != 1 || pods[0].Resource != "pods" || pods[0].UID == "":
		return nil, errors.New("the claim is not reserved for exactly one pod")
	case len(Pools(r.Config.Profile)) == 0:
		return nil, errors.New("the request has no profile: name a SpiderIPPool")
	case i < 0:
		return nil, fmt.Errorf("device %q is not allocated to the claim", r.Device.Name)
	}
	q := &cni.AddRequest{Network: Driver + "/" + r.Config.Profile, CleanGateway: true, Attachment: cni.Attachment{
		ContainerID: string(r.Claim.Metadata.UID) + "/" + r.Device.Name, Interface: cards[i].Interface,
		Pod: cni.Pod{Namespace: r.Claim.Metadata.Namespace, Name: pods[0].Name, UID: pods[0].UID},
	}}
	for _, p := range r.Config.Interface.Addresses {
		q.Chosen = append(q.Chosen, p.Addr())
	}
	return q, nil
}

// Releases reports whether a ReleaseProfileConfig is about a sandbox of a journal entry. DRANET names no device
// that is not back on the node yet: then the addresses in its settings tell.
func (r *Request) Releases(e *lease.Entry, sandbox string) bool {
	device, ok := strings.CutPrefix(sandbox, r.ClaimUID+"/")
	return ok && (device == r.Device.Name ||
		r.Device.Name == "" && slices.ContainsFunc(r.Config.Interface.Addresses, func(p netip.Prefix) bool { return p.Addr() == e.Addr }))
}

// Answer returns the settings for the result of an ADD. The card answers ARP only for its own address. Packets
// from this address leave by this card, unless the user has rules or a VRF.
func (r *Request) Answer(ifname string, result *cni.AddResult) (c Config) {
	c.Interface.ARPIgnore, c.Interface.ARPAnnounce = 1, 2
	for _, to := range result.Routes {
		c.Routes = append(c.Routes, route{Destination: to.Destination.String(), Gateway: to.Gateway})
	}
	for _, a := range result.Addresses {
		c.Interface.Addresses = append(c.Interface.Addresses, a.Prefix)
	}
	if r.Config.Interface.VRF != nil || len(r.Config.Rules) > 0 {
		return c
	}
	table := firstTable + int(crc32.ChecksumIEEE([]byte(ifname))%firstTable)
	for _, to := range slices.Clone(c.Routes) {
		to.Table = table
		c.Routes = append(c.Routes, to)
	}
	for _, a := range result.Addresses {
		addr := a.Prefix.Addr()
		c.Routes = append(c.Routes, route{Destination: a.Prefix.Masked().String(), Scope: linkScope, Table: table})
		c.Rules = append(c.Rules, rule{Priority: rulePriority, Source: netip.PrefixFrom(addr, addr.BitLen()).String(), Table: table})
	}
	return c
}
