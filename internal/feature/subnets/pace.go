package subnets

import "time"

// A quiet SpiderSubnet gets up to immediateWrites status writes without delay, because scripts create a pool and
// then look for free addresses at once. Further changes are gathered into one write per writeInterval.
const (
	immediateWrites = 4
	writeInterval   = 500 * time.Millisecond
)

// pace is a token bucket for the status writes of one SpiderSubnet. The zero value is a full bucket.
type pace struct{ fullAt time.Time }

// delay returns how long the next write has to wait. The result is not positive if it need not wait.
func (p pace) delay(now time.Time) time.Duration {
	return max(p.fullAt.Sub(now), 0) - (immediateWrites-1)*writeInterval
}

// afterWrite returns the bucket after one more write.
func (p pace) afterWrite(now time.Time) pace {
	return pace{fullAt: now.Add(max(p.fullAt.Sub(now), 0) + writeInterval)}
}
