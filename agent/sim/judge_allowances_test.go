package sim

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// simException is an allowance: a case in which the judge accepts what it would otherwise object to. Its text is a
// name, a class, and a reason. The judge grants it for the pod, address or pool that the case has touched, and never
// for a whole run.
type simException string

// The classes of allowances.
const (
	// classIntended is behaviour that the product is meant to have.
	classIntended = "intended"
	// classNoPromise is a shortcoming that none of the five promises is about.
	classNoPromise = "no promise"
	// classTwoFaults needs two faults at once, and is never granted in the mode one.
	classTwoFaults = "two faults"
	// classException breaks a promise. Its reason is a quote from docs/reference/exceptions.md.
	classException = "exception"
)

// This is the list of all allowances. `make sim FORBID=name` finds a seed that needs one.
const (
	machineMigrates          simException = "machine-migrates: intended: both pods of a migrating virtual machine have its address"
	pinnedUntilLeased        simException = "pinned-until-leased: intended: a pin keeps an address in use until its node has the lease"
	homeOnOtherNodes         simException = "home-on-other-nodes: intended: the pool excludes the pod's new node"
	homeInAnotherPart        simException = "home-in-another-part: intended: the pool is split by node"
	partOfFormerNumber       simException = "part-of-former-number: intended: a pod keeps its address when its node gets another number"
	networkLeft              simException = "network-left: intended: the pod has left the network"
	ownerDeleted             simException = "owner-deleted: intended: the pod's StatefulSet was deleted"
	podRenumbered            simException = "pod-renumbered: intended: an administrator has asked for another address"
	renumberingWithdrawn     simException = "renumbering-withdrawn: intended: that request was withdrawn while the old address was kept"
	unusedAddressReplaced    simException = "unused-address-replaced: intended: a host has an address that no pod of the identity has run with"
	targetSendsNoProbe       simException = "target-sends-no-probe: intended: the target of a migration would find its own guest"
	poolSwitched             simException = "pool-switched: intended: the pod names another pool, and statefulSetPoolChange is switch"
	keptAddressesOnly        simException = "kept-addresses-only: intended: a pod with an invalid annotation gets no new address"
	requestOutsidePools      simException = "request-outside-pools: intended: an earlier address is not restored while no pool gives it out"
	machineNeedsTheAPIServer simException = "machine-needs-the-api-server: intended: each ADD of a virtual machine makes a request"

	tenantPlaysAMachine       simException = "tenant-plays-a-machine: no promise: the pods of a hostile namespace can share an address"
	assignedWhileDropped      simException = "assigned-while-dropped: no promise: a pod gets an address just as its automatic pool drops it"
	droppedWithoutItsLease    simException = "dropped-without-its-lease: no promise: an automatic pool drops an address whose block was deleted"
	endpointOfBarePodInTheWay simException = "endpoint-of-bare-pod-in-the-way: no promise: a name is not free until a bare pod's endpoint is collected"
	poolLostWithItsController simException = "pool-lost-with-its-controller: no promise: the controller ends while it takes a deletion back"
	poolRefusedAfterTrial     simException = "pool-refused-after-trial: no promise: the webhook misses the dry run, and refuses the pool"
	listedUntilPodStarts      simException = "listed-until-pod-starts: no promise: the endpoint of a waiting pod lists a released address"
	listedOutsidePools        simException = "listed-outside-pools: no promise: an endpoint lists a lost address that is in no pool"
	listedOfEarlierNode       simException = "listed-of-earlier-node: no promise: an endpoint lists a lost address that an earlier Node leases"
	unpublishedUntilPinned    simException = "unpublished-until-pinned: no promise: Services publish only the pinned addresses of an adopted pod"
	adoptedAfterSnapshot      simException = "adopted-after-snapshot: no promise: the endpoint is kept, and a restore has undone the adoption"

	endpointAndJournalLost simException = "endpoint-and-journal-lost: two faults: no record of the address is left but its pin"

	doubledInARestore        simException = "doubled-in-a-restore: exception: two pods of one virtual machine are on one node"
	unleasedUntilReplay      simException = "unleased-until-replay: exception: an address in use can look free"
	restoreNotAnnounced      simException = "restore-not-announced: exception: agents may announce only one restore a day"
	endpointDeleted          simException = "endpoint-deleted: exception: before the endpoint is written again"
	homeLostWithItsBlock     simException = "home-lost-with-its-block: exception: you deleted an IPBlock | no pod runs with it"
	homeLostInARestore       simException = "home-lost-in-a-restore: exception: you restored etcd | no pod runs with it"
	retentionUnseen          simException = "retention-unseen: exception: no controller had noted the retention"
	pinnedAfterLostJournal   simException = "pinned-after-lost-journal: exception: lost its journal while a pod from a backup started"
	claimBrieflyUnpinned     simException = "claim-briefly-unpinned: exception: while it moves the address to its virtual machine"
	keptWithoutItsNetwork    simException = "kept-without-its-network: exception: keep an address that does not work in its network"
	leasesHeldDown           simException = "leases-held-down: exception: until 5 minutes after its removal"
	podKeepsLostNodesLeases  simException = "pod-keeps-lost-nodes-leases: exception: dates from an earlier Node of the same name"
	keptByFinishedPod        simException = "kept-by-finished-pod: exception: An automatic pool does not make up for it"
	releasedLateAfterRestore simException = "released-late-after-restore: exception: a snapshot that was taken while a pod started"
	pinnedUntilPodEnds       simException = "pinned-until-pod-ends: exception: an operator's pod that has no address of Holdfast"
	addressContested         simException = "address-contested: exception: in the annotations of several pods"
	listedAfterSurvey        simException = "listed-after-survey: exception: a survey found an old address in the SpiderEndpoint"
)

// simAllowed begins the kinds under which the allowances are counted.
const simAllowed = "allowed: "

// allows reports whether an allowance applies, and counts it once for each run. The judge asks where it would
// otherwise fail, or demand an address of a later pod.
func (h *sim) allows(e simException, applies bool) bool {
	if !applies || h.mode == modeOne && e.class() == classTwoFaults {
		return false
	}
	if e.name() == os.Getenv("FORBID") {
		h.complain("the run needs the allowance %s", e)
	}
	h.countOnce(simAllowed + e.name())
	return true
}

func (e simException) name() string   { return strings.SplitN(string(e), ": ", 3)[0] }
func (e simException) class() string  { return strings.SplitN(string(e), ": ", 3)[1] }
func (e simException) reason() string { return strings.SplitN(string(e), ": ", 3)[2] }

// listExceptions reads the list from this file, so that none can be missing.
func listExceptions(t *testing.T) (all []simException) {
	source, err := os.ReadFile("judge_allowances_test.go")
	for _, match := range regexp.MustCompile(`simException += "(.*)"\n`).FindAllSubmatch(source, -1) {
		all = append(all, simException(match[1]))
	}
	if !slices.Contains(all, machineMigrates) {
		t.Fatalf("the allowances were not found: %v", err)
	}
	return all
}

func TestManualHasEachExceptionOfTheSimulation(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/exceptions.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range listExceptions(t) {
		switch e.class() {
		case classIntended, classNoPromise, classTwoFaults:
		case classException:
			if !strings.Contains(string(page), e.reason()) {
				t.Errorf("docs/reference/exceptions.md lacks the words of %q", e)
			}
		default:
			t.Errorf("%q has no known class", e)
		}
	}
}
