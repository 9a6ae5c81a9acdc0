package kube

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
)

// server returns a client of an API server that stores events, and the requests that it gets.
func server(t *testing.T) (*Clients, <-chan string) {
	t.Helper()
	requests := make(chan string, 100)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		stored := &corev1.Event{APIVersion: "v1", Kind: "Event"}
		if r.Method == http.MethodPost {
			if body, err := io.ReadAll(r.Body); err != nil {
				t.Error(err)
			} else if _, _, err := scheme.Codecs.UniversalDeserializer().Decode(body, nil, stored); err != nil {
				t.Error(err)
			}
		}
		stored.Name = "stored"
		w.Header().Set("Content-Type", "application/json")
		if err := json.NewEncoder(w).Encode(stored); err != nil {
			t.Error(err)
		}
		requests <- r.Method + " " + r.URL.Path
	}))
	t.Cleanup(s.Close)
	client, err := New(&rest.Config{Host: s.URL, QPS: -1}, s.Client())
	if err != nil {
		t.Fatal(err)
	}
	return client, requests
}

// expect returns after the next request, and fails unless it is the one that is wanted.
func expect(t *testing.T, requests <-chan string, want string) {
	t.Helper()
	select {
	case got := <-requests:
		if got != want {
			t.Errorf("the request is %s, want %s", got, want)
		}
	case <-time.After(time.Minute):
		t.Fatalf("there is no request %s", want)
	}
}

func TestRepeatedEventIsCounted(t *testing.T) {
	client, requests := server(t)
	r := NewEventRecorder(t.Context(), client, "worker-1")
	for _, want := range []string{"POST /api/v1/namespaces/default/events", "PATCH /api/v1/namespaces/default/events/stored"} {
		r.Event(PodReference("default", "web-0", "u"), corev1.EventTypeWarning, "Reason", "message")
		expect(t, requests, want)
	}
}

func TestEventOfAClusterScopedObjectIsInTheDefaultNamespace(t *testing.T) {
	client, requests := server(t)
	NewEventRecorder(t.Context(), client, "worker-1").Event(NodeReference("worker-1", "u"), corev1.EventTypeWarning, "Reason", "message")
	expect(t, requests, "POST /api/v1/namespaces/default/events")
}

// client-go would let the twenty-sixth event of an object wait for five minutes.
func TestNewProblemOfANodeIsNamedAfterManyEvents(t *testing.T) {
	client, requests := server(t)
	r, node := NewEventRecorder(t.Context(), client, "worker-1"), NodeReference("worker-1", "u")
	for range 25 {
		r.Event(node, corev1.EventTypeWarning, "SandboxLeft", "message")
		<-requests
	}
	r.Event(node, corev1.EventTypeWarning, "ForwardingOff", "message")
	expect(t, requests, "POST /api/v1/namespaces/default/events")
}

func TestNodeGetsANewBudgetForTheSameEventWithinHalfAMinute(t *testing.T) {
	for kind, renewed := range map[string]bool{"Node": true, "Pod": false} {
		first := &corev1.Event{InvolvedObject: corev1.ObjectReference{Kind: kind}, LastTimestamp: metav1.Now()}
		later := first.DeepCopy()
		later.LastTimestamp.Time = first.LastTimestamp.Add(25 * time.Second)
		if got := rateLimitKey(first) != rateLimitKey(later); got != renewed {
			t.Errorf("a %s gets a new budget: %t, want %t", kind, got, renewed)
		}
	}
}
