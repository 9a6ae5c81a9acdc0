package inventory

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/lease"
)

// view holds a cluster's address records, with indexes for lookups.
type view struct {
	*Records
	entries map[journalKey]*Entry
	// podExists is the set of existing pods, by "namespace/name".
	podExists map[string]bool
	// endpoints holds the SpiderEndpoints by "namespace/name".
	endpoints map[string]*lease.Endpoint
	// evidence maps each address to the pod that has it, according to SpiderEndpoints and pod statuses.
	evidence *holder.Table
}

// journalKey identifies an address in the journal of a node.
type journalKey struct {
	node string
	addr netip.Addr
}

func newView(r *Records) *view {
	v := &view{Records: r, entries: map[journalKey]*Entry{}, podExists: map[string]bool{}, endpoints: map[string]*lease.Endpoint{}}
	records := holder.Records{Pods: slices.Clone(r.RunningPods), PodsListed: r.Pods != nil}
	for node, journal := range r.Journals {
		for i := range journal {
			v.entries[journalKey{node, journal[i].Addr}] = &journal[i]
		}
	}
	for uid, name := range r.Pods {
		records.Pods = append(records.Pods, holder.Pod{UID: uid})
		v.podExists[name] = true
	}
	for i := range r.Endpoints {
		e := &r.Endpoints[i]
		v.endpoints[e.Namespace+"/"+e.Pod] = e
		records.Endpoints = append(records.Endpoints, holder.EndpointFromRecord(*e))
	}
	v.evidence = holder.Find(records, holder.ForPods())
	return v
}
