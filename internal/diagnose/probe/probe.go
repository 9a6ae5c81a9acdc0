// Package probe is the part of `kubectl holdfast try` that runs in its pods. It sends packets only to the addresses
// of a [Plan], and needs no capability, so that its pods fit the Pod Security level restricted.
//
//	probe.go         what the kubectl plugin asks, and what it gets back
//	server_linux.go  answers the other pods
//	run_linux.go     follows a plan
//	echo_linux.go    finds out whether packets of a size come back
package probe

import (
	"net/netip"
	"time"
)

// Port is the UDP and TCP port on which the pods answer.
const Port = 5730

// Plan says what one pod probes.
type Plan struct {
	// Token is known only to the pods of one trial. They answer no packet that lacks it.
	Token string `json:"token"`
	// MTU is the size of the largest packet to try. If it is 0, no sizes are tried.
	MTU int `json:"mtu,omitempty"`
	// Patience is how long a target may take to answer.
	Patience time.Duration `json:"patience"`
	Targets  []Target      `json:"targets"`
	// Services are the addresses of the trial's Service, of which one has to answer within ServicePatience.
	Services        []netip.Addr  `json:"services,omitempty"`
	ServicePatience time.Duration `json:"servicePatience,omitempty"`
	// WaysIn are the ports of a Service behind each of which is one other pod. They have ServicePatience too.
	WaysIn []netip.AddrPort `json:"waysIn,omitempty"`
}

// Target is a gateway, which gets ICMP echo requests, or another pod, which gets UDP datagrams. A link-local gateway has
// its interface as the zone.
type Target struct {
	From      netip.Addr `json:"from"`
	To        netip.Addr `json:"to"`
	IsGateway bool       `json:"isGateway,omitempty"`
}

// Result is the outcome of a Plan.
type Result struct {
	// Paths has an element for each target, in order.
	Paths          []Path `json:"paths"`
	ServiceAnswers bool   `json:"serviceAnswers,omitempty"`
	// WaysIn says for each of the plan's whether its pod has answered.
	WaysIn map[netip.AddrPort]bool `json:"waysIn,omitempty"`
}

// Path is what is known of the way to a target and back.
type Path struct {
	Target
	// Resolves is set if the target has answered ARP or neighbour discovery. A gateway may do that and ignore pings.
	Resolves bool `json:"resolves,omitempty"`
	// Answers is set if a packet has come back. After is the time until then.
	Answers bool          `json:"answers,omitempty"`
	After   time.Duration `json:"after,omitempty"`
	// Largest is the size of the largest IP packet that has come back whole. It is 0 if that is not known.
	Largest int `json:"largest,omitempty"`
	// SeenAs is the source that another pod sees if the sender leaves the choice to its kernel, as programs do.
	SeenAs netip.Addr `json:"seenAs,omitzero"`
	// Error says why no packet could be sent.
	Error string `json:"error,omitempty"`
}
