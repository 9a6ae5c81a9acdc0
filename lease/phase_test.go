package lease_test

import (
	"encoding/json"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
)

func TestEveryPhaseIsReadFromItsStoredForm(t *testing.T) {
	const pod, began = `"owner":{"podUID":"u"}`, `"since":"2026-01-01T00:00:00Z","began":"2026-01-01T00:00:00Z"`
	for stored, want := range map[string]lease.Phase{
		``:                          lease.PhaseFree,
		`"state":"assigned",` + pod: lease.PhasePrepared,
		`"state":"assigned","container":"c",` + pod:                          lease.PhaseAnswered,
		`"state":"assigned","container":"?",` + pod:                          lease.PhaseSandboxUnknown,
		`"state":"placing","container":"c",` + pod:                           lease.PhasePlacing,
		`"state":"placing",` + pod:                                           lease.PhaseGivenUp,
		`"state":"placing","ahead":true,` + pod:                              lease.PhaseGivenUp,
		`"state":"placing","ahead":true`:                                     lease.PhaseUnrequested,
		`"state":"placing","ahead":true,"together":1`:                        lease.PhaseUnrequested, // The address was evicted.
		`"state":"placing","together":1,` + pod:                              lease.PhaseAdoptionInterrupted,
		`"state":"retained",` + pod:                                          lease.PhaseRetained,
		`"state":"retained"`:                                                 lease.PhaseRetainedUnconfirmed,
		`"state":"cooling",` + began + `,` + pod:                             lease.PhaseCooling,
		`"state":"cooling","netns":{"c":"n"},` + began:                       lease.PhaseAwaitingSandbox,
		`"state":"cooling","netns":{"c":"n"},"since":"2026-01-01T00:00:09Z"`: lease.PhaseCooling,
		`"state":"cooling","container":"c"`:                                  lease.PhaseInConflict,
		`"state":"yielding"`:                                                 lease.PhaseYielding,
	} {
		var e lease.Entry
		if err := json.Unmarshal([]byte("{"+stored+"}"), &e); err != nil || e.Phase() != want {
			t.Errorf("{%s} has phase %d, %v, want %d", stored, e.Phase(), err, want)
		}
	}
}
