package audit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
)

// Violation reports that a cluster's address records break a consistency rule, such as "one address, one
// pod".
type Violation struct {
	// Rule is the name of the rule.
	Rule string
	// Never is set if the violation must never occur, not even for a moment. Other violations may appear
	// briefly in a busy cluster, because SpiderEndpoints and statuses are written only after the pod's
	// network is set up. [WaitUntilConsistent] waits for those to disappear.
	Never bool
	// Detail names the records that disagree, and the address or pod.
	Detail string
	// Remedy tells an operator how to fix the violation.
	Remedy string
}

// String returns the rule's name and the description of the violation on one line.
func (v Violation) String() string { return v.Rule + ": " + v.Detail }

// RuleAllRecordsReadable names the rule that every record could be read. Its violations mean that the audit
// is incomplete, not that the cluster is faulty.
const RuleAllRecordsReadable = "everything is seen"

// consistencyRule is one invariant of a cluster's address records. The field applies is unset if a kind that
// the rule compares could not be listed, because all its objects would seem to be missing.
type consistencyRule struct {
	name           string
	mustAlwaysHold bool
	check          func(*indexedSnapshot, reportViolationFunc)
	applies        bool
	remedy         string
}

// reportViolationFunc records one violation of the rule that is being checked.
type reportViolationFunc func(format string, args ...any)

// consistencyRules lists every rule, the most severe first.
func (s *Snapshot) consistencyRules() []consistencyRule {
	nodes, pods, sets, endpoints := s.Hosts != nil, s.Pods != nil, s.StatefulSets != nil, s.Endpoints != nil
	pools, blocks, subnets := s.Pools != nil, s.Blocks != nil, s.Subnets != nil
	const (
		recreatePod        = "delete the pod: the next one gets an address that all records agree about"
		undoManualEdit     = "no agent writes this: undo what was changed in the IPBlock by hand"
		numberNode         = "give the node a free number in its label " + v2beta1.LabelNodeNumber
		checkAgentLog      = "look for errors in the log of that node's agent, and delete the agent's pod if there are none"
		checkControllerLog = "look for errors in the log of the controller (app.kubernetes.io/component=controller): it brings this in order by itself"
		returnAddress      = "the controller returns an address that no other pool has; otherwise delete the pod, after kubectl holdfast renumber if it keeps the address"
		deletePool         = "restore what is missing, or type kubectl delete spiderippool and the name: running pods keep their addresses"
	)
	return []consistencyRule{
		{"one address, one pod", true, checkOnePodPerAddress, true, "delete all of these pods but one: the others get addresses of their own"},
		{"no pod has a host's address", true, checkNoPodHasAddressOfHost, true, "delete each of these pods, after kubectl holdfast renumber if it keeps the address"},
		{"one address, one holder on the wire", false, checkNoHostAnswersForAPod, true, "remove the address from that host. Or reserve it and delete the pod, after kubectl holdfast renumber if it keeps the address"},
		{"an IPBlock is valid", true, checkBlocksAreValid, true, undoManualEdit},
		{RuleAllRecordsReadable, false, checkAllRecordsReadable, true, "see why it does not answer, and check again"},
		{"one address, one assignment", false, checkOneAssignmentPerAddress, true, recreatePod},
		{"a pod's address is assigned to it", false, checkPodAddressesAssigned, pools && blocks, recreatePod},
		{"an assigned address is a pod's", false, checkNoAddressLeaked, pods, "type kubectl holdfast release and the address"},
		{"an agent uses only its own addresses", false, checkJournalAddressesAreLeased, blocks, checkAgentLog},
		{"an address's node exists", false, checkLeasingNodesExist, nodes, checkControllerLog},
		{"a pod's status tells its address", false, checkPodStatusMatchesKernel, true, "look for errors in the log of that node's kubelet"},
		{"a pod has an endpoint that agrees", false, checkEndpointsMatchPods, endpoints && pools && blocks, checkAgentLog},
		{"an endpoint has an owner", false, checkEndpointsHaveOwners, pods && sets, checkControllerLog},
		{"a StatefulSet pod's address is kept", false, checkStatefulSetAddressesPinned, blocks, recreatePod},
		{"a kept address has an endpoint", false, checkEndpointsListPinnedAddresses, endpoints, checkControllerLog},
		{"a kept address has an owner", false, checkPinOwnersExist, pods && sets, checkControllerLog},
		{"a node has a part", false, checkNodesHaveParts, true, numberNode + ", widen the pool's subnet, or select fewer nodes in the pool"},
		{"one part, one node", false, checkOneNodePerPart, true, numberNode},
		{"a pod is in its node's part", false, checkPodsAreInTheirNodesParts, true, "give the node its former number again, or delete the pod"},
		{"one network, one subnet", false, checkSubnetsAreValidAndApart, subnets, "correct the SpiderSubnet, or delete it: its pools stay"},
		{"a pool is in its subnet", false, checkPoolsAreInTheirSubnets, subnets, "add the addresses to spec.ips of the SpiderSubnet, or take them out of a pool that you wrote"},
		{"a pod is in its automatic pool", false, checkAddressesAreInTheirAutomaticPools, subnets, returnAddress},
		{"an application has its addresses", false, checkApplicationsHaveAddresses, subnets && pools && blocks, "do as the finding says: kubectl holdfast show subnet/NAME shows what is left"},
		{"an automatic pool has an application", false, checkAutomaticPoolsAreServed, subnets, deletePool},
		{"a network's pools exist", false, checkPoolsOfNetworksExist, pools, "name another pool in the network, or create the pool: new pods that rely on it get no address"},
		{"a pod survives a restart of CRI-O", false, checkPodsSurviveRestartOfCRIO, nodes && pods, "delete the pod, or drain and reboot its node, before CRI-O restarts"},
		{"a pool's status tells its use", false, checkPoolStatusMatchesEndpoints, endpoints && blocks, checkControllerLog},
	}
}

