// Package driver is shared by the benchmarks. It writes the objects that the
// programs of a real cluster write, knows which pod has which address, and waits
// until a system is idle.
package driver

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// Signals returns a context that the first termination signal cancels, and a function for main to defer. The
// program can thus stop its processes and remove its mounts before it exits. Signals also silences the logs
// of client-go.
func Signals() (context.Context, context.CancelFunc) {
	klog.SetSlogLogger(slog.New(slog.DiscardHandler))
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
}

// Kernel returns the version of the running kernel, or an empty string.
func Kernel() string {
	var u unix.Utsname
	if unix.Uname(&u) != nil {
		return ""
	}
	return unix.ByteSliceToString(u.Release[:])
}

// Save writes figures as JSON to a file, and makes its directory.
func Save(path string, figures any) error {
	text, err := json.MarshalIndent(figures, "", " ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

// AgentReady returns an error unless the agent behind a socket assigns addresses.
func AgentReady(ctx context.Context, socket string) error {
	status, err := (&cni.Client{Socket: socket}).Status(ctx)
	if err == nil && !status.Ready {
		err = errors.New(status.Reason)
	}
	return err
}

// Settle polls a system's request count once per step, until the count grows by at most hardly in one step.
// It reports whether that happened within limit.
func Settle(ctx context.Context, limit, step time.Duration, hardly int, made func(context.Context) (int, error)) (quiet bool, err error) {
	last := -1
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
		n, err := made(ctx)
		if err != nil {
			return false, err
		}
		if last >= 0 && n-last <= hardly {
			return true, nil
		}
		last = n
		if !apitest.Pause(ctx, step) {
			return false, ctx.Err()
		}
	}
	return false, nil
}

// Holders records which pod has which address. The zero value is empty.
type Holders[P comparable] struct {
	mu sync.Mutex
	by map[netip.Addr]P
}

// Take records that a pod has an address. If another pod already has the address, Take returns that pod.
func (h *Holders[P]) Take(address netip.Addr, pod P) (other P, taken bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.by == nil {
		h.by = map[netip.Addr]P{}
	}
	other, taken = h.by[address]
	h.by[address] = pod
	return other, taken && other != pod
}

// Leave records that a pod no longer has an address.
func (h *Holders[P]) Leave(address netip.Addr, pod P) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.by[address] == pod {
		delete(h.by, address)
	}
}
