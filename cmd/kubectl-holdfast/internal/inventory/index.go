package inventory

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// indexedRecords holds a cluster's address records, with indexes for lookups.
type indexedRecords struct {
	*Records
	entries map[nodeAndAddress]*view.JournalEntry
	// podNames holds the name of each pod, by its UID.
	podNames map[string]string
	// origins holds the subnet and application of each pool, by the pool's name.
	origins     map[string]view.Origin
	renumbering []renumber.Request
	// evidence maps each address to its holders, according to pins, SpiderEndpoints and pod statuses.
	evidence *holder.EvidenceByAddress
}

// nodeAndAddress identifies an address in the journal of a node.
type nodeAndAddress struct {
	node string
	addr netip.Addr
}

func newIndexedRecords(r *Records) *indexedRecords {
	v := &indexedRecords{Records: r, entries: map[nodeAndAddress]*view.JournalEntry{}, podNames: map[string]string{}, origins: map[string]view.Origin{}, renumbering: r.Renumbering()}
	for _, pool := range r.Pools {
		v.origins[pool.Name] = pool.Origin
	}
	for node, journal := range r.Journals {
		for i := range journal {
			v.entries[nodeAndAddress{node, journal[i].Addr}] = &journal[i]
		}
	}
	objects := r.Evidence()
	objects.Endpoints = slices.DeleteFunc(objects.Endpoints, func(e *holder.Endpoint) bool { return e.DeletionTimestamp != nil })
	objects.Pods = slices.DeleteFunc(objects.Pods, func(p holder.Pod) bool { return !p.HasSandbox })
	for _, pod := range r.Pods { // A pod without a sandbox has no address, but has not ended.
		uid := identity.RuntimePodUID(pod.Pod)
		v.podNames[uid], objects.Pods = pod.Name, append(objects.Pods, holder.Pod{UID: uid})
	}
	v.evidence = holder.Find(objects, holder.PolicyForInventory())
	return v
}
