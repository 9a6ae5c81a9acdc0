package cni

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni/detect"
	"github.com/holdfast-ipam/holdfast/cni/internal/uplink"
)

// maxIPConflictRetries limits how often an ADD requests new addresses after finding that another host uses one.
// The limit is low because each conflict quarantines an address. With three retries, the ADD fails after 4 s
// at most.
const maxIPConflictRetries = 3

const ipConflictAdvice = "find that host by its MAC address and remove the address from it, or add the address to the pool's excludeIPs or to a SpiderReservedIP"

// addWithoutConflict requests addresses from the agent until it gets some that no other host uses. It probes
// an address only if the agent asks for detection, and only on a link that is up.
func addWithoutConflict(ctx context.Context, agent *Client, request AddRequest, network *uplink.Network) (*AddResult, error) {
	// The MTU comes first, because the pod's port may be lowering it while the agent looks for an address.
	if err := network.KeepBridgeMTU(ctx); err != nil {
		return nil, err
	}
	var used []Conflict
	for range maxIPConflictRetries + 1 {
		answer, err := agent.Add(ctx, request)
		if err != nil {
			return nil, withEarlierConflicts(used, err)
		}
		if len(used) == 0 {
			if err := checkUplink(ctx, network, answer); err != nil {
				return nil, err
			}
		}
		found, err := probeAddressesAndGateways(ctx, answer, request.Netns, request.Interface)
		if err != nil {
			return nil, err
		}
		conflicts, unreachable := conflictsOrGatewayError(answer, found)
		if len(conflicts) == 0 {
			return answer, unreachable
		}
		used = append(used, conflicts...)
		result, err := agent.Conflict(ctx, ConflictRequest{Attachment: request.Attachment, Conflicts: conflicts})
		if err != nil {
			return nil, withEarlierConflicts(used, err)
		}
		if !result.SetAside {
			return nil, conflictError(conflicts, result.Reason)
		}
	}
	return nil, conflictError(used, "these addresses are quarantined, and the request is retried")
}

// probeAddressesAndGateways runs the conflict and gateway detection that the agent asks for. It returns no
// findings if the link does not exist yet or does not use ARP.
func probeAddressesAndGateways(ctx context.Context, answer *AddResult, netns, ifName string) ([]detect.Finding, error) {
	var targets []detect.Target
	for _, a := range answer.Addresses {
		target := detect.Target{Addr: a.Prefix.Addr(), Conflict: a.ConflictDetection}
		if a.GatewayDetection {
			target.Gateway = a.Gateway
		}
		if target.Conflict || target.Gateway.IsValid() {
			targets = append(targets, target)
		}
	}
	if len(targets) == 0 {
		return nil, nil
	}
	found, err := detect.Probe(ctx, netns, ifName, targets)
	if errors.Is(err, detect.ErrNoLink) || errors.Is(err, detect.ErrNoNeighbours) {
		return nil, nil
	}
	if err != nil {
		return nil, &Error{
			Code: types.ErrTryAgainLater, Message: AddFailed + ": " + err.Error(),
			Details: "the addresses may be in use, so the pod does not get them: check that the interface's master is up and has a carrier, or turn ipam.enableIPConflictDetection and ipam.enableGatewayDetection off",
		}
	}
	return found, nil
}

// conflictsOrGatewayError returns the probed addresses that other hosts use. If no address is in use but a gateway
// did not answer, it returns an error that names the gateway.
func conflictsOrGatewayError(answer *AddResult, findings []detect.Finding) (conflicts []Conflict, gatewayErr error) {
	var silent []string
	for _, f := range findings {
		if f.UsedBy != nil {
			conflicts = append(conflicts, Conflict{Address: f.Addr, MAC: f.UsedBy.String()})
		}
		if f.NoGateway {
			// Only the answer's addresses were probed.
			a := answer.Addresses[slices.IndexFunc(answer.Addresses, func(a Address) bool { return a.Prefix.Addr() == f.Addr })]
			silent = append(silent, fmt.Sprintf("%s of pool %s", a.Gateway, a.Pool))
		}
	}
	if len(conflicts) > 0 || len(silent) == 0 {
		return conflicts, nil
	}
	return nil, &Error{
		Code:    types.ErrTryAgainLater,
		Message: fmt.Sprintf("%s: gateway %s does not answer", AddFailed, strings.Join(silent, " and ")),
		Details: "the pod keeps its addresses and the request is retried: check that the gateway is up, that spec.gateway of the pool is right, and that the interface is in the right VLAN",
	}
}

func conflictError(conflicts []Conflict, reason string) error {
	details := ipConflictAdvice
	if reason != "" {
		details = reason + "; " + details
	}
	return &Error{Code: types.ErrTryAgainLater, Message: AddFailed + ": IP conflict: " + describeConflicts(conflicts), Details: details}
}

// describeConflicts describes conflicts, as in "10.6.168.101 is used by 02:00:00:00:00:01".
func describeConflicts(conflicts []Conflict) string {
	var parts []string
	for _, c := range conflicts {
		parts = append(parts, fmt.Sprintf("%s is used by %s", c.Address, c.MAC))
	}
	return strings.Join(parts, ", ")
}

// withEarlierConflicts extends the text of err with the IP conflicts that this ADD found before it failed.
func withEarlierConflicts(conflicts []Conflict, err error) error {
	if len(conflicts) == 0 {
		return err
	}
	agentErr, ok := errors.AsType[*Error](err)
	if !ok {
		return fmt.Errorf("after IP conflicts (%s): %w", describeConflicts(conflicts), err)
	}
	details := strings.TrimPrefix(agentErr.Details+"; ", "; ") + "earlier conflicts: " + describeConflicts(conflicts) + ": " + ipConflictAdvice
	return &Error{Code: agentErr.Code, Message: agentErr.Message, Details: details}
}
