package memapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/apimachinery/pkg/watch"
)

// Watch is the stream of events that answers a watch.
type Watch struct {
	// Pace may be set before the first read. It is called when events are due, may block, and returns how many of them
	// are sent now. Its error ends the watch: an error with a status is sent as the last event.
	Pace func(due int) (int, error)

	server   *Server
	resource *resource
	request  Request
	selected selector
	restores int
	ctx      context.Context
	end      context.CancelFunc
	// open ends when the client closes the watch.
	open  context.Context
	close context.CancelFunc

	// seen is the version up to which the changes have become events. due has the events that are not sent yet.
	seen   uint64
	due    [][]byte
	unread bytes.Buffer
}

func (s *Server) watch(ctx context.Context, r *resource, q Request) (*http.Response, error) {
	selected, err := r.parseSelector(q)
	if err != nil {
		return nil, err
	}
	from, streamsList := q.Query.Get("resourceVersion"), q.Query.Get("sendInitialEvents") == "true"
	if streamsList && s.NoStreamingLists {
		return nil, apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: "ListOptions"}, "",
			field.ErrorList{field.Forbidden(field.NewPath("sendInitialEvents"), "the feature gate WatchList is off")})
	}
	timeout, err := time.ParseDuration(cmp.Or(q.Query.Get("timeoutSeconds"), "1800") + "s")
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &Watch{server: s, resource: r, request: q, selected: selected, restores: s.past.restores, seen: s.version}
	w.ctx, w.end = context.WithTimeout(ctx, timeout)
	w.open, w.close = context.WithCancel(context.Background())
	switch version, known := s.parseResourceVersion(from); {
	case streamsList || from == "" || from == "0":
		for _, o := range selected.among(r.objects) {
			w.queue(watch.Added, o)
		}
	case known:
		w.seen = version
	default:
		w.fail(apierrors.NewResourceExpired("too old resource version"))
	}
	if streamsList {
		mark := clone(r.Empty)
		mark.GetObjectKind().SetGroupVersionKind(r.GroupVersionKind())
		mark.SetResourceVersion(s.resourceVersion(s.version))
		mark.SetAnnotations(map[string]string{metav1.InitialEventsAnnotationKey: "true"})
		w.queue(watch.Bookmark, mark)
	}
	response := answer(http.StatusOK, nil)
	response.Body = w
	return response, nil
}

func encodeEvent(kind watch.EventType, object json.RawMessage) []byte {
	return fmt.Appendf(nil, "{\"type\":%q,\"object\":%s}\n", kind, []byte(object))
}

// queue makes an event due. The caller holds the server's lock.
func (w *Watch) queue(kind watch.EventType, o Object) {
	w.due = append(w.due, encodeEvent(kind, w.server.textOf(o, w.request)))
}

func (w *Watch) fail(err error) {
	if _, ok := errors.AsType[*apierrors.StatusError](err); ok {
		w.unread.Write(encodeEvent(watch.Error, encode(statusOf(err))))
	}
	w.end()
}

// catchUp turns the new changes into events. It returns a channel that the next change closes.
func (w *Watch) catchUp() <-chan struct{} {
	s := w.server
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.restores != s.past.restores {
		w.due = nil
		w.end()
		return nil
	}
	for _, c := range w.resource.since(w.seen) {
		switch was, is := w.selected.matches(c.Was), w.selected.matches(c.Is); {
		case was && is:
			w.queue(watch.Modified, c.Is)
		case is:
			w.queue(watch.Added, c.Is)
		case was:
			last := clone(c.Was)
			last.SetResourceVersion(s.resourceVersion(c.Version))
			w.queue(watch.Deleted, last)
		}
		w.seen = c.Version
	}
	return w.resource.changed
}

// Read blocks until an event is sent, or the watch ends.
func (w *Watch) Read(p []byte) (int, error) {
	for w.unread.Len() == 0 && w.ctx.Err() == nil {
		changed := w.catchUp()
		if len(w.due) > 0 {
			w.send()
			continue
		}
		select {
		case <-changed:
		case <-w.ctx.Done():
		}
	}
	return w.unread.Read(p)
}

func (w *Watch) send() {
	n, err := w.awaitPace(len(w.due))
	if err != nil {
		w.fail(err)
		return
	}
	for _, event := range w.due[:n] {
		w.unread.Write(event)
	}
	w.due = w.due[n:]
}

// awaitPace returns the result of Pace, or an error once the watch is closed. A client waits in Close for its reader.
func (w *Watch) awaitPace(due int) (int, error) {
	if w.Pace == nil {
		return due, nil
	}
	var n int
	paced := make(chan error, 1)
	go func() {
		var err error
		n, err = w.Pace(due)
		paced <- err
	}()
	select {
	case err := <-paced:
		return n, err
	case <-w.open.Done():
		return 0, w.open.Err()
	}
}

// Close ends the watch, and a Read that waits.
func (w *Watch) Close() error {
	w.close()
	w.end()
	return nil
}
