package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/agent/internal/history"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// An address is released by a DEL or by CNI GC, because only the runtime knows whether a sandbox exists. The
// kubelet requests the DEL when the last container of a pod has ended (SyncTerminatingPod stops the
// containers and then the sandboxes, also for a Job's pod whose object stays). It retries until the DEL
// succeeds, and only then removes the object of a deleted pod. So a pod that was deleted normally has no
// sandbox any more. A finished pod without a DEL may still have a sandbox: no process runs in it, but its
// network stack answers for the address.
//
// [leakCollector.check] handles the remaining cases: addresses whose DEL was lost or came before a
// late ADD, addresses of unknown sandboxes, and addresses of force-deleted pods. If the agent can see the
// network namespaces of the sandboxes (netns.go), the addresses are released when the last namespace is gone,
// and not before.
//
// Otherwise the agent relies on timeouts. The object of a force-deleted pod is gone at once, while the
// kubelet still stops the containers within their grace period, so the agent waits. If the kubelet is
// unresponsive, the containers keep running. So the Node must also be ready after a wait that is longer than
// the control plane needs to notice an unresponsive kubelet.
const (
	// leakCheckPeriod is how often the journal is compared with the node's pods, to find leaked addresses.
	// [minLeakedAddressAge] is how old a journal entry without a pod must be before a timeout can release its
	// address.
	leakCheckPeriod     = 10 * time.Second
	minLeakedAddressAge = 30 * time.Second
	// firstLeakCheckPause is the pause before the next check when a pod has ended but still has a sandbox.
	// The pause doubles up to leakCheckPeriod.
	firstLeakCheckPause = 100 * time.Millisecond
	// leftoverSandboxWarningPeriod is how often a sandbox that outlives its pod is reported.
	leftoverSandboxWarningPeriod = time.Hour
	// defaultGracePeriod is the default termination grace period of a pod. [podTearDownTimeMargin] is the
	// additional time that the kubelet gets to stop a pod. The margin exceeds the 50 seconds after which, by
	// default, the Node of an unresponsive kubelet becomes NotReady.
	defaultGracePeriod    = 30 * time.Second
	podTearDownTimeMargin = time.Minute
	// maxKubeletLeaseAge is how old the kubelet's Lease may be for the kubelet to count as responsive. A
	// kubelet renews its Lease every ten seconds.
	maxKubeletLeaseAge = 40 * time.Second
)

// leakCollector releases the addresses of pods that are gone or finished, and whose DEL never came.
//
//   - A cache only raises the suspicion. A quorum read of the pod, or the kubelet's report that it has finished, decides.
//   - No address is released by a timer while a network namespace of its pod is seen to exist.
//   - A pod has a timer from its deletion, or from the first check that suspects it, until it has no address.
//
// mu guards timers, and is not held during any other call.
type leakCollector struct {
	*daemon.Daemon
	config          *daemon.Config
	node            lease.Node
	lessee          *lessee.Lessee
	assignments     *history.Recorder
	releases        releaseReporter
	leftover        prometheus.Gauge
	pods            *agentapi.Pods
	ownNode         *agentapi.OwnNode
	netns           netnsDir
	findInSandboxes func(context.Context, []netip.Addr) ([]netip.Addr, error)

	wake chan struct{}
	// pollingSandboxes is set while the agent polls the network namespaces of pods that are gone or finished.
	pollingSandboxes atomic.Bool

	mu sync.Mutex
	// timers holds the release timer of each pod, by UID. The administrator's GC.Delay lengthens each first wait.
	timers map[string]addressReleaseTimer
}

// addressReleaseTimer tracks when the addresses of a pod that is gone or finished may be released.
type addressReleaseTimer struct {
	// due is when the addresses may be released. wait is the duration that the timer was started with.
	due  time.Time
	wait time.Duration
	// containersEnded is set if the kubelet reported that all containers of the pod had ended.
	containersEnded bool
}

// recordPodDeletion starts the release timer of a deleted pod. If the pod had finished, the timer does not
// include time for its containers to stop.
func (l *leakCollector) recordPodDeletion(pod *corev1.Pod) {
	r := addressReleaseTimer{wait: l.config.GC.Delay.Duration, containersEnded: cluster.AllContainersFinished(pod)}
	if !r.containersEnded {
		r.wait += gracePeriodOf(pod) + podTearDownTimeMargin
	}
	l.startReleaseTimer(identity.RuntimePodUID(pod), r)
}

