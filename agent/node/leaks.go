package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
	"github.com/holdfast-ipam/holdfast/lease"
)

// An address is released by a DEL or by CNI GC: only the runtime knows whether a sandbox
// exists. A kubelet requests the DEL when the last container of a pod has ended
// (SyncTerminatingPod stops the containers and then the sandboxes, also of a Job's pod
// whose object stays), repeats it until it succeeds, and removes the object of a deleted
// pod only after that. So a pod that was deleted the usual way has no sandbox any more. A
// finished pod without DEL may have one: no process runs in it, but its network stack
// answers for the address.
//
// What remains for findLeaks are addresses whose DEL was lost or came before a late ADD,
// addresses of unknown sandboxes, and those of pods deleted by force. If the node shows the
// network namespaces of the sandboxes (netns.go), they decide: the addresses are released
// when the last namespace is gone, and not before.
//
// Otherwise the time has to decide. The object of a pod deleted by force is gone at once,
// while the kubelet still ends the containers within their grace period: hence the wait. If
// the kubelet does not answer, the containers run on: hence the Node must be ready after a
// wait that is longer than the control plane needs to notice a silent kubelet.
const (
	// leakPeriod is how often the journal is compared with the node's pods, and leakAge
	// how old an entry without pod must be if the time decides.
	leakPeriod = 10 * time.Second
	leakAge    = 30 * time.Second
	// firstLook is the pause after the end of a pod that still has a sandbox. It doubles up
	// to leakPeriod.
	firstLook = 100 * time.Millisecond
	// warnPeriod is how often a sandbox that outlives its pod is reported.
	warnPeriod = time.Hour
	// defaultGrace is the API's default grace period of a pod. tearDown is what a kubelet
	// gets beyond the grace period: more than the 50 seconds after which the Node of a
	// silent kubelet is not ready by default.
	defaultGrace = 30 * time.Second
	tearDown     = time.Minute
	// heartbeat is how old the kubelet's Lease may be. A kubelet renews it every ten seconds.
	heartbeat = 40 * time.Second
)

// leaks records when the addresses of pods that are gone or finished may be released.
type leaks struct {
	now func() time.Time
	// wake requests a call of [Agent.findLeaks].
	wake chan struct{}
	// looking is set while the node shows sandboxes of pods that are gone or finished.
	looking atomic.Bool
	// delay is added to every wait.
	delay time.Duration

	mu sync.Mutex
	// left is by pod UID.
	left map[string]remains
}

// remains is the state of a pod that is gone or finished and has addresses.
type remains struct {
	// due is when its addresses may be released, wait after it was seen gone.
	due  time.Time
	wait time.Duration
	// ended is set if its kubelet reported that all containers had ended.
	ended bool
}

func newLeaks(now func() time.Time, delay time.Duration) *leaks {
	return &leaks{now: now, wake: make(chan struct{}, 1), delay: delay, left: map[string]remains{}}
}

// gone records that a pod's object was deleted. If the pod had finished, no container
// is left to wait for.
func (l *leaks) gone(pod *corev1.Pod) {
	r := remains{wait: l.delay, ended: cluster.Finished(pod)}
	if !r.ended {
		r.wait += grace(pod) + tearDown
	}
	l.begin(identity.UID(pod), r)
}

// begin starts the wait anew.
func (l *leaks) begin(uid string, r remains) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.due = l.now().Add(r.wait)
	l.left[uid] = r
}

// grace returns the pod's grace period.
func grace(pod *corev1.Pod) time.Duration {
	if s := pod.Spec.TerminationGracePeriodSeconds; s != nil {
		return time.Duration(*s) * time.Second
	}
	return defaultGrace
}

// due returns what is known of a pod, and whether its addresses may be released. For a
// pod that is not known, the wait starts now: it may have gone at any time before this
// agent started.
func (l *leaks) due(uid string, wait time.Duration) (r remains, due bool) {
	l.mu.Lock()
	r, known := l.left[uid]
	l.mu.Unlock()
	if !known {
		r = remains{wait: wait + l.delay}
		l.begin(uid, r)
		return r, r.wait <= 0
	}
	return r, !l.now().Before(r.due)
}

