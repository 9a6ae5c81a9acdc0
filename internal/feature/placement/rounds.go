package placement

import (
	"crypto/sha256"
	"maps"
	"slices"
	"time"
)

// A successor is misplaced again if the API server does not reach the webhook, or if a scheduler ignores affinity. So
// the pods of one owner are deleted in a few rounds, with growing pauses.
const (
	maxRounds   = 5
	firstPause  = 15 * time.Second
	pauseFactor = 4
	// roundsLifetime is how long rounds are remembered after the last misplaced pod. It exceeds maxRecheckDelay.
	roundsLifetime = time.Hour
)

// demand identifies the pods of one owner that need the same nodes. A corrected pool makes a new demand.
type demand struct {
	owner string
	needs [sha256.Size]byte
}

// round is the latest round of a demand.
type round struct {
	number int
	// newestPod is the latest creation of a pod that belongs to the round, by the API server's clock.
	newestPod time.Time
	// pause is the least time from began to the next round.
	pause        time.Duration
	began, asked time.Time
}

// rounds limits the deletions. A demand without a round has one with the number 0.
type rounds struct {
	latest map[demand]*round
	swept  time.Time
}

// admit returns how long the deletion of a pod has to wait, or that its demand has no round left. A new round
// includes the pods that were created up to newestPod.
func (r *rounds) admit(d demand, created, newestPod, now time.Time) (wait time.Duration, isOver bool) {
	if now.Sub(r.swept) > time.Minute {
		r.swept = now
		maps.DeleteFunc(r.latest, func(_ demand, last *round) bool { return now.Sub(last.asked) > roundsLifetime })
	}
	if r.latest[d] == nil {
		r.latest[d] = &round{}
	}
	last := r.latest[d]
	last.asked = now
	switch wait = last.began.Add(last.pause).Sub(now); {
	case last.number > 0 && !created.After(last.newestPod):
		return 0, false
	case last.number == maxRounds:
		return 0, true
	case wait > 0:
		return wait, false
	}
	last.number, last.began, last.pause = last.number+1, now, max(firstPause, last.pause*pauseFactor)
	last.newestPod = slices.MaxFunc([]time.Time{created, newestPod}, time.Time.Compare)
	return 0, false
}
