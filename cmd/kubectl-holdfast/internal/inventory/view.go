package inventory

import (
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// indexedRecords holds a cluster's address records, with indexes for lookups.
type indexedRecords struct {
	*Records
	entries map[nodeAndAddress]*JournalEntry
	// podExists is the set of existing pods, by "namespace/name".
	podExists map[string]bool
	// endpoints holds the SpiderEndpoints by "namespace/name".
	endpoints map[string]*lease.Endpoint
	// origins holds the subnet and application of each pool, by the pool's name.
	origins map[string]Origin
	// evidence maps each address to its holders, according to pins, SpiderEndpoints and pod statuses.
	evidence *holder.EvidenceByAddress
}

// nodeAndAddress identifies an address in the journal of a node.
type nodeAndAddress struct {
	node string
	addr netip.Addr
}

func newIndexedRecords(r *Records) *indexedRecords {
	v := &indexedRecords{Records: r, entries: map[nodeAndAddress]*JournalEntry{}, podExists: map[string]bool{}, endpoints: map[string]*lease.Endpoint{}}
	v.origins = map[string]Origin{}
	for _, pool := range r.Pools {
		v.origins[pool.Name] = pool.Origin
	}
	records := holder.ClusterObjects{Pods: slices.Clone(r.RunningPods), PodsListed: r.Pods != nil}
	for node, journal := range r.Journals {
		for i := range journal {
			v.entries[nodeAndAddress{node, journal[i].Addr}] = &journal[i]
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
	for _, b := range r.Blocks {
		records.Blocks = append(records.Blocks, &ipblock.Object{Block: b})
	}
	v.evidence = holder.Find(records, holder.PolicyForInventory())
	return v
}