// hasEnded reports whether a pod had finished when its object was deleted.
func (l *leaks) hasEnded(uid string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.left[uid].ended
}

// forget drops the record of a pod that exists.
func (l *leaks) forget(uid string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.left, uid)
}

// retain drops the records of pods without addresses.
func (l *leaks) retain(ofPod map[string][]lease.Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.left, func(uid string, _ remains) bool { return len(ofPod[uid]) == 0 })
}

// trigger has [Agent.findLeaks] called soon.
func (l *leaks) trigger() { clock.Wake(l.wake) }

// watchLeaks calls findLeaks until ctx ends: once per leakPeriod, and more often after the end
// of a pod that still has addresses.
func (a *Agent) watchLeaks(ctx context.Context) error {
	for pause := leakPeriod; ; {
		if err := a.findLeaks(ctx); err != nil && ctx.Err() == nil {
			a.Log.Warn("find leaked addresses", "outcome", "error", "err", err)
		}
		if !a.leaks.looking.Load() {
			pause = leakPeriod
		}
		select {
		case <-ctx.Done():
			return nil
		case <-a.leaks.wake:
			pause = firstLook
		case <-time.After(pause):
			pause = min(2*pause, leakPeriod)
		}
	}
}

// findLeaks releases the addresses of pods that are gone or finished and whose DEL never
// came. A quorum read confirms each.
func (a *Agent) findLeaks(ctx context.Context) error {
	live, ok := a.pods.byUID()
	if !ok {
		return nil
	}
	var uids []string
	ofPod := map[string][]lease.Entry{}
	for _, e := range a.lessee.Entries() {
		if uid := e.Owner.PodUID; e.State == lease.Assigned || e.State == lease.Placing {
			if len(ofPod[uid]) == 0 {
				uids = append(uids, uid)
			}
			ofPod[uid] = append(ofPod[uid], e)
		}
	}
	var errs []error
	looking, left := false, 0
	for _, uid := range uids {
		if pod := live[ofPod[uid][0].Namespace+"/"+uid]; pod == nil || cluster.Finished(pod) {
			left += len(ofPod[uid])
			seen := a.netns.lookFor(ofPod[uid])
			looking = looking || len(seen.left)+len(seen.gone) > 0
			errs = append(errs, a.findLeak(ctx, pod, ofPod[uid], seen))
		}
	}
	a.leaks.looking.Store(looking)
	a.metrics.Leftover.Set(float64(left))
	a.leaks.retain(ofPod)
	return errors.Join(errs...)
}

// findLeak judges the addresses of a pod that has finished or, if pod is nil, that the watch
// does not show. If the node shows that all sandboxes are gone, the addresses are released at
// once. If it does not tell, they are after a wait.
func (a *Agent) findLeak(ctx context.Context, pod *corev1.Pod, entries []lease.Entry, seen traces) error {
	uid := entries[0].Owner.PodUID
	if len(seen.left) == 0 {
		if err := a.releaseCards(pod, entries); err != nil {
			return err
		}
	}
	if seen.over() {
		return a.releaseGone(ctx, uid, entries[0], seen.gone)
	}
	old := slices.IndexFunc(entries, func(e lease.Entry) bool { return a.Now().Sub(e.Since) > leakAge })
	switch {
	case old < 0:
	case pod == nil:
		return a.releaseLeaked(ctx, uid, entries[old], seen.left)
	case a.config.GC.ZombieOnReadyNode:
		return a.releaseZombie(ctx, uid, entries[old], grace(pod), seen.left)
	}
	return nil
}

// releaseGone releases the addresses of a pod whose sandboxes are gone, if the pod does not
// exist or has finished.
func (a *Agent) releaseGone(ctx context.Context, uid string, e lease.Entry, sandboxes []string) error {
	pod, err := a.readPod(ctx, e)
	if err != nil || a.isHere(pod, uid) && !cluster.Finished(pod) {
		return err
	}
	return a.leaked(a.lessee.ReleaseGone(uid, sandboxes))
}

// isHere reports whether a pod that was read is the one with the UID, on this node.
func (a *Agent) isHere(pod *corev1.Pod, uid string) bool {
	return pod != nil && identity.UID(pod) == uid && pod.Spec.NodeName == a.node.Name
}

