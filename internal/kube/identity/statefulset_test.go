package identity

import (
	"math"
	"testing"
)

func TestWindowWantsItsOrdinalsOnly(t *testing.T) {
	for _, test := range []struct {
		window  StatefulSetOrdinals
		ordinal int32
		want    bool
	}{
		{StatefulSetOrdinals{0, 2}, 0, true},
		{StatefulSetOrdinals{0, 2}, 1, true},
		{StatefulSetOrdinals{0, 2}, 2, false},
		{StatefulSetOrdinals{0, 0}, 0, false},
		{StatefulSetOrdinals{5, 2}, 4, false},
		{StatefulSetOrdinals{5, 2}, 5, true},
		{StatefulSetOrdinals{5, 2}, 6, true},
		{StatefulSetOrdinals{5, 2}, 7, false},
		{StatefulSetOrdinals{math.MaxInt32, 2}, math.MaxInt32, true}, // the sum overflows an int32
		{StatefulSetOrdinals{math.MaxInt32, 2}, 0, false},
	} {
		if got := test.window.Wants(test.ordinal); got != test.want {
			t.Errorf("%+v wants %d: %v, want %v", test.window, test.ordinal, got, test.want)
		}
	}
}

func TestPodNameSplitsAtItsLastDash(t *testing.T) {
	for _, test := range []struct {
		pod, name string
		ordinal   int32
		ok        bool
	}{
		{"test-sts-0", "test-sts", 0, true},
		{"web-10", "web", 10, true},
		{"a-1-2", "a-1", 2, true},
		{"web-2147483647", "web", math.MaxInt32, true},
		{"web-2147483648", "", 0, false},
		{"web-01", "", 0, false},
		{"web-+1", "", 0, false},
		{"web--1", "web-", 1, true},
		{"web-", "", 0, false},
		{"-1", "", 0, false},
		{"web", "", 0, false},
		{"web-7d4b9c-x2x4z", "", 0, false},
	} {
		name, ordinal, ok := SplitStatefulSetPodName(test.pod)
		if name != test.name || ordinal != test.ordinal || ok != test.ok {
			t.Errorf("%q: %q %d %v, want %q %d %v", test.pod, name, ordinal, ok, test.name, test.ordinal, test.ok)
		}
	}
}
