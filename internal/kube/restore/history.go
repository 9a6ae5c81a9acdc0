package restore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v4"
	"golang.org/x/sync/singleflight"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/retry"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	// Hold is how long an agent assigns nothing new after it has learned of a new era. Until
	// then every agent that reaches the API server has learned of it too, has restated its
	// leases, and the kubelets have ended the pods that the API server does not know any more
	// (30 seconds of grace by default).
	Hold = 90 * time.Second
	// resumed is how many renewals of an era show that the others do not wait any more. The
	// Lease is not renewed during the hold.
	resumed = 3
	// checkTimeout bounds one look at the Lease. firstPause and longPause are the pauses
	// after a failed one.
	checkTimeout = 10 * time.Second
	firstPause   = 200 * time.Millisecond
	// awaitPause is the shortest pause between two looks of a program that starts.
	awaitPause = time.Second
	longPause  = 5 * time.Second
)

// ErrSetBack means that the API server's objects have gone back in time. The agent has to
// forget everything that it has read from the API server.
var ErrSetBack = errors.New("the API server has gone back to an earlier state, as after a restore of etcd")

// ErrRestating is the error of work that has to wait until the agents have restated their leases.
var ErrRestating = fmt.Errorf("etcd was restored: the API server was set back to an earlier state, and new pods wait 90 s while the agents write their leases again: %w", lease.ErrNotStarted)

// Memory is the part of a history that outlives the agent.
type Memory struct {
	// Lease is the UID of the Lease. Another one, as after a new installation, says nothing of
	// the past.
	Lease types.UID `json:"lease,omitempty"`
	// Seen is the latest record of the Lease.
	Seen Record `json:"seen"`
	// Restated is the era in which the node has last restated its leases.
	Restated string `json:"restated,omitempty"`
	// Alone is set if the node has noticed a restore and could not begin a new era, until it has
	// restated its leases.
	Alone bool `json:"alone,omitempty"`
}

// History compares the API server's past with the part of it that this agent has seen. The API
// server stops when etcd is restored. So after a connection has ended, no request is sent before
// a look at the Lease has shown that the history goes on. In normal operation that costs nothing.
type History struct {
	save   func(Memory) error
	leases *kube.Leases
	misses func(context.Context) (bool, error)

	checks singleflight.Group
	// doubts wakes Run.
	doubts chan struct{}

	// storing is held while the memory is stored.
	storing sync.Mutex

	mu     sync.Mutex
	memory Memory
	// breaks counts the connections that have ended, from 1, and checked is its value at the
	// last look at the Lease.
	breaks, checked int
	// setBack is final: the agent has to start anew.
	setBack bool
}

// New returns the history for an agent that remembers m. save stores the memory for the next
// agent of the node.
func New(m Memory, save func(Memory) error) *History {
	return &History{memory: m, save: save, breaks: 1, doubts: make(chan struct{}, 1)}
}

// Use sets the client for Leases in the release namespace, and a function that reports whether
// the API server misses a change that this agent has seen: the Lease does not show the loss of
// the last ten seconds. It is called before any request.
func (h *History) Use(leases *kube.Leases, misses func(context.Context) (bool, error)) {
	h.leases, h.misses = leases, misses
}

// Broke records that a connection to the API server has ended, or that there is another
// reason to look at the Lease.
func (h *History) Broke() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.breaks++
	h.doubt()
}

// doubt is called with mu held.
func (h *History) doubt() { clock.Wake(h.doubts) }

// Run looks at the Lease whenever a connection has ended, and returns [ErrSetBack] when the
// API server has gone back in time, or nil after ctx has ended.
func (h *History) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-h.doubts:
		}
		pauses := backoff.NewExponentialBackOff(
			backoff.WithInitialInterval(firstPause), backoff.WithMaxInterval(longPause), backoff.WithMaxElapsedTime(0))
		err := backoff.Retry(func() error {
			err := h.Verify(ctx)
			if errors.Is(err, ErrSetBack) {
				return backoff.Permanent(err)
			}
			return err
		}, backoff.WithContext(pauses, ctx))
		if ctx.Err() == nil && err != nil {
			return err
		}
	}
}

