package keeper

import (
	"strings"
	"testing"
)

// In a history, x is a round in which another host answers. In the outcome, A is a round that announces, and C one
// after which a conflict is reported.
func TestGuardAnnouncesOnlyWithoutAnotherHolder(t *testing.T) {
	for _, c := range []struct {
		what          string
		isKept        bool
		history, want string
	}{
		{"a start is announced twice", false, "....", "AA.."},
		{"a kept address is always announced", true, "....", "AAAA"},
		{"the end of a conflict is announced twice", false, "..xx....", "AACCCAA."},
		{"one lost answer ends no conflict", true, "x.x.x", "CCCCC"},
	} {
		var s guardState
		got := ""
		for _, round := range c.history {
			var announces bool
			s, announces = s.after(strings.Trim(string(round), "."), c.isKept)
			got += map[[2]bool]string{{}: ".", {true, false}: "A", {false, true}: "C"}[[2]bool{announces, s.usedBy != ""}]
		}
		if got != c.want {
			t.Errorf("%s: after %s the rounds are %s, want %s", c.what, c.history, got, c.want)
		}
	}
}
