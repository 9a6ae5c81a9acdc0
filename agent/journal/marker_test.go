package journal

import "testing"

func TestJournalTellsThatAnEarlierReleaseHasUsedIt(t *testing.T) {
	path, _ := releasedJournal(t, "0c9d85f", "holdfast-worker")
	uid, err := NodeUID(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		j, _, err := Open(path, uid)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := j.ChangedWithoutHistory(), j.Close(); got != want || err != nil {
			t.Errorf("got %t, %v, want %t", got, err, want)
		}
	}
}
