package agentapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
)

// MaxRequestBytes bounds the body of a request. The largest request is a GC, with a few hundred bytes for
// every sandbox of the node.
const MaxRequestBytes = 8 << 20

// Listen opens a unix socket at path. It removes any socket file that an earlier agent left there.
func Listen(path string) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("make the directory of the socket: %w", err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("remove an old socket: %w", err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("listen on the socket: %w", err)
	}
	// Only root may request addresses. The runtime runs the plugin as root.
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("protect the socket: %w", err), l.Close())
	}
	return l, nil
}

// stopPatience is how long a request may go on when the agent stops. One that takes longer waits for something.
const stopPatience = 500 * time.Millisecond

// Serve answers requests on the listener until ctx ends. It then cancels those that do not finish soon, with the cause
// [ErrStopping].
func Serve(ctx context.Context, l net.Listener, handler http.Handler) error {
	requests, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() {
		if !errors.Is(context.Cause(ctx), restore.ErrRestored) { // After a restore of etcd, no request may finish.
			clock.Sleep(requests, stopPatience, nil)
		}
		cancel(ErrStopping)
	})()
	server := &http.Server{
		Handler: handler, ReadHeaderTimeout: daemon.ShutdownDrainTimeout,
		BaseContext: func(net.Listener) context.Context { return requests },
	}
	return daemon.RunServer(ctx, server, l)
}

// WriteJSON writes a JSON response with a Content-Length, so that the plugin notices a truncated body.
func WriteJSON(w http.ResponseWriter, status int, v any) {
	text, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	text = append(text, '\n')
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.Itoa(len(text)))
	w.WriteHeader(status)
	_, _ = w.Write(text) // A client that has gone away repeats its request.
}
