package cni

import (
	"strings"
	"testing"
)

func TestOnlyAnAddressThatNoPodNeedsIsToBeReserved(t *testing.T) {
	for reason, want := range map[string]bool{quarantinedReason: true, "the pod needs this address": false} {
		if text := conflictError(nil, reason).Error(); strings.Contains(text, "SpiderReservedIP") != want {
			t.Error(text)
		}
	}
}
