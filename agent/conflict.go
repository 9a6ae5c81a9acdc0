package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	cnitypes "github.com/containernetworking/cni/pkg/types"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// probeFor returns how the plugin probes for an address of an ADD. The long probe is for cases in which another holder
// is likely: a static address at its first use may be taking over from a machine.
func (a *Agent) probeFor(e *lessee.Entry) cni.Probe {
	isFirstUseOfStatic := e.Sticky && e.Origin == lessee.OriginNamed
	switch {
	case a.config.EnableIPConflictDetection:
		return cni.ProbeRequired
	case !a.config.ProbeAddresses:
		return ""
	case isFirstUseOfStatic || a.recentConflicts.concern(e, a.Now()):
		return cni.ProbeLong
	}
	return cni.ProbeQuick
}

// conflictMemory is how long a conflict makes the probes of its pod and its address long ones.
const conflictMemory = time.Hour

// recentConflicts remembers the pods and the addresses that have met another holder on this node.
type recentConflicts struct {
	mu sync.Mutex
	// at has the time of the last conflict, under the pod's UID and under the address.
	at map[string]time.Time
}

func (r *recentConflicts) note(podUID string, addrs []netip.Addr, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.at == nil {
		r.at = map[string]time.Time{}
	}
	maps.DeleteFunc(r.at, func(_ string, at time.Time) bool { return now.Sub(at) > conflictMemory })
	r.at[podUID] = now
	for _, addr := range addrs {
		r.at[addr.String()] = now
	}
}

// concern reports whether the pod or the address of an entry has had a conflict lately.
func (r *recentConflicts) concern(e *lessee.Entry, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.at) > 0 && (now.Sub(r.at[e.Owner.PodUID]) <= conflictMemory || now.Sub(r.at[e.Addr.String()]) <= conflictMemory)
}

// handleIPConflictReport handles a plugin's report that external hosts use the addresses of a starting pod. If the pod
// may have others, they are quarantined, and its next ADD gets those. Otherwise it keeps them, and waits.
func (a *Agent) handleIPConflictReport(ctx context.Context, q *cni.ConflictRequest) (*cni.ConflictResult, error) {
	if err := checkConflicts(q.Conflicts); err != nil {
		return nil, &cni.Error{Code: uint(cnitypes.ErrDecodingFailure), Message: "the agent cannot read the report of an IP conflict", Details: err.Error()}
	}
	usedBy := map[netip.Addr]string{}
	for _, c := range q.Conflicts {
		usedBy[c.Address] = c.MAC
	}
	addrs := slices.SortedFunc(maps.Keys(usedBy), netip.Addr.Compare)
	held := a.lessee.Where(matchAttachment(q.Attachment))
	defer a.assignments.ExplainReleases(assignment.ByConflict, matchAttachment(q.Attachment))()
	var aside bool
	hasRun, err := a.hasIdentityRunWith(ctx, held, addrs)
	if err == nil && !hasRun {
		aside, err = a.lessee.SetAside(ctx, sandboxOf(q.Attachment), usedBy, a.config.ConflictRest.Duration)
	}
	if errors.Is(err, lessee.ErrNotHeld) {
		return nil, &cni.Error{
			Code:    uint(cnitypes.ErrInternal),
			Message: fmt.Sprintf("%s: the conflict on %s was not recorded: not all of these addresses are assigned to interface %s of this sandbox", cni.AddFailed, join(addrs, ", ", netip.Addr.String), q.Interface),
			Details: "nothing has changed; the runtime tries again",
		}
	}
	if err != nil {
		return nil, err
	}
	if len(held) > 0 { // Not every runtime passes the pod's UID.
		a.recentConflicts.note(held[0].Owner.PodUID, addrs, a.Now())
	}
	outcome, result := metrics.ConflictKept, &cni.ConflictResult{Reason: "the pod needs this address, and starts when no other host uses it"}
	advice := "The pod needs this address, and starts by itself when that host no longer answers for it"
	if aside {
		outcome, result = metrics.ConflictSetAside, &cni.ConflictResult{SetAside: true}
		advice = "The pod gets another address. Add this one to a SpiderReservedIP, or remove it from that host"
		// A background round publishes the IP conflict, so that pods on other nodes learn of the external host.
		a.leaseLoop.triggerReconcile()
	}
	a.metrics.CountAddressConflicts(outcome, len(addrs))
	for _, addr := range addrs {
		a.Events.Eventf(a.referenceTo(q.Pod), corev1.EventTypeWarning, "IPConflict",
			"IP conflict on %s: %s is used by another host, with MAC address %s. %s", q.Interface, addr, usedBy[addr], advice)
	}
	return result, nil
}

// hasIdentityRunWith asks the API server before an identity loses an address. The journal learns that a pod has run
// only from a DEL, and takes the cache's word for it then. A pod that is gone may have run.
func (a *Agent) hasIdentityRunWith(ctx context.Context, held []lessee.Entry, addrs []netip.Addr) (bool, error) {
	if !slices.ContainsFunc(held, func(e lessee.Entry) bool { return e.Sticky && e.Replaceable() }) {
		return false, nil
	}
	pod, err := a.pods.FetchPodOfEntry(ctx, held[0])
	if !a.pods.IsLocalWithUID(pod, held[0].Owner.PodUID) {
		return true, err
	}
	return slices.ContainsFunc(cluster.ReportedAddresses(pod), func(r lease.EndpointAddress) bool { return slices.Contains(addrs, r.Addr) }), nil
}

// referenceTo returns the object of an event about a pod that the runtime has named.
func (a *Agent) referenceTo(pod cni.Pod) *corev1.ObjectReference {
	about := kube.PodReference(pod.Namespace, pod.Name, types.UID(pod.UID))
	if cached, ok := a.pods.CachedWithUID(pod); ok {
		about.UID = cached.UID // The runtime knows a static pod by a different UID.
	}
	return about
}

// retryQuarantined ends the quarantine of one address if a pod can get no other, and reports whether it has. The probe
// then shows whether the external host is still there. Each attempt of the runtime gets one such try.
func (a *Agent) retryQuarantined(ctx context.Context, x *addition, failure error) bool {
	exhausted, isExhausted := errors.AsType[*lessee.ExhaustedError](failure)
	taken, isTaken := errors.AsType[*lessee.TakenError](failure)
	isProbed := a.config.ProbeAddresses || a.config.EnableIPConflictDetection
	if !isExhausted && !isTaken || !isProbed || x.CNI.AfterConflict || x.retriedQuarantined {
		return false
	}
	pools := x.decision.Plan.Pools()
	x.retriedQuarantined = a.lessee.RetryConflict(ctx, func(addr netip.Addr) bool {
		if isTaken {
			return addr == taken.Addr
		}
		return slices.ContainsFunc(pools, func(p lessee.Pool) bool { return slices.Contains(exhausted.Pools, p.Name) && p.Ranges.Contains(addr) })
	})
	return x.retriedQuarantined
}

// checkConflicts returns the last mistake in the conflicts of a report.
func checkConflicts(conflicts []cni.Conflict) (err error) {
	if len(conflicts) == 0 {
		return errors.New("conflicts is empty")
	}
	for _, c := range conflicts {
		if !c.Address.IsValid() {
			err = errors.New("an element of conflicts has no address")
		}
		if _, bad := net.ParseMAC(c.MAC); bad != nil {
			err = fmt.Errorf("the user of %s: %w", c.Address, bad)
		}
	}
	return err
}
