package reconcile

import (
	"maps"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// lastingEventInterval is how often the event about a lasting problem is repeated. By default, the API server
// deletes an event after an hour.
const lastingEventInterval = 30 * time.Minute

// LastingEvent is an event about a problem that every reconcile finds again.
type LastingEvent struct {
	object          corev1.ObjectReference
	reason, message string
}

// Warning returns the event about a problem of an object.
func Warning(object corev1.ObjectReference, reason, message string) LastingEvent {
	return LastingEvent{object, reason, message}
}

// LastingEvents records an event when a problem begins, and then at long intervals. An event for each
// reconcile would use up client-go's rate limit for the object, and other events would be dropped.
type LastingEvents struct {
	events record.EventRecorder

	mu sync.Mutex
	// recordedAt has, for each topic, the time at which each of its current events was last recorded.
	recordedAt map[string]map[LastingEvent]time.Time
}

// NewLastingEvents returns a LastingEvents that has recorded nothing yet.
func NewLastingEvents(events record.EventRecorder) *LastingEvents {
	return &LastingEvents{events: events, recordedAt: map[string]map[LastingEvent]time.Time{}}
}

// Set replaces the current events of a topic, and records the events that are new or due again.
func (l *LastingEvents) Set(topic string, current ...LastingEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	before := l.recordedAt[topic]
	if len(current) == 0 {
		delete(l.recordedAt, topic)
		return
	}
	times := make(map[LastingEvent]time.Time, len(current))
	for _, e := range current {
		if times[e] = before[e]; time.Since(before[e]) >= lastingEventInterval {
			l.events.Event(&e.object, corev1.EventTypeWarning, e.reason, e.message)
			times[e] = time.Now()
		}
	}
	l.recordedAt[topic] = times
}

// Topics returns the topics that have current events.
func (l *LastingEvents) Topics() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.recordedAt))
}

// PoolReference returns the subject of an event about a pool.
func PoolReference(pool *v2beta1.SpiderIPPool) *corev1.ObjectReference {
	return &corev1.ObjectReference{APIVersion: v2beta1.GroupVersion().String(), Kind: "SpiderIPPool", Name: pool.Name, UID: pool.UID}
}
