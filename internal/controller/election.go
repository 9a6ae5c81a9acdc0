package controller

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
)

// preferredAnnotation of the Lease has the identity of its last holder that was a controller of its own.
// Agents of earlier releases that stand for election leave it as it is.
const preferredAnnotation = "holdfast.dev/preferred-holder"

// pace is the timing of an election.
type pace struct {
	// duration is how long a Lease is valid after its last renewal, and deadline how long its holder tries
	// to renew it until it stops. Both together with renew are less than twice the duration.
	duration, deadline time.Duration
	// retry is the time between two looks at the Lease, and renew the time between two renewals.
	retry, renew time.Duration
}

// usual has rare renewals, because every agent receives an event for each (package era). A controller that
// crashes is replaced after 40 to 45 seconds, one that stops after a few.
func usual() pace {
	return pace{duration: 40 * time.Second, deadline: 20 * time.Second, retry: 2 * time.Second, renew: 10 * time.Second}
}

// Lead stands for election until ctx ends, and has the cluster's duties while this controller is elected. It
// returns after they have ended and the Lease is released.
func (c *Controller) Lead(ctx context.Context) error { return c.elect(ctx, c.serve) }

// elect calls lead whenever this controller is elected. The context of lead ends with its term.
func (c *Controller) elect(ctx context.Context, lead func(context.Context)) error {
	// The Lease is released when the duties have ended, and not before.
	holding, resign := context.WithCancel(context.WithoutCancel(ctx))
	defer resign()
	var leading sync.Mutex
	defer context.AfterFunc(ctx, func() {
		leading.Lock()
		defer leading.Unlock()
		resign()
	})()
	elector, err := leaderelection.NewLeaderElector(leaderelection.LeaderElectionConfig{
		Lock:          &lock{leases: c.Kube.Leases(c.Namespace), identity: c.PodName, gives: c.options.InAgent, history: c.History, renew: c.pace.renew},
		LeaseDuration: c.pace.duration, RenewDeadline: c.pace.deadline, RetryPeriod: c.pace.retry, ReleaseOnCancel: true,
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(term context.Context) {
				leading.Lock()
				defer leading.Unlock()
				term, cease := context.WithCancel(term)
				defer cease()
				defer context.AfterFunc(ctx, cease)()
				lead(term)
			},
			OnStoppedLeading: func() {},
		},
	})
	if err != nil {
		return err
	}
	wait.UntilWithContext(holding, elector.Run, c.pace.retry)
	leading.Lock() // until the last term has ended
	return nil
}

// lock is the election's Lease. Unlike client-go's lock it marks renewals for package era, renews the Lease
// less often than others look at it, and a controller takes it at once from an agent that stands for election.
type lock struct {
	leases   *kube.Leases
	identity string
	// gives is set if others may take the Lease in this way.
	gives   bool
	history *restore.History
	renew   time.Duration
	// last is the Lease as last read or written, and written the time of the last write.
	last    *coordinationv1.Lease
	written time.Time
}

// Get is a method of [resourcelock.Interface], like all others.
func (l *lock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	now, err := l.leases.Get(ctx, restore.LeaseName, metav1.GetOptions{})
	if err != nil {
		return nil, nil, err
	}
	l.saw(now)
	record := resourcelock.LeaseSpecToLeaderElectionRecord(&now.Spec)
	if !l.gives && record.HolderIdentity != now.Annotations[preferredAnnotation] {
		record.HolderIdentity = "" // an agent has it
	}
	raw, err := json.Marshal(record)
	return record, raw, err
}

// Create stores the first Lease.
func (l *lock) Create(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	now, err := l.leases.Create(ctx, l.next(&coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: restore.LeaseName}}, &record), metav1.CreateOptions{})
	if err == nil {
		l.saw(now)
	}
	return err
}

// Update changes the Lease if it has not changed since the last look. A renewal may be too early.
func (l *lock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	if by := l.last.Spec.HolderIdentity; by != nil && *by == record.HolderIdentity && time.Since(l.written) < l.renew {
		return nil
	}
	began := time.Now()
	now, err := l.leases.Update(ctx, l.next(l.last.DeepCopy(), &record), metav1.UpdateOptions{})
	if err == nil {
		l.saw(now)
		l.written = began
	}
	return err
}

// next returns a Lease with the record and the marks.
func (l *lock) next(is *coordinationv1.Lease, record *resourcelock.LeaderElectionRecord) *coordinationv1.Lease {
	is.Spec = resourcelock.LeaderElectionRecordToLeaseSpec(record)
	if record.HolderIdentity != "" {
		l.history.Renew(is)
		if !l.gives {
			metav1.SetMetaDataAnnotation(&is.ObjectMeta, preferredAnnotation, l.identity)
		}
	}
	return is
}

func (l *lock) saw(now *coordinationv1.Lease) {
	l.last = now
	l.history.Observe(now)
}

// RecordEvent records nothing: the log has each election.
func (l *lock) RecordEvent(string) {}

// Identity returns the name of the controller's pod.
func (l *lock) Identity() string { return l.identity }

// Describe returns the name of the Lease.
func (l *lock) Describe() string { return restore.LeaseName }
