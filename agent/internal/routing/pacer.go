package routing

import "time"

// eventRepeatPeriod is how often the event about a lasting problem is repeated, because events expire.
const eventRepeatPeriod = 10 * time.Minute

// eventPacer decides when a periodic check records an event: as soon as a problem appears, also if the problem
// has been there before, and then once in each eventRepeatPeriod. The zero value is ready to use.
type eventPacer struct {
	// previous and current map the problems of the last and of the running check to the time of their event.
	previous, current map[string]time.Time
}

// isDue notes that the running check has found a problem, and reports whether it needs an event now.
func (p *eventPacer) isDue(problem string) bool {
	if _, noted := p.current[problem]; noted {
		return false
	}
	if p.current == nil {
		p.current = map[string]time.Time{}
	}
	recorded, lasts := p.previous[problem]
	due := !lasts || time.Since(recorded) >= eventRepeatPeriod
	if due {
		recorded = time.Now()
	}
	p.current[problem] = recorded
	return due
}

// endCheck forgets the problems that the running check has not found.
func (p *eventPacer) endCheck() { p.previous, p.current = p.current, nil }
