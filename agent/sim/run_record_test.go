package sim

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// simRecord is the history of a run, with its figures. Any goroutine may add to it.
type simRecord struct {
	began time.Time
	steps int
	// prints is set if each line is printed at once.
	prints bool

	mu  sync.Mutex
	log []string
	// faults counts the faults and other events by their kind.
	faults map[string]int
	// complaint is the first violation that another goroutine than the director's has seen.
	complaint atomic.Pointer[string]
}

func (j *simRecord) logf(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.log = append(j.log, fmt.Sprintf("%5d %12s ", j.steps, time.Since(j.began))+fmt.Sprintf(format, args...))
	if j.prints {
		fmt.Println(j.log[len(j.log)-1])
	}
}

func (j *simRecord) count(kind string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.faults[kind]++
}

// countOnce counts a kind once in a run, and reports whether this was the first time.
func (j *simRecord) countOnce(kind string) (isFirst bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	isFirst, j.faults[kind] = j.faults[kind] == 0, 1
	return isFirst
}

// complain makes the run fail at the next check.
func (j *simRecord) complain(format string, args ...any) {
	j.complaint.CompareAndSwap(nil, new(fmt.Sprintf(format, args...)))
}

func (h *sim) checkComplaints() {
	if text := h.complaint.Load(); text != nil {
		h.fail("%s", *text)
	}
}
