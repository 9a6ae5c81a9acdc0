package restore

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"k8s.io/client-go/rest"
)

// dialTimeout and the period of keep-alives are client-go's.
const dialTimeout = 30 * time.Second

// Open returns the history of the API server as the agent remembers it in the file at path.
// Without a readable file, the agent remembers nothing.
func Open(path string) *History {
	var m Memory
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &m) != nil {
		m = Memory{}
	}
	return New(m, func(m Memory) error { return write(path, m) })
}

// write replaces the file. It need not be on disk at once: an older memory is right too.
func write(path string, m Memory) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Guard makes the clients of a configuration verify the history before each request, and
// notice when a connection ends.
func (h *History) Guard(rc *rest.Config) {
	dial := rc.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout, KeepAlive: dialTimeout}).DialContext
	}
	rc.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &connection{Conn: c, ended: sync.OnceFunc(h.Broke)}, nil
	}
	rc.Wrap(h.Transport)
}

// Transport returns a transport that sends a request through next if the history goes on.
func (h *History) Transport(next http.RoundTripper) http.RoundTripper {
	return &guard{next: next, history: h}
}

// connection calls ended when it has ended, before its user learns of that.
type connection struct {
	net.Conn
	ended func()
}

// Read is a method of [net.Conn], like Close.
func (c *connection) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.ended()
	}
	return n, err
}

func (c *connection) Close() error {
	c.ended()
	return c.Conn.Close()
}

type guard struct {
	next    http.RoundTripper
	history *History
}

// RoundTrip sends a request if the history goes on.
func (g *guard) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Context().Value(uncheckedKey{}) == nil {
		if err := g.history.Verify(r.Context()); err != nil {
			if r.Body != nil {
				err = errors.Join(err, r.Body.Close())
			}
			return nil, err
		}
	}
	return g.next.RoundTrip(r)
}

// uncheckedKey is the context key of the requests of a check itself.
type uncheckedKey struct{}

func withoutCheck(ctx context.Context) context.Context {
	return context.WithValue(ctx, uncheckedKey{}, true)
}
