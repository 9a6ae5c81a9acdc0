// Package boundedtest measures what a tenant's text costs. It counts allocations, because they do not depend on
// the load of the host. They are those of the whole process, so a test that calls it must not be parallel.
package boundedtest

import (
	"runtime"
	"strings"
	"testing"
)

// AllocatesAtMost fails the test if work allocates more than a number of bytes.
func AllocatesAtMost(t testing.TB, limit int, work func()) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	if allocated := int(after.TotalAlloc - before.TotalAlloc); allocated > limit {
		t.Errorf("%d KiB were allocated, want at most %d KiB", allocated>>10, limit>>10)
	}
}

// LiveHeap returns the bytes of the heap that are still referenced.
func LiveHeap() int {
	runtime.GC()
	runtime.GC() // A sync.Pool keeps its buffers through one collection.
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// Fuzz fuzzes a parser, which must neither panic nor allocate out of proportion to its text. A text consists of
// a head, a part that is repeated, and a tail, because a fuzzer rarely finds a long text by itself. Each seed has
// these three, and is tried in several lengths.
func Fuzz(f *testing.F, parse func(t *testing.T, text string), seeds ...[3]string) {
	const longest, fixedCost, costPerByte = 256 << 10, 64 << 20, 256
	for _, seed := range seeds {
		for _, times := range []uint32{1, 200, 8000, longest} {
			f.Add(seed[0], seed[1], seed[2], times)
		}
	}
	f.Fuzz(func(t *testing.T, head, part, tail string, times uint32) {
		room := max(longest-len(head)-len(tail), 0) / max(len(part), 1)
		text := head + strings.Repeat(part, min(int(times), room)) + tail
		AllocatesAtMost(t, fixedCost+costPerByte*len(text), func() { parse(t, text) })
	})
}
