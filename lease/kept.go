package lease

import (
	"cmp"
	"encoding/json"
	"net/netip"
	"slices"
	"time"
)

// An address belongs to a network, and the next pod of an identity may have that network on another interface, or not
// at all. So the lessee only says what is kept ([Holdings]). Its caller knows the networks, and judges each record
// ([Candidate]). [Holdings.Rank] then gives the order in which the lessee tries them.

// Holdings is what a node knows about the addresses of an identity, when a pod asks for those of one interface.
type Holdings struct {
	// Endpoint has no version if it does not exist, or if the node has not needed to read it.
	Endpoint Endpoint
	// EndpointIsNewer is set if another node has written the endpoint, so that the journal may be outdated.
	EndpointIsNewer bool
	// Kept has the journal's records, the latest first, and then the endpoint's. An address can have one of each.
	Kept []Kept
}

// Kept is one record of an address that may be pinned to an identity. Only the address's block proves the pin.
type Kept struct {
	Addr   netip.Addr
	Source Source
	// Interface, Network and Detail describe the last use. Network is empty if only the endpoint knows that use.
	Interface, Network string
	Detail             json.RawMessage
	// PodUID and Since say which pod has used the address on this node, and when. Since is zero if none has.
	PodUID string
	Since  time.Time
	// Whence says where the last use was.
	Whence Whence
	// InUseOn names another interface on which the asking pod has the address. IsAssumed is set if only a rebuilt
	// journal says so.
	InUseOn   string
	IsAssumed bool
}

// Source says where a record of an address comes from.
type Source uint8

const (
	// FromJournal is for an address that this node leases, and that a pod of the identity has or had here.
	FromJournal Source = iota
	// FromEndpoint is for an address that the endpoint lists, or that the interface uses while another node leases it.
	FromEndpoint
	// Unsettled is for any other entry of the interface, such as an unfinished placement or an address that cools down.
	// It has no rank, because the lessee's own rules say when the interface gets it back.
	Unsettled
)

// Whence says on which node an address was used last.
type Whence uint8

const (
	// Here means on the asking pod's node.
	Here Whence = iota
	// Elsewhere means on another node.
	Elsewhere
	// ProbablyHere means that the endpoint names this node, which has no lease to confirm it.
	ProbablyHere
)

// Match says how well a kept address suits an interface of the next pod.
type Match int

const (
	// NoMatch means that the interface does not get the address.
	NoMatch Match = iota
	// Usable means that the address works on this interface, and comes from an interface and a network that
	// the pod no longer has.
	Usable
	// SameInterface means that this interface had the address, but was attached to another network then.
	SameInterface
	// SameNetwork means that another interface had the address in this network.
	SameNetwork
	// SamePlace means that this interface had the address in this network, or names it as its static address.
	SamePlace
)

// Refusal says why an interface does not get a kept address. It is empty if the interface may get it.
type Refusal string

// These are the refusals.
const (
	Unsuited         Refusal = "it does not suit the interface"
	Overridden       Refusal = "a static address takes its place"
	OnOtherInterface Refusal = "the pod has it on another interface"
	LostByMove       Refusal = "it does not work on this node"
	Outdated         Refusal = "a later pod had another address in its place"
)

// Candidate is a record with the decision about it.
type Candidate struct {
	Kept
	Match   Match
	Refusal Refusal
	// Loss tells the pod's author why the interface loses the address. It is empty if that is no surprise.
	Loss string
	// Blocks is set if the pod must rather not start than get another address in place of this one.
	Blocks error
	// Unsurveyed is set if the address may still get its pin, because the first survey of its pool is under way.
	Unsurveyed bool
	// Renewed replaces Detail for a new sandbox, because gateway and routes may have changed. It may be nil.
	Renewed json.RawMessage
}

// Rank returns the candidates of each IP family in the order in which the lessee tries them: the best match first.
// judged has the order of h.Kept. Among equal matches the journal goes first, because the endpoint is written in the
// background, and only the journal's latest record counts. The endpoint goes first if it is newer, or breaks a tie.
func (h *Holdings) Rank(judged []Candidate) []Candidate {
	ranked := slices.Clone(judged)
	for i, c := range ranked {
		isLater := func(o Candidate) bool { return o.Source == FromJournal && o.Refusal == "" && o.isEqualTo(&c) }
		if c.Source == FromJournal && c.Refusal == "" && slices.ContainsFunc(ranked[:i], isLater) {
			ranked[i].Refusal = Outdated
		}
	}
	turn := func(c *Candidate) int {
		if c.Source == FromEndpoint && (h.EndpointIsNewer || isTie(judged, c)) {
			return -1
		}
		return int(c.Source)
	}
	slices.SortStableFunc(ranked, func(x, y Candidate) int {
		return cmp.Or(cmp.Compare(x.Addr.BitLen(), y.Addr.BitLen()), cmp.Compare(y.Match, x.Match), cmp.Compare(turn(&x), turn(&y)))
	})
	return ranked
}

// isEqualTo reports whether two candidates have the same IP family, and match equally well.
func (c *Candidate) isEqualTo(other *Candidate) bool {
	return c.Addr.Is4() == other.Addr.Is4() && c.Match == other.Match
}

// isTie reports whether the endpoint has several addresses that match like c, and the journal does not show that one of
// them was used by a later pod than the first. The endpoint's order then decides, so that every node makes the same choice
// until that is recorded. An interface's own address is in no tie.
func isTie(judged []Candidate, c *Candidate) bool {
	equals := slices.DeleteFunc(slices.Clone(judged), func(o Candidate) bool {
		return o.Source != FromEndpoint || !o.isEqualTo(c) || o.Refusal != "" && o.Refusal != LostByMove
	})
	if c.Match == SamePlace || len(equals) < 2 {
		return false
	}
	usedHere := slices.DeleteFunc(equals, func(o Candidate) bool { return o.Since.IsZero() })
	return len(usedHere) == 0 || usedHere[0].PodUID == slices.MinFunc(usedHere, func(x, y Candidate) int { return LatestFirst(x.Kept, y.Kept) }).PodUID
}

// LatestFirst orders records by their last use on this node, and then by their addresses.
func LatestFirst(x, y Kept) int { return cmp.Or(y.Since.Compare(x.Since), x.Addr.Compare(y.Addr)) }
