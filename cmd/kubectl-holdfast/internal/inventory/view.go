package inventory

import (
	"net/netip"

	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/lease"
)

// view is the records with indexes.
type view struct {
	*Records
	entries map[key]*Entry
	// exists has namespace/name of the pods that exist.
	exists map[string]bool
	// endpoints are by namespace/name.
	endpoints map[string]*lease.Endpoint
	// claims are those of endpoints and pods.
	claims holder.Table
}

// key is an address in the journal of a node.
type key struct {
	node string
	addr netip.Addr
}

func newView(r *Records) *view {
	v := &view{Records: r, entries: map[key]*Entry{}, exists: map[string]bool{}, endpoints: map[string]*lease.Endpoint{}}
	v.claims.Add(r.Told...)
	for node, journal := range r.Journals {
		for i := range journal {
			v.entries[key{node, journal[i].Addr}] = &journal[i]
		}
	}
	for _, name := range r.Pods {
		v.exists[name] = true
	}
	for i := range r.Endpoints {
		e := &r.Endpoints[i]
		v.endpoints[e.Namespace+"/"+e.Pod] = e
		for _, c := range holder.OfEndpoint(e) {
			_, lives := r.Pods[c.PodUID]
			c.Over = !lives && r.Pods != nil
			v.claims.Add(c)
		}
	}
	return v
}
