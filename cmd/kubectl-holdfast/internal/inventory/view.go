package inventory

import (
	"net/netip"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/lease"
)

// view is a Records with indexes for lookups.
type view struct {
	*Records
	entries map[journalKey]*Entry
	// podExists is the set of existing pods, by "namespace/name".
	podExists map[string]bool
	// endpoints holds the endpoints by "namespace/name".
	endpoints map[string]*lease.Endpoint
	// evidence holds what endpoints and pod statuses say about which pod has each address.
	evidence holder.Table
}

// journalKey identifies an address in the journal of a node.
type journalKey struct {
	node string
	addr netip.Addr
}

func newView(r *Records) *view {
	v := &view{Records: r, entries: map[journalKey]*Entry{}, podExists: map[string]bool{}, endpoints: map[string]*lease.Endpoint{}}
	v.evidence.Add(r.StatusEvidence...)
	for node, journal := range r.Journals {
		for i := range journal {
			v.entries[journalKey{node, journal[i].Addr}] = &journal[i]
		}
	}
	for _, name := range r.Pods {
		v.podExists[name] = true
	}
	for i := range r.Endpoints {
		e := &r.Endpoints[i]
		v.endpoints[e.Namespace+"/"+e.Pod] = e
		for _, evidence := range holder.OfEndpoint(e) {
			_, lives := r.Pods[evidence.PodUID]
			evidence.PodEnded = !lives && r.Pods != nil
			v.evidence.Add(evidence)
		}
	}
	return v
}
