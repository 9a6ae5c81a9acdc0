package inventory

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
)

// AddressHistory lists the pods that had an address, as far as the agents remember them.
type AddressHistory struct {
	// Holders lists the assignments on all nodes that answered, the latest first.
	Holders []assignment.Record `json:"holders"`
	// CompleteSince is the time from which Holders lacks no assignment on the nodes that answered.
	// LimitedBy is the node whose history begins then. Both are zero if no node answered.
	CompleteSince time.Time `json:"completeSince,omitzero"`
	LimitedBy     string    `json:"limitedBy,omitempty"`
	// Agents is the number of agents in the cluster, and Answered is the number that sent their history.
	Agents   int `json:"agents"`
	Answered int `json:"answered"`
	// Unanswered lists the nodes whose agent did not answer.
	Unanswered []string `json:"unanswered,omitempty"`
}

// AddNode merges the answer of a node's agent into the history.
func (h *AddressHistory) AddNode(node string, answer assignment.NodeHistory) {
	h.Answered++
	if answer.CompleteSince.After(h.CompleteSince) {
		h.CompleteSince, h.LimitedBy = answer.CompleteSince, node
	}
	if len(answer.Records) > 0 {
		h.Holders = append(h.Holders, answer.Records...)
		slices.SortFunc(h.Holders, func(x, y assignment.Record) int { return cmp.Or(y.From.Compare(x.From), cmp.Compare(x.Node, y.Node)) })
	}
}
