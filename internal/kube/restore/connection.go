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

// dialTimeout is client-go's default, both for the dial timeout and for the TCP keep-alive period.
const dialTimeout = 30 * time.Second

// Open returns a History that loads and saves its [State] in the file at path. If the file is missing or
// invalid, the History starts with an empty state.
func Open(path string) *History {
	var m State
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &m) != nil {
		m = State{}
	}
	return New(m, func(m State) error { return writeMemory(path, m) })
}

// writeMemory atomically replaces the state file at path. It needs no fsync, because the previous state is
// still valid if a crash loses the write.
func writeMemory(path string, m State) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if err := os.WriteFile(path+".new", text, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Guard makes every client that is built from rc check for a restore of etcd. The clients call
// [History.Verify] before each request, and [History.RequestCheck] when a connection closes.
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
		return &notifyingConn{Conn: c, onClose: sync.OnceFunc(h.RequestCheck)}, nil
	}
	rc.Wrap(h.Transport)
}

// Transport returns a transport that sends a request through next only after [History.Verify] has ruled out a
// restore of etcd.
func (h *History) Transport(next http.RoundTripper) http.RoundTripper {
	return &verifyingTransport{next: next, history: h}
}

// notifyingConn is a connection that calls onClose when it fails or is closed, before its user sees the
// error.
type notifyingConn struct {
	net.Conn
	onClose func()
}

// Read implements [net.Conn]. Any error but a timeout counts as the end of the connection.
func (c *notifyingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.onClose()
	}
	return n, err
}

func (c *notifyingConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

type verifyingTransport struct {
	next    http.RoundTripper
	history *History
}

// RoundTrip sends the request unless etcd was restored or the check for a restore fails.
func (g *verifyingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Context().Value(skipCheckKey{}) == nil {
		if err := g.history.Verify(r.Context()); err != nil {
			if r.Body != nil {
				err = errors.Join(err, r.Body.Close())
			}
			return nil, err
		}
	}
	return g.next.RoundTrip(r)
}

// skipCheckKey is the context key that exempts a request from the check for a restore of etcd
// ([History.Verify]). The requests that perform this check carry the key.
type skipCheckKey struct{}

func withoutCheck(ctx context.Context) context.Context {
	return context.WithValue(ctx, skipCheckKey{}, true)
}
