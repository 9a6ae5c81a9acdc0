package main

import (
	"slices"
	"testing"
)

func TestCommandOfTheEnvironmentIsForCallsWithoutArguments(t *testing.T) {
	if got := argsWithFallbackCommand([]string{"holdfast"}, "install-crds --timeout=1m"); !slices.Equal(got, []string{"holdfast", "install-crds", "--timeout=1m"}) {
		t.Error(got)
	}
	if got := argsWithFallbackCommand([]string{"holdfast", "journal"}, "install-crds"); !slices.Equal(got, []string{"holdfast", "journal"}) {
		t.Error(got)
	}
}
