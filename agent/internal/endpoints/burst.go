package endpoints

import (
	"sync"
	"time"
)

const (
	// podStartBurstEndGap is the time without any pod start after which a burst of pod starts counts as ended.
	podStartBurstEndGap = 500 * time.Millisecond
	// maxWriteDelayDuringBurst is the longest time that SpiderEndpoint writes wait for a burst of pod starts
	// to end. If the burst outlasts this time, the pending writes are spread over a second period of this
	// length.
	maxWriteDelayDuringBurst = 10 * time.Second
)

// podStartBurst tracks a series of pods that start in quick succession. Endpoint writes wait until the burst
// ends: a write costs the API server and the agent more than all other work of an ADD, and would delay the
// next pod's ADD.
type podStartBurst struct {
	mu                    sync.Mutex
	firstStart, lastStart time.Time
}

// recordPodStart records the start of a pod.
func (b *podStartBurst) recordPodStart(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.lastStart) >= podStartBurstEndGap {
		b.firstStart = now
	}
	b.lastStart = now
}

// remainingWriteDelay returns how long endpoint writes still have to wait.
func (b *podStartBurst) remainingWriteDelay(now time.Time) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return min(b.lastStart.Add(podStartBurstEndGap).Sub(now), b.firstStart.Add(maxWriteDelayDuringBurst).Sub(now))
}

// pauseAfterWrite returns the pause after a SpiderEndpoint write, given the number of waiting writes. During
// a burst of pod starts, the pauses make the writes keep pace with the starts. Each write then follows its
// pod's start by about [maxWriteDelayDuringBurst].
func (b *podStartBurst) pauseAfterWrite(now time.Time, waiting int) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return min(b.lastStart.Add(podStartBurstEndGap).Sub(now), maxWriteDelayDuringBurst/time.Duration(waiting+1))
}
