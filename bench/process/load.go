package process

import (
	"context"
	"fmt"
	"os"
	"time"
)

// CoreTimes is how the host's cores have spent their time since the boot, in ticks (/proc/stat in proc(5)).
type CoreTimes struct {
	// stolen is the time in which a core had work, but the hypervisor ran another virtual machine.
	busy, stolen int
}

// ReadCoreTimes returns the current times, or zeros if they are unavailable.
func ReadCoreTimes() CoreTimes {
	var user, nice, system, idle, waiting, interrupts, softInterrupts, stolen int
	if stat, err := os.ReadFile("/proc/stat"); err == nil {
		_, _ = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &waiting, &interrupts, &softInterrupts, &stolen)
	}
	return CoreTimes{busy: user + nice + system + interrupts + softInterrupts, stolen: stolen}
}

// StolenSince returns the share of the time with work to do that the hypervisor has withheld since an earlier reading.
func (t CoreTimes) StolenSince(earlier CoreTimes) float64 {
	stolen := t.stolen - earlier.stolen
	return float64(stolen) / float64(max(stolen+t.busy-earlier.busy, 1))
}

// BusyCores returns how many of the host's cores work during the next period, on average.
func BusyCores(period time.Duration) float64 {
	before, began := ReadCoreTimes(), time.Now()
	time.Sleep(period)
	return float64(ReadCoreTimes().busy-before.busy) / ticks / time.Since(began).Seconds()
}

// AwaitIdle returns when at most this many cores have worked for a tenth of a second, or after limit.
func AwaitIdle(ctx context.Context, cores float64, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for ctx.Err() == nil && BusyCores(100*time.Millisecond) > cores {
	}
}
