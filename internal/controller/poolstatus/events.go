package poolstatus

import (
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/record"
)

// lastingEventInterval is how often the event about a lasting problem is repeated. By default, the API server
// deletes an event after an hour.
const lastingEventInterval = 30 * time.Minute

// lastingEvent is an event about a problem that every reconcile finds again.
type lastingEvent struct {
	object                corev1.ObjectReference
	kind, reason, message string
}

// lastingEventRecorder records an event when a problem begins, and then at long intervals. An event for each
// reconcile would use up client-go's rate limit for the object, and other events would be dropped.
type lastingEventRecorder struct {
	events record.EventRecorder

	mu sync.Mutex
	// recordedAt has, for each topic, the time at which each of its current events was last recorded.
	recordedAt map[string]map[lastingEvent]time.Time
}

// setEvents replaces the current events of a topic, and records the events that are new or due again.
func (l *lastingEventRecorder) setEvents(topic string, current ...lastingEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.recordedAt[topic]
	if len(current) == 0 {
		delete(l.recordedAt, topic)
		return
	}
	times := make(map[lastingEvent]time.Time, len(current))
	for _, e := range current {
		if times[e] = before[e]; time.Since(before[e]) >= lastingEventInterval {
			l.events.Event(&e.object, e.kind, e.reason, e.message)
			times[e] = time.Now()
		}
	}
	l.recordedAt[topic] = times
}
