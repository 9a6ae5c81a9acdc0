package process

import (
	"context"
	"fmt"
	"os"
	"time"
)

// busyTicks returns the time that all cores have worked since the boot (/proc/stat in proc(5)), or 0 if it is
// unavailable.
func busyTicks() int {
	var user, nice, system, idle, waiting, interrupts, softInterrupts int
	if stat, err := os.ReadFile("/proc/stat"); err == nil {
		_, _ = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &waiting, &interrupts, &softInterrupts)
	}
	return user + nice + system + interrupts + softInterrupts
}

// BusyCores returns how many of the host's cores work during the next period, on average.
func BusyCores(period time.Duration) float64 {
	before, began := busyTicks(), time.Now()
	time.Sleep(period)
	return float64(busyTicks()-before) / ticks / time.Since(began).Seconds()
}

// AwaitIdle returns when at most this many cores have worked for a tenth of a second, or after limit.
func AwaitIdle(ctx context.Context, cores float64, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for ctx.Err() == nil && BusyCores(100*time.Millisecond) > cores {
	}
}
