package cni

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni/detect"
	"github.com/holdfast-ipam/holdfast/cni/internal/uplink"
)

const (
	// maxConflictsPerAdd limits how many addresses an ADD tries. The runtime's next attempt goes on from there.
	maxConflictsPerAdd = 16
	// predecessorPatience is how long an ADD waits for another holder of an address that the pod needs. That is usually
	// the pod's predecessor, whose node is just taking the address from it.
	predecessorPatience = 2 * time.Second
)

const (
	// neededAddressAdvice offers no reservation, because that would keep the address from the pod that needs it.
	neededAddressAdvice = "find that host by its MAC address and remove the address from it"
	ipConflictAdvice    = neededAddressAdvice + ", or, only if that host is to keep it, add the address to the pool's excludeIPs or to a SpiderReservedIP"
)

// addWithoutConflict requests addresses from the agent until it gets some that no other host has. If the coordinator
// is the next plugin, that one may have to end the probe. prepare is called before each probe.
func addWithoutConflict(ctx context.Context, agent *Client, request AddRequest, network *uplink.Network, coordinatorIsNext bool, prepare func(*AddResult) error) (*AddResult, error) {
	// The MTU comes first, because the pod's port may be lowering it while the agent looks for an address.
	if err := network.KeepBridgeMTU(ctx); err != nil {
		return nil, err
	}
	var used []Conflict
	for range maxConflictsPerAdd {
		request.AfterConflict = len(used) > 0
		answer, err := agent.Add(ctx, request)
		if err != nil {
			return nil, withEarlierConflicts(used, err)
		}
		if len(used) == 0 {
			if err := checkUplink(ctx, network, answer); err != nil {
				return nil, err
			}
		}
		if err := prepare(answer); err != nil {
			return nil, err
		}
		found, err := probeAddressesAndGateways(ctx, answer.Addresses, &request, coordinatorIsNext)
		if err != nil {
			return nil, err
		}
		conflicts := conflictsAmong(found)
		if len(conflicts) == 0 {
			return answer, silentGatewayError(answer.Addresses, found)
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
	return nil, conflictError(used, quarantinedReason)
}

const quarantinedReason = "no pod gets such an address for a while, and the request is retried"

// FailForConflict reports a conflict that a later plugin has found, when it is too late for another address. It returns
// the error with which that plugin fails the ADD.
func (c *Client) FailForConflict(ctx context.Context, at Attachment, conflict Conflict) error {
	conflicts := []Conflict{conflict}
	result, err := c.Conflict(ctx, ConflictRequest{Attachment: at, Conflicts: conflicts})
	switch {
	case err != nil:
		err = withEarlierConflicts(conflicts, err)
	case result.SetAside:
		err = conflictError(conflicts, quarantinedReason)
	default:
		err = conflictError(conflicts, result.Reason)
	}
	return Printable(err, AddFailed+": ")
}

// probeAddressesAndGateways runs the probes that the agent asks for, and returns a finding for each address. It returns
// none if the link cannot be probed, or if the coordinator takes the answer.
func probeAddressesAndGateways(ctx context.Context, addresses []Address, at *AddRequest, coordinatorIsNext bool) ([]detect.Finding, error) {
	targets := probeTargetsOf(addresses)
	if !slices.ContainsFunc(targets, func(t detect.Target) bool { return t.Effort != 0 || t.Gateway.IsValid() }) {
		return nil, nil
	}
	if only := targets[0]; coordinatorIsNext && len(targets) == 1 && only.Prefix.Addr().Is4() && only.Effort == detect.Quick && !only.Gateway.IsValid() {
		if begun, err := detect.Begin(ctx, at.Netns, at.Interface, only.Prefix.Addr()); begun || err != nil {
			return nil, probeError(addresses, err)
		}
	}
	for until := time.Now().Add(predecessorPatience); ; {
		found, err := detect.Probe(ctx, at.Netns, at.Interface, targets)
		waits := false
		for i, f := range found {
			if f.UsedBy != nil && addresses[i].Needed {
				waits, targets[i].Effort = true, detect.Long // One lost frame must not end the wait.
			}
		}
		if !waits || time.Now().After(until) {
			return found, probeError(addresses, err)
		}
	}
}

func probeTargetsOf(addresses []Address) (targets []detect.Target) {
	for _, a := range addresses {
		t := detect.Target{Prefix: a.Prefix}
		switch a.Probe {
		case ProbeQuick:
			t.Effort = detect.Quick
		case ProbeLong, ProbeRequired:
			t.Effort = detect.Long
		}
		if a.GatewayDetection {
			t.Gateway = a.Gateway
		}
		targets = append(targets, t)
	}
	return targets
}

// probeError returns the error of an ADD whose probe has failed with err, or nil if the pod starts without the probe.
func probeError(addresses []Address, err error) error {
	isRequired := slices.ContainsFunc(addresses, func(a Address) bool { return a.Probe == ProbeRequired || a.GatewayDetection })
	hasNoNeighbours := errors.Is(err, detect.ErrNoLink) || errors.Is(err, detect.ErrNoNeighbours)
	if err == nil || hasNoNeighbours || !isRequired && detect.IsOffLink(err) {
		return nil
	}
	if inUse := macInUseError(err); inUse != nil {
		return inUse
	}
	advice := "the request is retried; if it keeps failing, set ipam.probeAddresses=false"
	if isRequired {
		advice = "check that the interface's master is up and has a carrier, or turn ipam.enableIPConflictDetection and ipam.enableGatewayDetection off"
	}
	return &Error{
		Code: types.ErrTryAgainLater, Message: AddFailed + ": " + err.Error(),
		Details: "the addresses may be in use, so the pod does not get them: " + advice,
	}
}

func conflictsAmong(findings []detect.Finding) (conflicts []Conflict) {
	for _, f := range findings {
		if f.UsedBy != nil {
			conflicts = append(conflicts, Conflict{Address: f.Addr, MAC: f.UsedBy.String()})
		}
	}
	return conflicts
}

// silentGatewayError returns an error that names the gateways which did not answer, or nil.
func silentGatewayError(addresses []Address, findings []detect.Finding) error {
	var silent []string
	for i, f := range findings {
		if f.NoGateway {
			silent = append(silent, fmt.Sprintf("%s of pool %s", addresses[i].Gateway, addresses[i].Pool))
		}
	}
	if len(silent) == 0 {
		return nil
	}
	return &Error{
		Code:    types.ErrTryAgainLater,
		Message: fmt.Sprintf("%s: gateway %s does not answer", AddFailed, strings.Join(silent, " and ")),
		Details: "the pod keeps its addresses and the request is retried: check that the gateway is up, that spec.gateway of the pool is right, and that the interface is in the right VLAN",
	}
}

func conflictError(conflicts []Conflict, reason string) error {
	details := neededAddressAdvice
	if reason == quarantinedReason {
		details = ipConflictAdvice
	}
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
