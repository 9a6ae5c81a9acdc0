package audit

import (
	"cmp"
	"fmt"
	"slices"
)

// Violation reports that a cluster's address records break a consistency rule, such as "one address, one
// pod".
type Violation struct {
	// Rule is the name of the rule.
	Rule string
	// Never is set if the violation must never occur, not even for a moment. Other violations may appear
	// briefly in a busy cluster, because SpiderEndpoints and statuses are written only after the pod's
	// network is set up. [Settle] waits for those to disappear.
	Never bool
	// Detail names the records that disagree, and the address or pod.
	Detail string
	// Remedy tells an operator how to fix the violation.
	Remedy string
}

// String returns the rule's name and the description of the violation on one line.
func (v Violation) String() string { return v.Rule + ": " + v.Detail }

// Seen names the rule that every record could be read. Its violations mean that the audit is incomplete, not
// that the cluster is faulty.
const Seen = "everything is seen"

// rule is one invariant of a cluster's address records. The field needs has the resource kinds that the rule
// compares. The rule is skipped if one of those kinds could not be listed, because all its objects would seem
// to be missing.
type rule struct {
	name           string
	mustAlwaysHold bool
	check          func(*view, reportFunc)
	needs          Lists
	remedy         string
}

// reportFunc records one violation of the rule that is being checked.
type reportFunc func(format string, args ...any)

// rules lists every rule, the most severe first.
func rules() []rule {
	const (
		recreatePod        = "delete the pod: the next one gets an address that all records agree about"
		undoManualEdit     = "no agent writes this: undo what was changed in the IPBlock by hand"
		checkAgentLog      = "look for errors in the log of that node's agent, and delete the agent's pod if there are none"
		checkControllerLog = "look for errors in the log of the controller (app.kubernetes.io/component=controller): it brings this in order by itself"
	)
	return []rule{
		{"one address, one pod", true, checkOneHolder, 0, "delete all of these pods but one: the others get addresses of their own"},
		{"one address, one lessee", true, checkOneLessee, 0, undoManualEdit},
		{Seen, false, checkEverythingSeen, 0, "see why it does not answer, and check again"},
		{"one address, one assignment", false, checkOneAssignment, 0, recreatePod},
		{"a pod's address is assigned to it", false, checkPodAddressesAssigned, Pools | Blocks, recreatePod},
		{"an assigned address is a pod's", false, checkAssignmentsInUse, Pods, "type kubectl holdfast release and the address"},
		{"a journal speaks of leased addresses", false, checkJournalLeased, Blocks, checkAgentLog},
		{"a lessee exists", false, checkLesseesExist, Nodes, checkControllerLog},
		{"a pod's status tells its address", false, checkPodStatus, 0, "look for errors in the log of that node's kubelet"},
		{"a pod has an endpoint that agrees", false, checkPodEndpoints, Endpoints | Pools | Blocks, checkAgentLog},
		{"an endpoint has an owner", false, checkEndpointOwners, Pods | StatefulSets, checkControllerLog},
		{"a StatefulSet pod's address is pinned", false, checkStatefulSetPins, Blocks, recreatePod},
		{"a pin has an endpoint", false, checkPinEndpoints, Endpoints, checkControllerLog},
		{"a pin has an owner", false, checkPinOwners, Pods | StatefulSets, checkControllerLog},
		{"a pool's status tells its use", false, checkPoolStatus, Endpoints | Blocks, checkControllerLog},
	}
}

// Compare checks the snapshot against every consistency rule, and returns the violations sorted by rule. It
// returns none if all records agree.
func Compare(s Snapshot) []Violation {
	v := newView(s)
	var found []Violation
	for _, r := range rules() {
		if r.needs&s.Missing != 0 {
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