// startReleaseTimer starts or restarts the release timer of a pod.
func (l *leakCollector) startReleaseTimer(uid string, r addressReleaseTimer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.due = l.Now().Add(r.wait)
	l.timers[uid] = r
}

func gracePeriodOf(pod *corev1.Pod) time.Duration {
	if s := pod.Spec.TerminationGracePeriodSeconds; s != nil {
		return time.Duration(*s) * time.Second
	}
	return defaultGracePeriod
}

// getOrStartReleaseTimer returns the release timer of a pod, and whether it has expired. If the pod has no
// timer yet, one starts now: the pod may have been deleted at any time before this agent started.
func (l *leakCollector) getOrStartReleaseTimer(uid string, wait time.Duration) (r addressReleaseTimer, due bool) {
	l.mu.Lock()
	r, known := l.timers[uid]
	l.mu.Unlock()
	if !known {
		r = addressReleaseTimer{wait: wait + l.config.GC.Delay.Duration}
		l.startReleaseTimer(uid, r)
		return r, r.wait <= 0
	}
	return r, !l.Now().Before(r.due)
}

func (l *leakCollector) triggerLeakCheck() { clock.Wake(l.wake) }

// run checks once per leakCheckPeriod until ctx ends, and more often while pollingSandboxes is set.
func (l *leakCollector) run(ctx context.Context) error {
	for pause := leakCheckPeriod; ; {
		if err := l.check(ctx); err != nil && ctx.Err() == nil {
			l.Log.Warn("find leaked addresses", "outcome", "error", "err", err)
		}
		if !l.pollingSandboxes.Load() {
			pause = leakCheckPeriod
		}
		select {
		case <-ctx.Done():
			return nil
		case <-l.wake:
			pause = firstLeakCheckPause
		case <-time.After(pause):
			pause = min(2*pause, leakCheckPeriod)
		}
	}
}

// check compares the journal with the pods of the node once.
func (l *leakCollector) check(ctx context.Context) error {
	if !l.pods.Informer.HasSynced() {
		return nil
	}
	live := map[string]*corev1.Pod{}
	for _, pod := range l.pods.Informer.All() {
		live[pod.Namespace+"/"+identity.RuntimePodUID(pod)] = pod
	}
	l.assignments.EndAssignmentsOfEndedPods()
	var uids []string
	ofPod := map[string][]lessee.Entry{}
	for _, e := range l.lessee.Entries() {
		if uid := e.Owner.PodUID; e.State == lessee.Assigned || e.State == lessee.Placing {
			if len(ofPod[uid]) == 0 {
				uids = append(uids, uid)
			}
			ofPod[uid] = append(ofPod[uid], e)
		}
	}
	var errs []error
	looking, left := false, 0
	for _, uid := range uids {
		if pod := live[ofPod[uid][0].Namespace+"/"+uid]; pod == nil || cluster.AllContainersFinished(pod) {
			left += len(ofPod[uid])
			seen := l.netns.groupSandboxesByExistence(ofPod[uid])
			looking = looking || len(seen.present)+len(seen.gone) > 0
			errs = append(errs, l.releasePodAddressesIfLeaked(ctx, pod, ofPod[uid], seen))
		} else if slices.ContainsFunc(ofPod[uid], func(e lessee.Entry) bool { return len(e.Others) > 0 }) {
			l.forgetReplacedSandboxes(uid, ofPod[uid])
		}
	}
	l.pollingSandboxes.Store(looking)
	l.leftover.Set(float64(left))
	l.mu.Lock()
	maps.DeleteFunc(l.timers, func(uid string, _ addressReleaseTimer) bool { return len(ofPod[uid]) == 0 })
	l.mu.Unlock()
	return errors.Join(append(errs, l.lessee.Search(ctx, l.findInSandboxes))...)
}

// forgetReplacedSandboxes makes up for the DELs of a running pod's earlier sandboxes, which a boot often loses. The
// DEL of its present sandbox then releases the addresses.
func (l *leakCollector) forgetReplacedSandboxes(uid string, entries []lessee.Entry) {
	if seen := l.netns.groupSandboxesByExistence(entries); len(seen.present) > 0 && len(seen.gone) > 0 {
		defer l.explainReleasesOfPod(assignment.ByLeakCheck, uid)()
		l.reportReleased(l.lessee.ReleaseGone(uid, seen.gone))
	}
}

