package node

import (
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// simException is a case in which the judge accepts that a promise is not kept. Its text is a name, and words of the
// sentence in docs/production.md or lease/doc.go that it stands for.
type simException string

// This is the list of all exceptions. `make sim FORBID=name` finds a seed that needs one.
const (
	// Promise 1.
	machineMigrates     simException = "machine-migrates: that migrates has two pods with its address"
	tenantPlaysAMachine simException = "tenant-plays-a-machine: that migrates has two pods with its address"
	doubledInARestore   simException = "doubled-in-a-restore: Some [restores of etcd]"
	unleasedUntilReplay simException = "unleased-until-replay: Some [restores of etcd]"
	pinnedUntilLeased   simException = "pinned-until-leased: address in use is pinned to its single pod"
	restoreNotAnnounced simException = "restore-not-announced: Some [restores of etcd]"

	// Promise 2.
	homeOnOtherNodes       simException = "home-on-other-nodes: [excludes the new node]"
	homeInAnotherPart      simException = "home-in-another-part: [split by node]"
	networkLeft            simException = "network-left: The pod [leaves the network]"
	ownerDeleted           simException = "owner-deleted: or its StatefulSet is deleted"
	retentionUnseen        simException = "retention-unseen: before a controller has noted its retention"
	podRenumbered          simException = "pod-renumbered: You [renumber]"
	renumberingWithdrawn   simException = "renumbering-withdrawn: If a request to renumber is withdrawn"
	poolSwitched           simException = "pool-switched: another pool with `ipam.statefulSetPoolChange=switch`"
	endpointDeleted        simException = "endpoint-deleted: The pod's SpiderEndpoint is deleted"
	pinnedAfterLostJournal simException = "pinned-after-lost-journal: it is pinned after the answer, as in an adoption"
	homeLostInARestore     simException = "home-lost-in-a-restore: After any restore, a kept address can be lost"
	homeLostWithItsBlock   simException = "home-lost-with-its-block: can be lost with its block"

	// Promises 3 and 5.
	leasesHeldDown           simException = "leases-held-down: addresses that a node leases while it is down"
	addressContested         simException = "address-contested: If the annotations of several pods name an address"
	podKeepsLostNodesLeases  simException = "pod-keeps-lost-nodes-leases: A pod that is still bound to it"
	releasedLateAfterRestore simException = "released-late-after-restore: if the snapshot was taken while the pod started"
	keptByFinishedPod        simException = "kept-by-finished-pod: Its automatic pool does not make up for that address"
	pinnedUntilPodEnds       simException = "pinned-until-pod-ends: stays pinned until its pod ends"

	// Other limits.
	assignedWhileDropped      simException = "assigned-while-dropped: at the moment when its automatic pool drops it"
	droppedWithoutItsLease    simException = "dropped-without-its-lease: never edit or delete IPBlocks"
	endpointOfBarePodInTheWay simException = "endpoint-of-bare-pod-in-the-way: waits until the old pod's SpiderEndpoint has been garbage-collected"
	poolLostWithItsController simException = "pool-lost-with-its-controller: ends at the moment when it takes the deletion of a pool back"
	poolRefusedAfterTrial     simException = "pool-refused-after-trial: if the webhook misses the controller's dry run"
	keptWithoutItsNetwork     simException = "kept-without-its-network: does not record its network"
	claimBrieflyUnpinned      simException = "claim-briefly-unpinned: while it moves an IPAMClaim's address"
	listedUntilPodStarts      simException = "listed-until-pod-starts: may keep a released address until that pod starts"
	listedOutsidePools        simException = "listed-outside-pools: may keep a lost address that is in no pool"
	listedOfEarlierNode       simException = "listed-of-earlier-node: or that an earlier Node object of its machine leases"
	listedAfterSurvey         simException = "listed-after-survey: If a survey finds a lost address in the endpoint"
	unpublishedUntilPinned    simException = "unpublished-until-pinned: Services publish only those that are pinned"
	adoptedAfterSnapshot      simException = "adopted-after-snapshot: If a restored snapshot is older than that change"
	recordsLag                simException = "records-lag: SpiderEndpoints and EndpointSlices are written in the background"
)

// simAllowed begins the kinds under which the exceptions are counted.
const simAllowed = "allowed: "

// allows reports whether an exception applies, and counts it once for each run. The judge asks where it would
// otherwise fail, or demand an address of a later pod.
func (h *sim) allows(e simException, applies bool) bool {
	if !applies {
		return false
	}
	if e.name() == os.Getenv("FORBID") {
		h.complain("the run needs the exception %s", e)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.faults[simAllowed+e.name()] = 1
	return true
}

func (e simException) name() string { return string(e[:strings.Index(string(e), ": ")]) }

func (e simException) words() string { return strings.TrimPrefix(string(e), e.name()+": ") }

// listExceptions reads the list from this file, so that none can be missing.
func listExceptions(t *testing.T) (all []simException) {
	source, err := os.ReadFile("simexception_test.go")
	for _, match := range regexp.MustCompile(`simException += "(.*)"\n`).FindAllSubmatch(source, -1) {
		all = append(all, simException(match[1]))
	}
	if !slices.Contains(all, machineMigrates) {
		t.Fatalf("the exceptions were not found: %v", err)
	}
	return all
}

func TestManualHasEachExceptionOfTheSimulation(t *testing.T) {
	page, err := os.ReadFile("../../docs/production.md")
	protocol, otherErr := os.ReadFile("../../lease/doc.go")
	if err := errors.Join(err, otherErr); err != nil {
		t.Fatal(err)
	}
	text := string(page) + strings.Join(strings.Fields(strings.ReplaceAll(string(protocol), "//", "")), " ")
	for _, e := range listExceptions(t) {
		if n := strings.Count(text, e.words()); n != 1 {
			t.Errorf("docs/production.md and lease/doc.go have the words of exception %q %d times, want once", e, n)
		}
	}
}