// FindViolations checks the snapshot against every consistency rule, and returns the violations sorted by rule. It
// returns none if all records agree.
func FindViolations(s Snapshot) []Violation {
	v := newIndexedSnapshot(s)
	var found []Violation
	for _, r := range s.consistencyRules() {
		if !r.applies {
			continue
		}
		before := len(found)
		r.check(v, func(format string, args ...any) {
			found = append(found, Violation{Rule: r.name, Never: r.mustAlwaysHold, Detail: fmt.Sprintf(format, args...), Remedy: r.remedy})
		})
		slices.SortFunc(found[before:], func(a, b Violation) int { return cmp.Compare(a.Detail, b.Detail) })
	}
	return found
}

// FindPersistentViolations takes several snapshots, with a pause between them, and returns the violations
// that all of them have. A single snapshot proves nothing: in a cluster under load, records that are updated
// asynchronously disagree for a moment. FindPersistentViolations returns as soon as no violation is left.
//
// A record that is missing from a snapshot hides the violations that involve it. Therefore violations of the
// rule [RuleAllRecordsReadable] are returned if any snapshot has them.
func FindPersistentViolations(ctx context.Context, snapshots int, pause time.Duration, take func(context.Context) Snapshot) []Violation {
	unread := func(v Violation) bool { return v.Rule == RuleAllRecordsReadable }
	left := FindViolations(take(ctx))
	for range snapshots - 1 {
		if !slices.ContainsFunc(left, func(v Violation) bool { return !unread(v) }) {
			break
		}
		if !clock.Sleep(ctx, pause, nil) {
			return left
		}
		now := FindViolations(take(ctx))
		left = slices.DeleteFunc(left, func(v Violation) bool { return !unread(v) && !slices.Contains(now, v) })
		for _, v := range now {
			if unread(v) && !slices.Contains(left, v) {
				left = append(left, v)
			}
		}
	}
	return left
}

// WaitUntilConsistent takes snapshots until one has no violations, and then returns nil. When timeout has
// passed, it returns the violations of the last snapshot. It does not wait if a snapshot has a violation that
// must never occur, such as two pods with one address: see [Violation.Never].
func WaitUntilConsistent(ctx context.Context, timeout time.Duration, takeSnapshot func(context.Context) Snapshot) []Violation {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var last []Violation
	for {
		found := FindViolations(takeSnapshot(ctx))
		if ctx.Err() != nil && last != nil {
			return last // A snapshot taken after the deadline is incomplete.
		}
		last = found
		isFinal := len(found) == 0 || slices.ContainsFunc(found, func(v Violation) bool { return v.Never })
		if isFinal || !clock.Sleep(ctx, 500*time.Millisecond, nil) {
			return found
		}
	}
}
