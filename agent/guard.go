package agent

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/agent/inspect"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// The probe of an ADD misses a host that is slow, or that comes later. So the container node-network goes on probing
// for the addresses of running pods. This file tells it which, and reports what it finds. The pod keeps its address:
// no agent can know which of the two holders is wrong.

// conflictEventPeriod is how often the event about a lasting conflict is repeated, because events expire.
const conflictEventPeriod = 10 * time.Minute

// runningConflicts has the other holders of running pods' addresses, as node-network has last reported them.
type runningConflicts struct {
	mu sync.Mutex
	// reportedAt is the time of each conflict's last event.
	reportedAt map[nodenet.Conflict]time.Time
}

// update replaces the conflicts, and returns those that are new and those whose event is due again.
func (r *runningConflicts) update(all []nodenet.Conflict, now time.Time) (fresh, lasting []nodenet.Conflict) {
	r.mu.Lock()
	defer r.mu.Unlock()
	was := r.reportedAt
	r.reportedAt = map[nodenet.Conflict]time.Time{}
	for _, c := range all {
		at, known := was[c]
		if !known {
			fresh, at = append(fresh, c), now
		} else if now.Sub(at) >= conflictEventPeriod {
			lasting, at = append(lasting, c), now
		}
		r.reportedAt[c] = at
	}
	return fresh, lasting
}

func (r *runningConflicts) all() []nodenet.Conflict {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.reportedAt))
}

func attachmentOfEntry(e *lessee.Entry) nodenet.Attachment {
	return nodenet.Attachment{Netns: nodenet.NetnsName(e.Netns[e.Container]), Interface: e.Owner.Interface, Addr: e.Addr}
}

// guardedAddresses returns the addresses for node-network to guard, sorted. It leaves out the routed network, which has
// no neighbours, and the pods of virtual machines, which must not send in their guest's place.
func (a *Agent) guardedAddresses() []nodenet.Guarded {
	guarded := []nodenet.Guarded{} // A nil list would make the container keep its previous one.
	for _, e := range a.lessee.Where(func(e *lessee.Entry) bool { return e.Answered() && !e.Moved }) {
		pod, ok := a.pods.CachedWithUID(cni.Pod{Namespace: e.Namespace, Name: e.PodName(), UID: e.Owner.PodUID})
		at := attachmentOfEntry(&e)
		if !ok || at.Netns == "" || e.Network == a.config.RoutedNetwork || a.decodePod(pod).Machine != "" {
			continue
		}
		if d, err := cluster.DecodeAddressConfig(e.Detail); err == nil && d.Prefix.IsValid() {
			guarded = append(guarded, nodenet.Guarded{
				Attachment: at, Bits: d.Prefix.Bits(), Gateway: d.Gateway, Kept: e.Sticky, Probe: a.config.ProbeAddresses || a.config.EnableIPConflictDetection,
			})
		}
	}
	return guarded
}

// reportRunningConflicts takes the conflicts of a report of node-network.
func (a *Agent) reportRunningConflicts(all []nodenet.Conflict) {
	fresh, lasting := a.runningConflicts.update(all, a.Now())
	a.metrics.AddressesInConflict.Set(float64(len(all)))
	a.metrics.CountAddressConflicts(metrics.ConflictWhileRunning, len(fresh))
	for _, c := range slices.Concat(fresh, lasting) {
		for _, e := range a.lessee.Where(func(e *lessee.Entry) bool { return e.Answered() && attachmentOfEntry(e) == c.Attachment }) {
			pod := cni.Pod{Namespace: e.Namespace, Name: e.PodName(), UID: e.Owner.PodUID}
			a.recentConflicts.note(pod.UID, []netip.Addr{c.Addr}, a.Now())
			a.Log.Warn("another host has the address of a running pod", "address", c.Addr, "usedBy", c.MAC, "pod", pod.Namespace+"/"+pod.Name)
			a.Events.Eventf(a.referenceTo(pod), corev1.EventTypeWarning, "IPConflict",
				"IP conflict on %s: %s, with which this pod runs, is also used by another host, with MAC address %s, so clients reach either: "+
					"remove the address from that host, or give the pod another one", c.Interface, c.Addr, c.MAC)
		}
	}
}

// journalWithConflicts returns the journal's entries for people, with the other holders of running pods' addresses.
func (a *Agent) journalWithConflicts() []inspect.Entry {
	entries := inspect.Entries(a.lessee)
	for _, c := range a.runningConflicts.all() {
		for i := range entries {
			if e := &entries[i].Entry; e.Answered() && attachmentOfEntry(e) == c.Attachment {
				e.UsedBy = c.MAC
			}
		}
	}
	return entries
}