// releaseLeaked releases the addresses of a pod that the watch does not show, if it does
// not exist and its containers have had the time to end. left are the sandboxes that are
// still there: as long as there is one, the addresses stay.
func (a *Agent) releaseLeaked(ctx context.Context, uid string, e lease.Entry, left []string) error {
	r, due := a.leaks.due(uid, defaultGrace+tearDown)
	if !due {
		return nil
	}
	pod, err := a.readPod(ctx, e)
	if err != nil {
		return err
	}
	if a.isHere(pod, uid) {
		a.leaks.forget(uid)
		return nil
	}
	if !r.ended {
		if ready, err := a.kubeletReady(ctx); err != nil || !ready {
			a.leaks.begin(uid, r) // wait again, until the kubelet has answered for as long
			return err
		}
	}
	if len(left) > 0 {
		a.warnOfSandboxes(e, left)
		return nil
	}
	return a.releasePod(uid)
}

// releaseZombie releases the addresses of a finished pod without a DEL, which the
// administrator has to enable. left is as for releaseLeaked.
func (a *Agent) releaseZombie(ctx context.Context, uid string, e lease.Entry, wait time.Duration, left []string) error {
	if _, due := a.leaks.due(uid, wait); !due {
		return nil
	}
	pod, err := a.readPod(ctx, e)
	if err != nil || pod == nil || identity.UID(pod) != uid || !cluster.Finished(pod) {
		return err // a pod that is gone by now is for the next round
	}
	if len(left) > 0 {
		a.warnOfSandboxes(e, left)
		return nil
	}
	return a.releasePod(uid)
}

// warnOfSandboxes reports, in the log and in an event on the Node, sandboxes that the runtime
// should have ended, and again after warnPeriod.
func (a *Agent) warnOfSandboxes(e lease.Entry, left []string) {
	a.leaks.begin(e.Owner.PodUID, remains{wait: warnPeriod, ended: true})
	pod, ids := e.Namespace+"/"+e.PodName(), strings.Join(left, " ")
	a.Log.Warn("sandbox without a pod keeps its address", "address", e.Addr, "pod", pod, "podUID", e.Owner.PodUID, "container", ids)
	a.Events.Eventf(a.nodeReference(), corev1.EventTypeWarning, "SandboxLeft",
		"%s stays in use: pod %s is gone or has finished, but its sandbox still has a network namespace. End it with: crictl stopp %s", e.Addr, pod, ids)
}

// readPod is a quorum read of the pod that an entry names, nil if it does not exist.
func (a *Agent) readPod(ctx context.Context, e lease.Entry) (*corev1.Pod, error) {
	pod, err := a.pods.client.Pods(e.Namespace).Get(ctx, e.PodName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read pod %s/%s, which may have leaked an address: %w", e.Namespace, e.PodName(), err)
	}
	return pod, nil
}

// kubeletReady reports, by quorum reads, whether the kubelet has answered lately: the Node is ready, and
// the kubelet has renewed its Lease. Some clusters give a silent kubelet minutes until its Node is not ready
// (--node-monitor-grace-period of kube-controller-manager). Both clocks are this machine's.
func (a *Agent) kubeletReady(ctx context.Context) (bool, error) {
	node, err := a.nodes.read(ctx)
	if err != nil {
		return false, fmt.Errorf("find out whether the node's kubelet answers: %w", err)
	}
	if cluster.NodeReady(node) != corev1.ConditionTrue {
		return false, nil
	}
	beat, err := a.Kube.Leases(corev1.NamespaceNodeLease).Get(ctx, a.node.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) { // the chart of an earlier release has no right to read it
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("find out whether the node's kubelet answers: %w", err)
	}
	return beat.Spec.RenewTime == nil || a.Now().Sub(beat.Spec.RenewTime.Time) < heartbeat, nil
}

// releasePod releases all addresses of a pod.
func (a *Agent) releasePod(uid string) error {
	return a.leaked(a.lessee.ReleasePod(uid))
}

// leaked counts and logs addresses that were released without a DEL, and passes the error of the release on.
func (a *Agent) leaked(released []lease.Entry, err error) error {
	a.metrics.Release(metrics.ReleasedWithoutDel, released)
	a.logLeaked(released)
	a.released(released)
	return err
}
