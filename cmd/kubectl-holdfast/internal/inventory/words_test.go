package inventory

import (
	"os"
	"regexp"
	"testing"
)

// The manual's table has a row for each state. Where JSON has another word, a later sentence gives it.
func TestTablesHaveTheManualsWordForEachState(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/start/concepts.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, state := range []AddressState{
		AssignedToPod, AwaitingPodStart, KeptForOwnersNextPod, CoolingDown, UsedByExternalHost, UsedByNodeInterface, HeldByNode, Reserved, Free, StateUnknown,
	} {
		row := "(?m)^\\| `" + state.Word() + "` \\|"
		if state.Word() != string(state) {
			row += "(?s:.*) `" + string(state) + "` for `" + state.Word() + "`"
		}
		if !regexp.MustCompile(row).Match(page) {
			t.Errorf("the manual does not explain %q, which JSON calls %q", state.Word(), state)
		}
	}
}
