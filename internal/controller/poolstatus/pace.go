package poolstatus

import "time"

const (
	// reconcileBatchDelay is how long changes are collected before a pool is reconciled.
	reconcileBatchDelay = 50 * time.Millisecond
	// gatherInterval is the time from a status write to the next one while changes keep coming. So a thousand
	// pods that start at once cost only a few writes.
	gatherInterval = time.Second
	// burstEndGap is the time without an allocation change after which a burst counts as ended. The first
	// change of a burst and its end are written promptly, because scripts start or delete a few pods and then
	// read the pool's status at once.
	burstEndGap = 200 * time.Millisecond
	// maxPromptWrites limits the prompt writes of a pool whose pods trickle in, so that each of them looks
	// like a new burst. The pool regains one prompt write per gatherInterval.
	maxPromptWrites = 5
	// slowGatherInterval replaces gatherInterval once a pool has lacked prompt writes for slowGatherAfter. The
	// writes that this saves make up for the prompt writes.
	slowGatherInterval = 2 * time.Second
	slowGatherAfter    = 3 * time.Second
)

// writePacer decides which allocation changes of a pool are written promptly. An allocation change means that
// a pod got or lost an address. The zero value describes a quiet pool.
type writePacer struct {
	lastChange time.Time
	// changesInBurst counts the changes since the last pause of burstEndGap.
	changesInBurst int
	// tokens is a token bucket of prompt writes. throttledSince is when a prompt write was first denied, or
	// zero if the last one was granted.
	tokens         float64
	throttledSince time.Time
	// burstEnd queues the pool when its burst ends.
	burstEnd *time.Timer
}

// recordChange records an allocation change. It reports whether the change is the first of a burst, and
// whether it is written promptly: the first change at once, and the others together when the burst ends.
func (p *writePacer) recordChange(now time.Time) (first, prompt bool) {
	pause := now.Sub(p.lastChange)
	p.lastChange, p.tokens = now, min(maxPromptWrites, p.tokens+pause.Seconds()/gatherInterval.Seconds())
	if pause >= burstEndGap {
		p.changesInBurst = 0
	}
	p.changesInBurst++
	if p.changesInBurst <= 2 { // The second change takes the token for the end of the burst.
		p.takeToken(now)
	}
	return p.changesInBurst == 1, p.throttledSince.IsZero()
}

// takeToken grants or denies a prompt write. A denial empties the bucket, so that no token accrues while pods
// keep trickling in.
func (p *writePacer) takeToken(now time.Time) {
	if p.tokens >= 1 {
		p.tokens, p.throttledSince = p.tokens-1, time.Time{}
		return
	}
	p.tokens = 0
	if p.throttledSince.IsZero() {
		p.throttledSince = now
	}
}

// gatherDelay returns how long a change that is not written promptly waits for further changes.
func (p *writePacer) gatherDelay(now, lastWrite time.Time) time.Duration {
	interval := gatherInterval
	throttled := !p.throttledSince.IsZero() && now.Sub(p.lastChange) < gatherInterval
	if throttled && now.Sub(p.throttledSince) >= slowGatherAfter {
		interval = slowGatherInterval
	}
	return max(interval-now.Sub(lastWrite), reconcileBatchDelay)
}

// enqueue queues a pool. A changed spec is reconciled promptly, because pods wait for its survey. Other
// changes are gathered.
func (r *reconciler) enqueue(pool string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	pacer, lastWrite := r.writePacers[pool], r.lastStatusWrite[pool]
	delay := pacer.gatherDelay(time.Now(), lastWrite)
	if r.specSeenAt[pool].After(lastWrite) {
		delay = reconcileBatchDelay
	}
	r.queue.AddAfter(pool, delay)
}

// enqueueAllocationChange queues a pool in which a pod got or lost an address. A prompt write does not depend
// on how recently the pool's counts or conditions were written.
func (r *reconciler) enqueueAllocationChange(pool string) {
	r.enqueue(pool)
	enqueuePromptly := func() { r.queue.AddAfter(pool, reconcileBatchDelay) } // The earlier of two delays wins.
	r.mu.Lock()
	defer r.mu.Unlock()
	pacer := r.writePacers[pool]
	switch first, prompt := pacer.recordChange(time.Now()); {
	case !prompt:
	case first:
		enqueuePromptly()
	case pacer.burstEnd == nil:
		pacer.burstEnd = time.AfterFunc(burstEndGap, enqueuePromptly)
	default:
		pacer.burstEnd.Reset(burstEndGap)
	}
	r.writePacers[pool] = pacer
}
