package cluster

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/lease"
)

// AddressConfig is the pool, gateway and routes that are stored with an address, and that a CNI ADD returns.
// Package lease stores the encoded form with each address of a [lessee.Entry] or a [lease.Endpoint], and the
// pod's SpiderEndpoint shows the values. A pod keeps the values from the creation of its sandbox. A change to
// the pool reaches only pods that are created later, including pods that inherit the address of an earlier
// pod.
type AddressConfig struct {
	// Pool is the name of the SpiderIPPool the address was drawn from.
	Pool string `json:"pool"`
	// Prefix is the address with the prefix length of the pool's subnet, such as 10.6.168.101/16.
	Prefix netip.Prefix `json:"prefix"`
	// Gateway is the pool's gateway, the zero Addr when it has none.
	Gateway netip.Addr `json:"gateway,omitzero"`
	// CleanGateway is set when the interface gets no default route. All addresses of an interface share the
	// value.
	CleanGateway bool `json:"cleanGateway,omitempty"`
	// Routes are the interface's additional routes in the address's IP family.
	Routes []Route `json:"routes,omitempty"`
	// Network and Link record the network that the CNI ADD named, and that network's parent interface or
	// bridge with its VLAN ID. An endpoint has the network only for an address that outlives its pod, as the address of a
	// StatefulSet's pod does. Earlier releases record neither.
	Network string `json:"network,omitempty"`
	Link    string `json:"link,omitempty"`
	// PodOrder is the place of the last pod that got the address. An endpoint has it under the same condition as the
	// network, and is not written for it alone, so it may have that of an earlier pod with the same address.
	PodOrder PodOrder `json:"podOrder,omitempty"`
}

// Route is a route of an interface.
type Route struct {
	Destination netip.Prefix `json:"destination"`
	Gateway     netip.Addr   `json:"gateway,omitzero"`
}

// Encode returns the address's pool, gateway and routes as JSON, which [DecodeAddressConfig] parses.
func (d AddressConfig) Encode() (json.RawMessage, error) {
	raw, err := json.Marshal(d)
	if err != nil {
		return nil, fmt.Errorf("encode the detail of %s: %w", d.Prefix, err)
	}
	return raw, nil
}

// DecodeAddressConfig parses the JSON that holds an address's pool, gateway and routes. It is the inverse of
// [AddressConfig.Encode]. Empty input decodes to the zero value.
func DecodeAddressConfig(raw json.RawMessage) (AddressConfig, error) {
	var d AddressConfig
	if len(raw) == 0 {
		return d, nil
	}
	if err := json.Unmarshal(raw, &d); err != nil {
		return AddressConfig{}, fmt.Errorf("decode the detail of an address: %w", err)
	}
	return d, nil
}

// AddressUse is the part of an [AddressConfig] that says in which network and by which pod an address was used last.
type AddressUse struct {
	Network, Link string
	PodOrder      PodOrder
}

// WithUse returns an encoded [AddressConfig] with another use. Empty or invalid input is returned unchanged.
func WithUse(raw json.RawMessage, use AddressUse) json.RawMessage {
	d, err := DecodeAddressConfig(raw)
	alreadySet := use == AddressUse{Network: d.Network, Link: d.Link, PodOrder: d.PodOrder}
	if err != nil || len(raw) == 0 || alreadySet {
		return raw
	}
	d.Network, d.Link, d.PodOrder = use.Network, use.Link, use.PodOrder
	if changed, err := d.Encode(); err == nil {
		return changed
	}
	return raw
}

// PodOrder is the place of a pod among the pods of its name or virtual machine: its creation time and a resourceVersion,
// such as 2026-03-01T12:00:00Z/4711. The API server sets both, so no node's clock affects the order.
// The time decides, because versions go back in a restore of etcd. The version orders the pods of one second, and a tenant
// can raise it only for its own pods. The empty value is unknown. The order is wrong if the API server's clock has jumped
// backwards, or if a restore has brought an earlier pod back.
type PodOrder string

// OrderOfPod returns the place of a pod.
func OrderOfPod(pod *corev1.Pod) PodOrder {
	if pod.CreationTimestamp.IsZero() {
		return ""
	}
	return PodOrder(pod.CreationTimestamp.UTC().Format(time.RFC3339) + "/" + pod.ResourceVersion)
}

// Before reports whether both places are known, and o is the earlier one.
func (o PodOrder) Before(other PodOrder) bool {
	created, version, ok := o.parse()
	otherCreated, otherVersion, otherOK := other.parse()
	switch {
	case !ok || !otherOK:
		return false
	case created.Equal(otherCreated):
		return lease.Newer(otherVersion, version)
	}
	return created.Before(otherCreated)
}

func (o PodOrder) parse() (created time.Time, version string, ok bool) {
	text, version, _ := strings.Cut(string(o), "/")
	created, err := time.Parse(time.RFC3339, text)
	return created, version, err == nil
}
