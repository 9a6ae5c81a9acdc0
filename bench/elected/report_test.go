package main

import (
	"strings"
	"testing"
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
