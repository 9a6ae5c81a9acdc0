package endpoints

import (
	"sync"
	"time"
)

const (
	// burstGap is the time without any pod start after which a burst of pod starts counts as ended.
	burstGap = 500 * time.Millisecond
	// maxBurstDelay is the longest time that SpiderEndpoint writes wait for a burst of pod starts to end. If
	// the burst outlasts this time, the pending writes are spread over a second period of this length.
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

// pauseAfterWrite returns the pause after a SpiderEndpoint write, given the number of waiting writes. During
// a burst of pod starts, the pauses make the writes keep pace with the starts. Each write then follows its
// pod's start by about [maxBurstDelay].
func (b *burst) pauseAfterWrite(now time.Time, waiting int) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return min(b.lastStart.Add(burstGap).Sub(now), maxBurstDelay/time.Duration(waiting+1))
}