// releaseGoneSandboxes makes up for the DELs of all stateless pods' sandboxes that are gone. The replay of the journal
// needs that: a disk that failed may still show an address that the node has yielded since.
func (l *leakCollector) releaseGoneSandboxes() {
	for _, e := range l.lessee.Where(func(e *lessee.Entry) bool { return e.InUse() && !e.Sticky }) {
		if seen := l.netns.groupSandboxesByExistence([]lessee.Entry{e}); seen.allGone() {
			done := l.explainReleasesOfPod(assignment.ByLeakCheck, e.Owner.PodUID)
			l.reportReleased(l.lessee.ReleaseGone(e.Owner.PodUID, seen.gone))
			done()
		}
	}
}

// releasePodAddressesIfLeaked checks the addresses of a pod that has finished or, if pod is nil, that is not
// in the informer's cache. If the network namespaces of all its sandboxes are gone, the addresses are
// released at once. If the agent cannot see the namespaces, the addresses are released after a timeout.
func (l *leakCollector) releasePodAddressesIfLeaked(ctx context.Context, pod *corev1.Pod, entries []lessee.Entry, sandboxes podSandboxes) error {
	uid := entries[0].Owner.PodUID
	defer l.explainReleasesOfPod(assignment.ByLeakCheck, uid)()
	if len(sandboxes.present) == 0 {
		l.releaseDRANETAddressesIfFinished(pod, entries)
	}
	if sandboxes.allGone() {
		return l.releaseAddressesOfGoneSandboxes(ctx, uid, entries[0], sandboxes.gone)
	}
	old := slices.IndexFunc(entries, func(e lessee.Entry) bool { return l.Now().Sub(e.Since) > minLeakedAddressAge })
	switch {
	case old < 0:
	case pod == nil:
		return l.releaseAddressesOfDeletedPod(ctx, uid, entries[old], sandboxes.present)
	case l.config.GC.ZombieOnReadyNode:
		return l.releaseAddressesOfFinishedPod(ctx, uid, entries[old], gracePeriodOf(pod), sandboxes.present)
	case len(sandboxes.present) == 0:
		return l.releaseAddressesThatNoSandboxHas(ctx, uid, entries)
	}
	return nil
}

// releaseAddressesOfGoneSandboxes releases the addresses of a pod whose sandboxes are gone, if the pod does not
// exist or has finished.
func (l *leakCollector) releaseAddressesOfGoneSandboxes(ctx context.Context, uid string, e lessee.Entry, sandboxes []string) error {
	pod, err := l.pods.FetchPodOfEntry(ctx, e)
	if err != nil {
		return err
	}
	if !l.pods.IsLocalWithUID(pod, uid) || cluster.AllContainersFinished(pod) {
		l.reportReleased(l.lessee.ReleaseGone(uid, sandboxes))
	}
	return nil
}

// releaseAddressesThatNoSandboxHas releases the addresses that a finished pod has by a rebuilt journal, unless the container
// node-network finds one of them in a sandbox. Their DEL may have come before the journal was lost.
func (l *leakCollector) releaseAddressesThatNoSandboxHas(ctx context.Context, uid string, entries []lessee.Entry) error {
	var addrs []netip.Addr
	for _, e := range entries {
		if slices.Contains(e.Sandboxes(), lessee.UnknownSandbox) {
			addrs = append(addrs, e.Addr)
		}
	}
	if l.findInSandboxes == nil || len(addrs) == 0 {
		return nil
	}
	if found, err := l.findInSandboxes(ctx, addrs); err != nil || len(found) > 0 {
		return err
	}
	return l.releaseAddressesOfGoneSandboxes(ctx, uid, entries[0], []string{lessee.UnknownSandbox})
}

// releaseAddressesOfDeletedPod releases the addresses of a pod that is not in the informer's cache. It first
// makes sure that the pod does not exist, and that its containers have had time to stop.
func (l *leakCollector) releaseAddressesOfDeletedPod(ctx context.Context, uid string, e lessee.Entry, left []string) error {
	r, due := l.getOrStartReleaseTimer(uid, defaultGracePeriod+podTearDownTimeMargin)
	if !due {
		return nil
	}
	pod, err := l.pods.FetchPodOfEntry(ctx, e)
	if err != nil {
		return err
	}
	if l.pods.IsLocalWithUID(pod, uid) {
		l.mu.Lock()
		delete(l.timers, uid)
		l.mu.Unlock()
		return nil
	}
	if !r.containersEnded {
		if ready, err := l.isKubeletResponsive(ctx); err != nil || !ready {
			l.startReleaseTimer(uid, r) // The timer restarts, so the kubelet gets the whole wait again.
			return err
		}
	}
	l.releasePodUnlessSandboxesAreLeft(e, left)
	return nil
}

