package rota_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/e2e/rota"
	"github.com/holdfast-ipam/holdfast/internal/testing/draw"
)

func scenarios() []rota.Scenario {
	return []rota.Scenario{
		{Name: "a", Covers: []string{"lease/"}, Takes: time.Minute},
		{Name: "b", Covers: []string{"lease/"}, Takes: time.Minute},
		{Name: "basic", Takes: time.Minute, IsBasic: true},
		{Name: "c", Covers: []string{"cni/"}, Takes: time.Minute},
		{Name: "d", Covers: []string{"cni/"}, Takes: time.Minute},
		{Name: "long", Covers: []string{"lease/"}, Takes: time.Hour},
	}
}

func TestShortRunHasTheBasicScenariosAndThenThoseThatCoverTheChange(t *testing.T) {
	for _, test := range []struct {
		changed string
		extra   time.Duration
		want    string
	}{
		{"lease/block.go", 0, "basic"},
		{"lease/block.go", 2 * time.Minute, "a b basic"},
		{"cni/ipam.go", 150 * time.Second, "basic c d"},
		{"README.md", 2 * time.Hour, "a b basic c d long"},
	} {
		if got := strings.Join(rota.Short(scenarios(), []string{test.changed}, "commit", test.extra), " "); got != test.want {
			t.Errorf("%s with %s: got %q, want %q", test.changed, test.extra, got, test.want)
		}
	}
}

func TestCommitDecidesWhichScenarioGetsItsTurn(t *testing.T) {
	turns := map[string]bool{}
	for commit := range 40 {
		first := rota.Short(scenarios(), nil, fmt.Sprint(commit), time.Minute)
		if again := rota.Short(scenarios(), nil, fmt.Sprint(commit), time.Minute); !slices.Equal(first, again) {
			t.Errorf("commit %d selects %v, and then %v", commit, first, again)
		}
		turns[strings.Join(first, " ")] = true
	}
	if len(turns) != 4 {
		t.Errorf("the selections are %v, want one for each scenario but the long one", turns)
	}
}

func TestSharesAreEven(t *testing.T) {
	one, two := rota.Share(scenarios(), draw.Share{Number: 1, Of: 2}), rota.Share(scenarios(), draw.Share{Number: 2, Of: 2})
	if got := fmt.Sprint(one, two); got != "[long] [a b basic c d]" {
		t.Errorf("the shares have %s", got)
	}
}

func TestScenariosOfThisTreeAreReadWithTheirKind(t *testing.T) {
	all, err := rota.Read("../..")
	if err != nil {
		t.Fatal(err)
	}
	kinds := map[string]string{}
	for _, s := range all {
		kinds[s.Name] = fmt.Sprintf("basic %t", s.IsBasic)
	}
	for name, want := range map[string]string{
		"TestWithoutMultus":                    "basic false",
		"TestPodsOnTheUnderlayReachEverything": "basic true",
		"TestMain":                             "",
	} {
		if kinds[name] != want {
			t.Errorf("%s is %q, want %q", name, kinds[name], want)
		}
	}
}
