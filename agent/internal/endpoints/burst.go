package endpoints

import (
	"sync"
	"time"
)

const (
	// burstGap is how long no pod must start for a burst to count as ended.
	burstGap = 500 * time.Millisecond
	// maxBurstDelay is the longest time that endpoint writes wait for a burst to end. If the burst lasts
	// longer, the pending writes are spread over the same duration again.
	maxBurstDelay = 10 * time.Second
)

// burst tracks a series of pods that start in quick succession. Endpoint writes wait until the burst ends: a
// write costs the API server and the agent more than all other work of an ADD, and would delay the next pod's
// ADD.
type burst struct {
	mu                    sync.Mutex
	firstStart, lastStart time.Time
}

// recordStart records the start of a pod.
func (b *burst) recordStart(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.lastStart) >= burstGap {
		b.firstStart = now
	}
	b.lastStart = now
}

// remainingDelay returns how long endpoint writes still have to wait.
func (b *burst) remainingDelay(now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return min(b.lastStart.Add(burstGap).Sub(now), b.firstStart.Add(maxBurstDelay).Sub(now))
}

// pauseAfterWrite returns the pause after an endpoint write, given the number of waiting writes. During a
// burst, endpoints are then written at the rate at which pods start, about maxBurstDelay later.
func (b *burst) pauseAfterWrite(now time.Time, waiting int) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return min(b.lastStart.Add(burstGap).Sub(now), maxBurstDelay/time.Duration(waiting+1))
}
