package endpoints

import (
	"slices"
	"sync"
	"time"
)

const (
	// podBurstEndGap is the time in which no pod starts or leaves, after which a burst counts as ended.
	podBurstEndGap = 500 * time.Millisecond
	// maxPromptPods is how many pods in a row get their SpiderEndpoints after only promptWriteDelay. Scripts
	// start a few pods, and then read their endpoints or their pool's status at once. The short delay lets
	// a dense burst show itself before its first write.
	maxPromptPods    = 4
	promptWriteDelay = 25 * time.Millisecond
	// maxWriteDelayDuringBurst is the longest time that SpiderEndpoint writes wait for a burst of pod starts
	// to end. If the burst outlasts this time, the pending writes are spread over a second period of this
	// length.
	maxWriteDelayDuringBurst = 10 * time.Second
)

// podBurst tracks a series of pods that start or leave in quick succession. Once the series has more than
// [maxPromptPods] pods, endpoint writes wait until it ends: a write costs the API server and the agent more
// than all other work of an ADD or DEL, and would delay that of the next pod.
type podBurst struct {
	mu          sync.Mutex
	first, last time.Time
	// firstPods has the queue keys of the first pods in the series, at most one more than maxPromptPods.
	firstPods []string
}

// recordPod records a CNI ADD, or the last CNI DEL, of the pod with this queue key.
func (b *podBurst) recordPod(now time.Time, key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.last) >= podBurstEndGap {
		b.first, b.firstPods = now, b.firstPods[:0]
	}
	b.last = now
	if len(b.firstPods) <= maxPromptPods && !slices.Contains(b.firstPods, key) {
		b.firstPods = append(b.firstPods, key)
	}
}

// remainingWriteDelay returns how long the write for a queue key still has to wait. Even among few pods, a
// pod that expects a further CNI ADD waits for the series to end, so that one write has all its interfaces.
func (b *podBurst) remainingWriteDelay(now time.Time, key string, expectsFurtherAdd func(key string) bool) time.Duration {
	b.mu.Lock()
	first, last := b.first, b.last
	few, starting := len(b.firstPods) <= maxPromptPods, slices.Contains(b.firstPods, key)
	b.mu.Unlock()
	incomplete := few && starting && expectsFurtherAdd(key)
	gap := podBurstEndGap
	if few && !incomplete {
		gap = promptWriteDelay
	}
	return min(last.Add(gap).Sub(now), first.Add(maxWriteDelayDuringBurst).Sub(now))
}

// pauseAfterWrite returns the pause after a SpiderEndpoint write, given the number of waiting writes. During
// a long burst of pod starts, the pauses make the writes keep pace with the starts. Each write then follows
// its pod's start by about [maxWriteDelayDuringBurst].
func (b *podBurst) pauseAfterWrite(now time.Time, waiting int) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now.Sub(b.first) < maxWriteDelayDuringBurst {
		return 0
	}
	return min(b.last.Add(podBurstEndGap).Sub(now), maxWriteDelayDuringBurst/time.Duration(waiting+1))
}
