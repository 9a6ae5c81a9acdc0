package cni

import (
	"context"
	"net/netip"
)

// PathRelease is the path at which operators POST a ReleaseRequest and get 200 with a ReleaseResult. No
// plugin uses it.
const PathRelease = "/v1/release"

// ReleaseRequest asks an agent to release an address that its node leases, although no CNI DEL has arrived
// for the address.
type ReleaseRequest struct {
	Address netip.Addr `json:"address"`
	// DryRun only asks whether the agent would release the address.
	DryRun bool `json:"dryRun,omitempty"`
}

// ReleaseResult says whether the agent has released the address of a ReleaseRequest, and why.
type ReleaseResult struct {
	// Released is set if the agent has released the address or, in a dry run, would release it.
	Released bool `json:"released"`
	// Reason names the pod or sandbox that still needs the address, or describes what the agent released.
	Reason string `json:"reason"`
}

// Release asks the agent to release an address.
func (c *Client) Release(ctx context.Context, request ReleaseRequest) (*ReleaseResult, error) {
	var result ReleaseResult
	if err := c.sendWithRetries(ctx, "POST", PathRelease, request, &result); err != nil {
		return nil, err
	}
	return &result, nil
}
