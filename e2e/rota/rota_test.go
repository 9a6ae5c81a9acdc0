package rota_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/e2e/rota"
)

func scenarios() []rota.Scenario {
	return []rota.Scenario{
		{Name: "a", Covers: []string{"lease/"}, Takes: time.Minute},
		{Name: "b", Covers: []string{"lease/"}, Takes: time.Minute},
		{Name: "c", Covers: []string{"cni/"}, Takes: time.Minute},
		{Name: "d", Covers: []string{"cni/"}, Takes: time.Minute},
		{Name: "long", Covers: []string{"lease/"}, Takes: time.Hour},
	}
}

func TestTouchedScenariosAndThoseThatWaitedLongestTakeTurns(t *testing.T) {
	passes := map[string]rota.Pass{"a": {At: time.Unix(4, 0)}, "b": {At: time.Unix(3, 0)}, "c": {At: time.Unix(2, 0)}, "d": {At: time.Unix(1, 0)}}
	for _, test := range []struct {
		changed string
		within  time.Duration
		want    string
	}{
		{"README.md", 3 * time.Minute, "d c b"},
		{"lease/block.go", 3 * time.Minute, "b d a"},
		{"lease/block.go", 90 * time.Second, "b"},
		{"lease/block.go", time.Second, ""},
		{"lease/block.go", 2 * time.Hour, "long d b c a"},
	} {
		if got := strings.Join(rota.Select(scenarios(), []string{test.changed}, passes, "", test.within), " "); got != test.want {
			t.Errorf("%s within %s: got %q, want %q", test.changed, test.within, got, test.want)
		}
	}
}

func TestEveryScenarioThatFitsGetsItsTurn(t *testing.T) {
	history := filepath.Join(t.TempDir(), "state", "scenarios")
	withHistory, without := map[string]bool{}, map[string]bool{}
	for run := range 4 {
		for _, name := range rota.Select(scenarios(), nil, rota.Passes(history), "", time.Minute) {
			withHistory[name] = true
			if err := rota.Record(history, map[string]rota.Pass{name: {At: time.Unix(int64(run), 0), Took: time.Minute}}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for commit := range 40 {
		without[rota.Select(scenarios(), nil, nil, fmt.Sprint(commit), time.Minute)[0]] = true
	}
	if len(withHistory) != 4 || len(without) != 4 {
		t.Errorf("%v had a turn on one host, and %v on new hosts, want all but the long one", withHistory, without)
	}
}

func TestScenariosOfThisTreeSayWhatTheyCover(t *testing.T) {
	all, err := rota.Read("../..")
	if err != nil {
		t.Fatal(err)
	}
	has := func(name string) bool {
		return slices.ContainsFunc(all, func(s rota.Scenario) bool { return s.Name == name })
	}
	if !has("TestWithoutMultus") || has("TestPodsOnTheUnderlayReachEverything") {
		t.Errorf("want the scenarios that -short skips, and no others: %v", all)
	}
}
