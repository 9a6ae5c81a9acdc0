package lessee

// Phase names what is happening to a leased address. Each phase belongs to one [State].
type Phase string

// These are the phases of an entry. Beside the transitions of the states in the package comment, they have these:
//
//	Retained, or free    -> Prepared             an early round. A free address is placed ahead ([Entry].Ahead)
//	Prepared             -> Answered             ADD
//	Prepared             -> Retained             GiveUp; Unrequested instead if it was placed ahead
//	Retained             -> Unrequested          Evict
//	Unrequested          -> Cooling              Tidy withdraws the pin
//	Placing              -> GivenUp              DEL
//	GivenUp              -> Placing              the identity's next ADD
//	GivenUp              -> Retained, Cooling    Tidy, after a minute
//	Answered             -> AdoptionInterrupted  the last DEL while Adopt pins the address; then like GivenUp
//	AdoptionInterrupted  -> Answered             the pod's next sandbox
//	Answered             -> InConflict           SetAside; through Unrequested if the address is pinned
//	SandboxUnknown       -> Retained, Cooling    the end of the pod
const (
	// PhaseFree is the phase of the zero Entry.
	PhaseFree Phase = ""
	// PhasePrepared means that an early round has assigned the address, and no ADD has asked for it yet.
	PhasePrepared Phase = "prepared"
	// PhaseAnswered means that a known sandbox has the address, so that a DEL can release it.
	PhaseAnswered Phase = "answered"
	// PhaseSandboxUnknown means that the address was in use when the journal was lost. It is released when
	// its pod ends.
	PhaseSandboxUnknown Phase = "sandboxUnknown"
	// PhasePlacing means that an ADD is pinning a new address, and writing it to the SpiderEndpoint.
	PhasePlacing Phase = "placing"
	// PhaseGivenUp means that the pinning of a new address is unfinished, and no sandbox waits for it any
	// more. The pin may exist, and the pod's successor may finish the work.
	PhaseGivenUp Phase = "givenUp"
	// PhaseUnrequested means that the address was given up by [Lessee.Evict] or [Lessee.SetAside], or was pinned in advance for an
	// ADD that will not come.
	PhaseUnrequested Phase = "unrequested"
	// PhaseAdoptionInterrupted means that the sandbox ended while [Lessee.Adopt] was pinning its address.
	PhaseAdoptionInterrupted Phase = "adoptionInterrupted"
	// PhaseRetained means that a known pod had the address on this node, and it stays pinned for that pod or
	// its successor.
	PhaseRetained Phase = "retained"
	// PhaseRetainedUnconfirmed means that the address is kept for a future pod, but the entry has no pod UID.
	// That is so just before this node takes the lease over, for example. An ADD has to confirm pin and lease
	// first.
	PhaseRetainedUnconfirmed Phase = "retainedUnconfirmed"
	// PhaseCooling means that the address cools down for the full time.
	PhaseCooling Phase = "cooling"
	// PhaseAwaitingSandbox means that the address cools down until its last sandboxes are seen to be gone.
	PhaseAwaitingSandbox Phase = "awaitingSandbox"
	// PhaseInConflict means that the address is in quarantine because an external host uses it.
	PhaseInConflict Phase = "inConflict"
	// PhaseYielding means that an update which ends the lease may be in flight.
	PhaseYielding Phase = "yielding"
)

// state returns the state to which the phase belongs, or an empty one for [PhaseFree].
func (p Phase) state() State {
	switch p {
	case PhasePrepared, PhaseAnswered, PhaseSandboxUnknown:
		return Assigned
	case PhasePlacing, PhaseGivenUp, PhaseUnrequested, PhaseAdoptionInterrupted:
		return Placing
	case PhaseRetained, PhaseRetainedUnconfirmed:
		return Retained
	case PhaseCooling, PhaseAwaitingSandbox, PhaseInConflict:
		return Cooling
	case PhaseYielding:
		return Yielding
	}
	return ""
}

// Enter sets the phase of the entry, and its state.
func (e *Entry) Enter(p Phase) { e.Phase, e.State = p, p.state() }

// phaseWithSandbox returns the phase of an assigned address whose latest sandbox is container.
func phaseWithSandbox(container string) Phase {
	switch container {
	case "":
		return PhasePrepared
	case UnknownSandbox:
		return PhaseSandboxUnknown
	}
	return PhaseAnswered
}

// isUnrequested reports whether the identity loses the address unless an ADD asks for it.
func (e *Entry) isUnrequested() bool { return e.Ahead || e.Evicted }

// Prepared reports whether the entry is in [PhasePrepared].
func (e *Entry) Prepared() bool { return e.Phase == PhasePrepared }

// InUse reports whether a sandbox has the address, whether it is known or not.
func (e *Entry) InUse() bool { return e.State == Assigned && !e.Prepared() }

// Answered reports whether the entry is in [PhaseAnswered].
func (e *Entry) Answered() bool { return e.Phase == PhaseAnswered }

// GivenUp reports whether the address was released, for whichever reason, before the writes of its pin and
// SpiderEndpoint had finished. The pin may still exist.
func (e *Entry) GivenUp() bool { return e.State == Placing && e.Phase != PhasePlacing }

// InConflict reports whether an external host was seen to use the address ([PhaseInConflict]). No pod gets the
// address until its quarantine ends.
func (e *Entry) InConflict() bool { return e.Phase == PhaseInConflict }

// AwaitsSandbox reports whether the entry is in [PhaseAwaitingSandbox], so that [Lessee.EndRest] may end its
// cool-down. The full cool-down applies if the sandboxes' network namespaces are unknown, if the address is
// kept for the next sandbox of its pod, or if it is in conflict.
func (e *Entry) AwaitsSandbox() bool { return e.Phase == PhaseAwaitingSandbox }
