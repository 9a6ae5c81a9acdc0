package lessee

// NamePhase gives an entry its phase if a release has written it that stores only the state. Such a release shows the
// phase by which fields are empty. It can read today's entries after a rollback, so they still follow that pattern.
func (e *Entry) NamePhase() {
	if e.Phase == PhaseFree {
		e.Phase = e.phaseByFields()
	}
}

func (e *Entry) phaseByFields() Phase {
	hasSandbox, hasPod := e.Container != "", e.Owner.PodUID != ""
	switch e.State {
	case Assigned:
		return phaseWithSandbox(e.Container)
	case Placing:
		switch {
		case hasSandbox:
			return PhasePlacing
		case e.isUnrequested() && !hasPod:
			return PhaseUnrequested
		case e.Together > 0:
			return PhaseAdoptionInterrupted
		}
		return PhaseGivenUp
	case Retained:
		if hasPod {
			return PhaseRetained
		}
		return PhaseRetainedUnconfirmed
	case Cooling:
		switch {
		case hasSandbox && !hasPod:
			return PhaseInConflict
		case len(e.Netns) > 0 && e.Since.Equal(e.Began): // A longer cool-down has a later Since.
			return PhaseAwaitingSandbox
		}
		return PhaseCooling
	case Yielding:
		return PhaseYielding
	}
	return PhaseFree
}
