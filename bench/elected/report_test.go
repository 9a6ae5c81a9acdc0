package main

import (
	"strings"
	"testing"
	"time"
)

func TestFigureThatGrowsFasterThanTheClusterFails(t *testing.T) {
	size := func(pods int, memory, time float64) figures {
		f := figures{pods: pods}
		f.add("memory", mebibytes, memory)
		f.add("time", seconds, time)
		return f
	}
	small := size(1500, 50, 0.01) // Such a time is noise.
	if err := (report{small, size(15_000, 600, 2)}).judge(); err != nil {
		t.Error(err)
	}
	err := report{small, size(15_000, 650, 2)}.judge()
	if want := "memory in MiB: 13.0 times as much for 10 times the pods (15000)"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if (report{small, size(15_000, 600, 3.5)}).judge() == nil {
		t.Error("a time may grow 17.5 times")
	}
}

func TestOnlyTimesMayGrowAsFastAsTheYardstick(t *testing.T) {
	for k, passes := range map[kind]bool{seconds: true, milliseconds: true, allocated: false, mebibytes: false, count: false} {
		size := func(pods int, value float64) figures {
			f := figures{pods: pods}
			f.add("yardstick", yardstick, value)
			f.add("figure", k, value)
			return f
		}
		if err := (report{size(1500, 100), size(15_000, 2000)}).judge(); (err == nil) != passes {
			t.Errorf("a figure%s that grows 20 times is judged %v", k.unit().name, err)
		}
	}
}

func TestOnlyAPhaseThatListsAllPodsMayLastAsThePagerDoes(t *testing.T) {
	passes := func(k kind, listings int) bool {
		size := func(pods int, value float64) figures {
			f := figures{pods: pods}
			f.add("pager", pagerYardstick, value)
			f.add("figure", k, value)
			f.shareListings(1, listings)
			return f
		}
		return report{size(1500, 100), size(15_000, 2000)}.judge() == nil
	}
	if listing, other, processor := passes(elapsed, 1), passes(elapsed, 0), passes(seconds, 1); !listing || other || processor {
		t.Errorf("20 times as much passes: %t with a listing, %t without, and %t for processor time", listing, other, processor)
	}
}

func TestTimeIsJudgedAtThePaceOfItsOwnPhase(t *testing.T) {
	judge := func(k kind, pace time.Duration) error {
		small, large := figures{pods: 1500}, figures{pods: 15_000}
		small.add("figure", k, 100)
		small.sharePace(0, time.Millisecond)
		large.add("figure", k, 1800)
		large.sharePace(0, pace)
		return report{small, large}.judge()
	}
	if err := judge(seconds, 2*time.Millisecond); err != nil {
		t.Errorf("on a machine that has slowed down: %v", err)
	}
	if judge(seconds, time.Millisecond) == nil || judge(count, 2*time.Millisecond) == nil {
		t.Error("a time may grow 18 times at the same pace, or the pace excuses a count")
	}
}

func TestRequestForOneObjectMayNotGrowWithTheCluster(t *testing.T) {
	for k, passes := range map[kind]bool{perObject: false, perCluster: true} {
		small, large := figures{pods: 1500}, figures{pods: 15_000}
		small.add("review", k, 200)
		large.add("review", k, 600)
		if err := (report{small, large}).judge(); (err == nil) != passes {
			t.Errorf("three times the allocations of kind %d are judged %v", k, err)
		}
	}
}

func TestPhaseMayListAllPodsTwice(t *testing.T) {
	size := func(pods, listings int) figures {
		f := figures{pods: pods}
		f.add("requests", count, float64(pods*listings))
		f.shareListings(0, listings)
		return f
	}
	for listings, passes := range map[int]bool{2: true, 3: false} {
		if err := (report{size(1500, 1), size(15_000, listings)}).judge(); (err == nil) != passes {
			t.Errorf("%d listings are judged %v", listings, err)
		}
	}
}

func TestLargestClusterHasTheSizeThatTheManualNames(t *testing.T) {
	var text strings.Builder
	if err := (report{{pods: 150_000}}).print(&text); err != nil || !strings.Contains(text.String(), "5000, 10000, 1000") {
		t.Errorf("%v:\n%s", err, &text)
	}
}
