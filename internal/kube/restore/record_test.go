package restore

import (
	"fmt"
	"path/filepath"
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/types"
)

// after returns the record after more renewals, each with a mark of its own.
func (r Record) after(renewals int, by string) Record {
	for i := range renewals {
		r = r.withRenewal(fmt.Sprint(by, i))
	}
	return r
}

func leaseWith(r Record, uid types.UID) *coordinationv1.Lease {
	l := &coordinationv1.Lease{UID: uid}
	r.writeToAnnotation(l)
	return l
}

func TestRecordIsLostIfItIsNotInThePast(t *testing.T) {
	old := Record{}.after(30, "a")
	seen := old.after(5, "b")
	second := old.withRestore(seen, "second")
	for claim, c := range map[string]struct {
		now  Record
		lost bool
	}{
		"no-renewal-since":                 {seen, false},
		"some-renewals-since":              {seen.after(maxRenewalMarks-1, "c"), false},
		"more-renewals-than-marks":         {seen.after(3*maxRenewalMarks, "c"), false},
		"earlier-state":                    {old, true},
		"earlier-state-renewed-less":       {old.after(2, "c"), true},
		"earlier-state-renewed-as-often":   {old.after(5, "c"), true},
		"earlier-state-renewed-more-often": {old.after(9, "c"), true},
		"no-lease":                         {RecordFromLease(nil), true},
		"another-agent-has-begun-an-era":   {second, false},
		"and-the-lease-was-renewed-since":  {second.after(2, "c"), false},
	} {
		t.Run(claim, func(t *testing.T) {
			if got := c.now.hasLostHistoryOf(seen); got != c.lost {
				t.Errorf("lost %t, want %t", got, c.lost)
			}
		})
	}
	if !seen.hasLostHistoryOf(second) {
		t.Error("the state before the last restore is taken for a new era")
	}
	if (Record{}).hasLostHistoryOf(Record{}) || seen.hasLostHistoryOf(Record{}) {
		t.Error("an agent that has seen nothing misses something")
	}
}

func TestRecordSurvivesTheLease(t *testing.T) {
	l := &coordinationv1.Lease{}
	want := Record{RestoreID: "second", Restores: 1, RenewalsAtRestore: 3}.after(2*maxRenewalMarks, "a")
	want.writeToAnnotation(l)
	got := RecordFromLease(l)
	if fmt.Sprint(got) != fmt.Sprint(want) || len(got.Marks) != maxRenewalMarks {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestNodeRestatesItsLeasesOnceInAnEra(t *testing.T) {
	path := filepath.Join(t.TempDir(), "history")
	h := OpenHistory(path)
	if _, pending := h.PendingJournalReplay(); pending {
		t.Error("without a restore there is nothing to restate")
	}
	restored := Record{}.after(9, "a").withRestore(Record{}, "second")
	h.storeRestoreCheckResult(leaseWith(restored, "first"), 1)
	if hold, pending := OpenHistory(path).PendingJournalReplay(); !pending || hold != JournalReplayWait {
		t.Errorf("an agent that starts during a restore waits %s, pending %t", hold, pending)
	}
	h.storeRestoreCheckResult(leaseWith(restored.after(leaseRenewalsProvingReplayDone, "b"), "first"), 1)
	if hold, pending := h.PendingJournalReplay(); !pending || hold != 0 {
		t.Errorf("an agent that comes late waits %s, pending %t", hold, pending)
	}
	if err := h.MarkJournalReplayed(); err != nil {
		t.Fatal(err)
	}
	if _, pending := OpenHistory(path).PendingJournalReplay(); pending {
		t.Error("the next agent of the node restates the leases again")
	}
	h = OpenHistory(path)
	h.storeRestoreCheckResult(leaseWith(Record{}.after(1, "c"), "second"), 1)
	if _, pending := h.PendingJournalReplay(); pending {
		t.Error("a new installation is taken for a restore")
	}
}
