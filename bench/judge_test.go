package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
)

// TestQuickRunIsJudged gives the judge one error at a time.
func TestQuickRunIsJudged(t *testing.T) {
	file := filepath.Join(t.TempDir(), "test", "bench.json")
	right := func() *stage {
		return &stage{System: holdfastName, Name: onItsNode, Pods: 2, Done: 2, Kept: 2, Audited: 1}
	}
	for _, c := range []struct {
		spoil func(*stage)
		want  string
	}{
		{func(*stage) {}, ""},
		{func(s *stage) { s.Failed = 1 }, "1 calls of the plugin failed"},
		{func(s *stage) { s.Done = 1 }, "1 of 2 pods"},
		{func(s *stage) { s.Doubled = 1 }, "on two pods"},
		{func(s *stage) { s.Left = 1 }, "hold an address"},
		{func(s *stage) { s.Kept = 1 }, "kept their address"},
		{func(s *stage) { s.Audited = 0 }, "nothing can be told"},
		{func(s *stage) { s.Name, s.Audited = "plenty"+deleted, 0 }, ""},
		{func(s *stage) { s.Name, s.Audited = samePods, 0 }, ""},
		{func(s *stage) { s.Requests = []requests{{request{waited, "patch", "ipblocks"}, 1}} }, "1 changes"},
		{func(s *stage) { s.Requests = []requests{{request{background, "get", "pods"}, 9}} }, ""},
		{func(s *stage) { s.Requests = []requests{{request{background, "get", "pods"}, 10}} }, "5.00 requests for each pod, and the budget is 4.9"},
		{func(s *stage) { s.Name, s.Failed = asManyAsPods+rebuilt, 1 }, "1 calls of the plugin failed"},
		{func(s *stage) {
			s.Name, s.Requests = "plenty"+again, []requests{{request{waited, "create", "ipblocks"}, 1}}
		}, "1 requests while ADD waits"},
		{func(s *stage) {
			s.Name, s.Requests = "plenty"+again, []requests{{request{background, "get", "spiderendpoints"}, 1}}
		}, "1 endpoints were read"},
		{func(s *stage) {
			s.Name, s.Requests = samePods, []requests{{request{ahead, "get", "ipblocks"}, 1}}
		}, "1 requests for pods that are the same"},
		{func(s *stage) {
			s.Name, s.Requests = asManyAsPods+rebuilt, []requests{{request{waited, "get", "ipblocks"}, 50}, {request{waited, "patch", "ipblocks"}, 4}}
		}, ""},
		{func(s *stage) {
			s.Name, s.Requests = asManyAsPods+rebuilt, []requests{{request{background, "patch", "ipblocks"}, 5}}
		}, "5 writes of blocks for 2 pods"},
		{func(s *stage) {
			s.Name, s.Requests = asManyAsPods+rebuilt, []requests{{request{background, "get", "pods"}, 8}}
		}, "4.00 requests for each pod"},
		{func(s *stage) { s.Name, s.Kept = samePods, 0 }, "kept their address"},
		{func(s *stage) {
			s.Name, s.Requests = ofPools8, []requests{{request{waited, "get", "ipblocks"}, 5}}
		}, "5 requests while 2 ADDs wait"},
		{func(s *stage) {
			s.Name, s.Requests = oneOfMany, []requests{{request{waited, "get", "ipblocks"}, 2}, {request{waited, "patch", "ipblocks"}, 2}}
		}, ""},
		{func(s *stage) {
			s.Name, s.Requests = "plenty"+deleted, []requests{{request{waited, "get", "ipblocks"}, 1}}
		}, "1 requests while DEL waits"},
	} {
		s := right()
		c.spoil(s)
		results, err := testevent.Create(file, suite)
		if err != nil {
			t.Fatal(err)
		}
		err = results.Close((&report{Stages: []*stage{s}}).judge(results))
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v is judged %v, want %q", s, err, c.want)
		}
		told, readErr := os.ReadFile(file)
		if readErr != nil {
			t.Fatal(readErr)
		}
		if failed := strings.Contains(string(told), `"Action":"fail"`); failed != (err != nil) {
			t.Errorf("judged %v, it tells\n%s", err, told)
		}
	}
	if (&report{}).judge(nil) == nil {
		t.Error("a run that measured nothing is right")
	}
}

func TestBuildThatHasDriftedFromHostLocalFails(t *testing.T) {
	for took, fails := range map[float64]bool{10*guardAlone - 1: false, 10*guardAlone + 1: true} {
		r := &report{Systems: []string{holdfastName, previousName, hostLocalName}}
		for system, took := range map[string]float64{holdfastName: took, previousName: took, hostLocalName: 10} {
			r.Stages = append(r.Stages, &stage{System: system, Name: amongPlenty + deleted, Del: []float64{took}})
		}
		results, err := testevent.Create(filepath.Join(t.TempDir(), "bench.json"), suite)
		if err != nil {
			t.Fatal(err)
		}
		if err := results.Close(r.judgeAgainstPrevious(results)); (err != nil) != fails {
			t.Errorf("%v ms against 10 ms are judged %v", took, err)
		}
	}
}

func TestBuildThatIsAQuarterSlowerInMostRoundsFails(t *testing.T) {
	for _, c := range []struct {
		times []float64
		fails bool
	}{{[]float64{10, 12.4, 30}, false}, {[]float64{5, 12.5, 12.5}, true}, {nil, true}} {
		r := &report{Systems: []string{holdfastName, previousName}}
		for round, took := range c.times {
			r.Stages = append(r.Stages,
				&stage{Round: round, System: holdfastName, Name: amongPlenty + deleted, Del: []float64{took}},
				&stage{Round: round, System: previousName, Name: amongPlenty + deleted, Del: []float64{10}})
		}
		results, err := testevent.Create(filepath.Join(t.TempDir(), "bench.json"), suite)
		if err != nil {
			t.Fatal(err)
		}
		if err := results.Close(r.judgeAgainstPrevious(results)); (err != nil) != c.fails {
			t.Errorf("%v ms against 10 ms are judged %v", c.times, err)
		}
	}
}

func TestOnlyScenariosWithASlowStepGetMoreRounds(t *testing.T) {
	r := &report{Systems: []string{holdfastName, previousName}, options: options{concurrency: []int{1, 10, 50}}}
	measure := func(scenario, step string, concurrency int, took float64) {
		r.Stages = append(r.Stages,
			&stage{System: holdfastName, Scenario: scenario, Name: step, Concurrency: concurrency, Add: []float64{took}},
			&stage{System: previousName, Scenario: scenario, Name: step, Concurrency: concurrency, Add: []float64{10}})
	}
	measure(inPlenty, amongPlenty, 1, 12)
	measure(inPlenty, amongPlenty, 10, 13)
	measure(inScarcity, asManyAsPods, 50, 13)
	measure(inScarcity, asManyAsPods+rebuilt, 50, 20)
	if got, want := r.suspects(), []suspect{{inPlenty, 10}, {inScarcity, 50}}; !slices.Equal(got, want) {
		t.Errorf("the suspects are %v, want %v", got, want)
	}
}
