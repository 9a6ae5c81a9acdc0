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

// OpenHistory returns a History that loads and saves its [State] in the file at path. If the file is missing or
// invalid, the History starts with an empty state.
func OpenHistory(path string) *History {
	var m State
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &m) != nil {
		m = State{}
	}
	// The file is replaced atomically. It needs no fsync, because the previous state is still valid if a crash loses
	// the write.
	return New(m, func(m State) error {
		text, err := json.Marshal(m)
		if err != nil {
			return err
		}
		if err := os.WriteFile(path+".new", text, 0o600); err != nil {
			return err
		}
		return os.Rename(path+".new", path)
	})
}

// GuardClientConfig makes every client that is built from rc check for a restore of etcd. The clients call
// [History.VerifyNotRestored] before each request, and [History.RequestRestoreCheck] when a connection closes.
func (h *History) GuardClientConfig(rc *rest.Config) {
	dial := rc.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout, KeepAlive: dialTimeout}).DialContext
	}
	rc.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &closeNotifyingConn{Conn: c, onClose: sync.OnceFunc(h.RequestRestoreCheck)}, nil
	}
	rc.Wrap(h.WrapTransport)
}

// WrapTransport returns a transport that sends a request through next only after [History.VerifyNotRestored]
// has ruled out a restore of etcd.
func (h *History) WrapTransport(next http.RoundTripper) http.RoundTripper {
	return &restoreCheckingTransport{next: next, history: h}
}

// closeNotifyingConn is a connection that calls onClose when it fails or is closed, before its user sees the
// error.
type closeNotifyingConn struct {
	net.Conn
	onClose func()
}

// Read implements [net.Conn]. Any error but a timeout counts as the end of the connection.
func (c *closeNotifyingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.onClose()
	}
	return n, err
}

func (c *closeNotifyingConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

type restoreCheckingTransport struct {
	next    http.RoundTripper
	history *History
}

// RoundTrip sends the request unless etcd was restored or the check for a restore fails.
func (g *restoreCheckingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Context().Value(skipRestoreCheckKey{}) == nil {
		if err := g.history.VerifyNotRestored(r.Context()); err != nil {
			if r.Body != nil {
				err = errors.Join(err, r.Body.Close())
			}
			return nil, err
		}
	}
	return g.next.RoundTrip(r)
}

// skipRestoreCheckKey is the context key that exempts the requests of [History.VerifyNotRestored] from that check.
type skipRestoreCheckKey struct{}

func withoutRestoreCheck(ctx context.Context) context.Context {
	return context.WithValue(ctx, skipRestoreCheckKey{}, true)
}
