package lessee_test

import (
	"encoding/json"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestEntryOfAnEarlierReleaseGetsItsPhase(t *testing.T) {
	const pod, began = `"owner":{"podUID":"u"}`, `"since":"2026-01-01T00:00:00Z","began":"2026-01-01T00:00:00Z"`
	for stored, want := range map[string]lessee.Phase{
		``:                          lessee.PhaseFree,
		`"state":"assigned",` + pod: lessee.PhasePrepared,
		`"state":"assigned","container":"c",` + pod:                          lessee.PhaseAnswered,
		`"state":"assigned","container":"?",` + pod:                          lessee.PhaseSandboxUnknown,
		`"state":"placing","container":"c",` + pod:                           lessee.PhasePlacing,
		`"state":"placing",` + pod:                                           lessee.PhaseGivenUp,
		`"state":"placing","ahead":true,` + pod:                              lessee.PhaseGivenUp,
		`"state":"placing","ahead":true`:                                     lessee.PhaseUnrequested,
		`"state":"placing","ahead":true,"together":1`:                        lessee.PhaseUnrequested, // The address was evicted.
		`"state":"placing","together":1,` + pod:                              lessee.PhaseAdoptionInterrupted,
		`"state":"retained",` + pod:                                          lessee.PhaseRetained,
		`"state":"retained"`:                                                 lessee.PhaseRetainedUnconfirmed,
		`"state":"cooling",` + began + `,` + pod:                             lessee.PhaseCooling,
		`"state":"cooling","netns":{"c":"n"},` + began:                       lessee.PhaseAwaitingSandbox,
		`"state":"cooling","netns":{"c":"n"},"since":"2026-01-01T00:00:09Z"`: lessee.PhaseCooling,
		`"state":"cooling","container":"c"`:                                  lessee.PhaseInConflict,
		`"state":"cooling","phase":"inConflict"`:                             lessee.PhaseInConflict, // A name goes before the fields.
		`"state":"yielding"`:                                                 lessee.PhaseYielding,
	} {
		var e lessee.Entry
		err := json.Unmarshal([]byte("{"+stored+"}"), &e)
		var named lessee.Entry
		named.Enter(want)
		if e.NamePhase(); err != nil || e.Phase != want || e.State != named.State {
			t.Errorf("{%s} has phase %q, %v, want %q of state %q", stored, e.Phase, err, want, named.State)
		}
	}
}