// Verify returns nil if the history of the API server goes on. It makes a request only if a
// connection has ended since the last one, and callers share it.
func (h *History) Verify(ctx context.Context) error {
	for {
		if done, err := h.verified(); done {
			return err
		}
		result := h.checks.DoChan("", func() (any, error) {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
			defer cancel()
			return nil, h.check(ctx)
		})
		select {
		case r := <-result:
			if r.Err != nil {
				return r.Err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (h *History) verified() (done bool, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.setBack {
		return true, ErrSetBack
	}
	return h.checked == h.breaks, nil
}

// check reads the Lease. If its record does not follow the one that was seen, check begins a
// new era, unless another agent has done so. The API server lets agents begin an era once a day,
// so that a stolen node cannot stop the others again and again. If it refuses, this agent goes by
// the restore alone, as do the others that notice it. The controller begins an era at any time.
func (h *History) check(ctx context.Context) error {
	h.mu.Lock()
	breaks, known := h.breaks, h.memory
	h.mu.Unlock()
	missed, err := h.misses(withoutCheck(ctx))
	if err != nil {
		return checkError(err)
	}
	var l *coordinationv1.Lease
	alone := false
	changed := func(err error) bool { return apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) }
	err = retry.OnError(retry.DefaultBackoff, changed, func() error {
		l, err = h.leases.Get(withoutCheck(ctx), LeaseName, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			l, err = nil, nil
		}
		if err != nil {
			return err
		}
		now := Of(l)
		lost := l != nil && l.UID == known.Lease && now.isLost(known.Seen)
		if !lost && (!missed || now.Era != known.Seen.Era) {
			return nil
		}
		begun, err := h.write(ctx, l, now.next(known.Seen, rand.Text()[:8]))
		if alone = apierrors.IsForbidden(err); alone {
			return nil
		}
		l = begun
		return err
	})
	switch {
	case err != nil:
		return checkError(err)
	case alone:
		h.noticeAlone(l, breaks)
	default:
		h.learn(l, breaks)
	}
	return nil
}

// checkError is the error of a request that waited for a check. It hides the API server's
// answer, because "not found" would seem to be about the object of that request.
func checkError(err error) error {
	var answer apierrors.APIStatus
	if errors.As(err, &answer) {
		err = errors.New(err.Error())
	}
	return fmt.Errorf("find out whether the API server was set back: %w", err)
}

// write stores the record in the Lease l, or in a new one if there is none.
func (h *History) write(ctx context.Context, l *coordinationv1.Lease, r Record) (*coordinationv1.Lease, error) {
	next := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: LeaseName}}
	if l != nil {
		next = l.DeepCopy()
	}
	r.put(next)
	if l == nil {
		return h.leases.Create(withoutCheck(ctx), next, metav1.CreateOptions{})
	}
	return h.leases.Update(withoutCheck(ctx), next, metav1.UpdateOptions{})
}

// noticeAlone takes note of a restore of which the Lease l does not tell.
func (h *History) noticeAlone(l *coordinationv1.Lease, breaks int) {
	h.mu.Lock()
	h.memory = Memory{Seen: Of(l), Alone: true}
	if l != nil {
		h.memory.Lease = l.UID
	}
	h.setBack, h.checked = h.checked > 0, breaks
	h.doubt()
	h.mu.Unlock()
	h.keep()
}

// learn takes note of the Lease that a quorum read has shown after so many breaks, nil for none.
// An agent that has made no other request yet has nothing to forget when the era is a new one.
func (h *History) learn(l *coordinationv1.Lease, breaks int) {
	now, uid := Of(l), types.UID("")
	if l != nil {
		uid = l.UID
	}
	h.mu.Lock()
	seen := h.memory.Seen
	switch {
	case uid != h.memory.Lease && now.Era == "":
		h.memory = Memory{Seen: now, Alone: h.memory.Alone}
	case now.Era != seen.Era:
		h.memory.Seen, h.setBack = now, h.checked > 0
		h.doubt()
	case now.follows(seen):
		h.memory.Seen = now
	}
	h.memory.Lease, h.checked = uid, breaks
	h.mu.Unlock()
	h.keep()
}

// Observe takes note of a state of the Lease that the watch or a write has shown.
func (h *History) Observe(l *coordinationv1.Lease) {
	now := Of(l)
	h.mu.Lock()
	switch {
	case l != nil && now.follows(h.memory.Seen):
		h.memory.Lease, h.memory.Seen = l.UID, now
	case now.Number > h.memory.Seen.Number: // another agent has found that an era has begun
		h.breaks++
		h.doubt()
	}
	h.mu.Unlock()
	h.keep()
}

// keep stores the memory. An agent that starts without it has less to compare the Lease with,
// which is no reason to fail.
func (h *History) keep() { _ = h.store() }

func (h *History) store() error {
	h.storing.Lock()
	defer h.storing.Unlock()
	h.mu.Lock()
	m := h.memory
	h.mu.Unlock()
	return h.save(m)
}

// Renew adds a mark to a Lease that is about to be renewed. If the Lease has no record, because
// it was deleted by hand, for example, the record that was seen goes on.
func (h *History) Renew(l *coordinationv1.Lease) {
	r := Of(l)
	if r.Renewals == 0 {
		h.mu.Lock()
		r = h.memory.Seen
		h.mu.Unlock()
	}
	r.renewed(rand.Text()[:6]).put(l)
}

// Await is [History.Pending] once the API server answers, or when ctx has ended.
func (h *History) Await(ctx context.Context) (hold time.Duration, pending bool) {
	for h.Verify(ctx) != nil && ctx.Err() == nil {
		clock.Sleep(ctx, wait.Jitter(awaitPause, 1), nil)
	}
	return h.Pending()
}

// Pending reports whether this node has not restated its leases in the present era, and for
// how long it assigns nothing new. That is zero if the other nodes go on already.
func (h *History) Pending() (hold time.Duration, pending bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	seen := h.memory.Seen
	switch {
	case h.memory.Alone:
		return Hold, true
	case h.memory.Restated == seen.Era:
		return 0, false
	case seen.Renewals-seen.Began >= resumed:
		return 0, true
	}
	return Hold, true
}

// Restated records that the node has restated its leases in the present era.
func (h *History) Restated() error {
	h.mu.Lock()
	h.memory.Restated, h.memory.Alone = h.memory.Seen.Era, false
	h.mu.Unlock()
	return h.store()
}
