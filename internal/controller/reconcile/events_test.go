package reconcile

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/record"
)

func TestLastingProblemHasOneEventEachTimeItBegins(t *testing.T) {
	recorder := record.NewFakeRecorder(10)
	lasting := NewLastingEvents(recorder)
	problem := Warning(corev1.ObjectReference{}, "NoPart", "")
	for _, current := range [][]LastingEvent{{problem}, {problem}, nil, {problem}, {problem}} {
		lasting.Set("parts", current...)
	}
	if n := len(recorder.Events); n != 2 {
		t.Errorf("there are %d events, want 2", n)
	}
}
