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
}

func TestLargestClusterHasTheSizeThatTheManualNames(t *testing.T) {
	var text strings.Builder
	if err := (report{{pods: 150_000}}).print(&text); err != nil || !strings.Contains(text.String(), "5000, 10000, 1000") {
		t.Errorf("%v:\n%s", err, &text)
	}
}
