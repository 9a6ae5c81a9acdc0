package restore

import (
	"errors"
	"path/filepath"
	"testing"
)

// hearOfRestore returns the path of the state of an agent that has checked a Lease with the record before, and has
// then got an announcement from its watch, without another request.
func hearOfRestore(t *testing.T, before Record) (h *History, path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "history")
	h = OpenHistory(path)
	h.storeRestoreCheckResult(leaseWith(before, "lease"), 1)
	h.ObserveLease(leaseWith(before.withRestore(before, "first"), "lease"))
	return h, path
}

func TestRestoreIsNoticedThatUndoesTheAnnouncementOfAnother(t *testing.T) {
	snapshot := Record{}.after(9, "a")
	h, path := hearOfRestore(t, snapshot)
	if done, err := h.cachedRestoreCheckResult(); !done || !errors.Is(err, ErrRestored) {
		t.Errorf("after the announcement, the check is done: %t, with %v; want %v", done, err, ErrRestored)
	}
	if seen := OpenHistory(path).memory.Seen; !snapshot.hasLostHistoryOf(seen) {
		t.Errorf("the next agent remembers %+v, and would not notice that %+v is restored again", seen, snapshot)
	}
}

func TestReplayDoesNotCountForARestoreThatIsAnnouncedMeanwhile(t *testing.T) {
	h, path := hearOfRestore(t, Record{}.after(9, "a"))
	if err := h.MarkJournalReplayed(); err != nil {
		t.Fatal(err)
	}
	if _, pending := OpenHistory(path).PendingJournalReplay(); !pending {
		t.Error("the next agent does not replay the journal")
	}
}