// releaseAddressesOfFinishedPod releases the addresses of a finished pod whose CNI DEL never came. It is
// called only if the administrator has enabled such releases.
func (l *leakCollector) releaseAddressesOfFinishedPod(ctx context.Context, uid string, e lessee.Entry, wait time.Duration, left []string) error {
	if _, due := l.getOrStartReleaseTimer(uid, wait); !due {
		return nil
	}
	pod, err := l.pods.FetchPodOfEntry(ctx, e)
	if err != nil || pod == nil || identity.RuntimePodUID(pod) != uid || !cluster.AllContainersFinished(pod) {
		return err // The next check handles a pod that has been deleted meanwhile.
	}
	l.releasePodUnlessSandboxesAreLeft(e, left)
	return nil
}

// releasePodUnlessSandboxesAreLeft releases the addresses of an entry's pod. But if left lists sandboxes that the runtime
// should have stopped, it reports them instead, and again after [leftoverSandboxWarningPeriod].
func (l *leakCollector) releasePodUnlessSandboxesAreLeft(e lessee.Entry, left []string) {
	if len(left) == 0 {
		l.reportReleased(l.lessee.ReleasePod(e.Owner.PodUID))
		return
	}
	l.startReleaseTimer(e.Owner.PodUID, addressReleaseTimer{wait: leftoverSandboxWarningPeriod, containersEnded: true})
	pod, ids := e.Namespace+"/"+e.PodName(), strings.Join(left, " ")
	l.Log.Warn("sandbox without a pod keeps its address", "address", e.Addr, "pod", pod, "podUID", e.Owner.PodUID, "container", ids)
	l.Events.Eventf(kube.NodeReference(l.node.Name, l.node.UID), corev1.EventTypeWarning, "SandboxLeft",
		"%s stays in use: pod %s is gone or has finished, but its sandbox still has a network namespace. End it with: crictl stopp %s", e.Addr, pod, ids)
}

// isKubeletResponsive reports whether the Node is ready and the kubelet has renewed its Lease lately, using
// quorum reads. The Lease matters because some clusters wait minutes before they mark a Node NotReady
// (--node-monitor-grace-period of kube-controller-manager). The kubelet and the agent use the same clock.
func (l *leakCollector) isKubeletResponsive(ctx context.Context) (bool, error) {
	node, err := l.ownNode.Fetch(ctx)
	if err != nil {
		return false, fmt.Errorf("find out whether the node's kubelet answers: %w", err)
	}
	if cluster.NodeReadyStatus(node) != corev1.ConditionTrue {
		return false, nil
	}
	beat, err := l.Kube.Leases(corev1.NamespaceNodeLease).Get(ctx, l.node.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) { // The Node's condition is then all that is known.
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("find out whether the node's kubelet answers: %w", err)
	}
	return beat.Spec.RenewTime == nil || l.Now().Sub(beat.Spec.RenewTime.Time) < maxKubeletLeaseAge, nil
}

// reportReleased reports addresses that were released without a CNI DEL.
func (l *leakCollector) reportReleased(released []lessee.Entry) {
	l.releases.report(metrics.ReleasedWithoutDel, released)
}

// releaseDRANETAddressesIfFinished releases the addresses of a pod's DRANET NICs once the kubelet has
// reported the pod as finished. The agent does this because DRANET never retries a failed release. The
// release is safe, because the kubelet first stops the sandbox and unprepares the ResourceClaims. pod is nil
// if the pod is gone. After a forced deletion, the NICs' addresses are released as late as the pod's other
// addresses.
func (l *leakCollector) releaseDRANETAddressesIfFinished(pod *corev1.Pod, entries []lessee.Entry) {
	uid := entries[0].Owner.PodUID
	l.mu.Lock()
	finished := l.timers[uid].containersEnded
	l.mu.Unlock()
	if pod != nil {
		finished = cluster.AllContainersFinished(pod)
	}
	if !finished {
		return
	}
	var sandboxes []string
	for _, e := range entries {
		if dra.IsInterface(e.Owner.Interface) && !e.SandboxUnknown() {
			sandboxes = append(sandboxes, e.Sandboxes()...)
		}
	}
	if len(sandboxes) > 0 {
		l.reportReleased(l.lessee.ReleaseGone(uid, sandboxes))
	}
}

// explainReleasesOfPod sets the reason that is logged for the addresses of a pod, until done is called.
func (l *leakCollector) explainReleasesOfPod(reason assignment.Reason, uid string) (done func()) {
	return l.assignments.ExplainReleases(reason, func(e *lessee.Entry) bool { return e.Owner.PodUID == uid })
}
