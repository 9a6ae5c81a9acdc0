package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// lostJournalQuarantineDuration is how long a leased address stays unused after the journal was lost, if
// neither a pod's status nor an endpoint names the address.
const lostJournalQuarantineDuration = 10 * time.Minute

// rebuildJournal reconstructs the entries of the addresses in use, for a node that has leases in the given
// blocks and has lost its journal. A node without leases has no such address, unless a migration of one of its
// virtual machines has taken the last lease away.
//
// The pods are listed with a quorum read, because an informer may start from a stale state of the API
// server's cache. The address of a pod missing from that state would become free after the quarantine.
func (a *Agent) rebuildJournal(ctx context.Context, blocks []lease.Block) ([]lessee.Entry, error) {
	mayShare := func(pod *corev1.Pod) bool { return a.addressOwnerOfPod(pod).Traits().SharesAddresses }
	if len(blocks) == 0 && !slices.ContainsFunc(a.pods.Informer.All(), mayShare) {
		return nil, nil
	}
	pods, err := cluster.ListPodsOnNode(ctx, a.Kube, a.node.Name)
	if err != nil {
		return nil, fmt.Errorf("list this node's pods: %w", err)
	}
	j := holder.JournalRebuilder{Node: a.node, Blocks: blocks, DetailOf: a.pools.encodedGatewayAndRoutes, NamespaceMayUse: a.namespaceMayUse, Now: a.Now()}
	for i := range pods {
		if pods[i].Spec.HostNetwork {
			continue
		}
		id := a.addressOwnerOfPod(&pods[i])
		endpoint, err := a.Cluster.Endpoint(ctx, pods[i].Namespace, pods[i].Name)
		// The pod may have been labelled as a virtual machine's pod after it got its addresses.
		if cluster.IgnoreNotFound(err) == nil && id.Name != pods[i].Name && endpoint.PodUID != string(pods[i].UID) {
			endpoint, err = a.Cluster.Endpoint(ctx, pods[i].Namespace, id.Name)
		}
		if cluster.IgnoreNotFound(err) != nil {
			return nil, err
		}
		if id.Traits().SharesAddresses {
			if j.Blocks, err = a.appendMissingBlocks(ctx, j.Blocks, endpoint.Addresses); err != nil {
				return nil, err
			}
		}
		j.AddPod(&pods[i], id, &endpoint)
	}
	for c := range j.ConflictingEvidence() {
		at, err := a.Cluster.PodAt(ctx, c.Holder.Namespace, c.Holder.Name)
		if cluster.IgnoreNotFound(err) != nil {
			return nil, err
		}
		c.PodEnded = err != nil || at.UID != c.PodUID || at.Finished
	}
	return j.Entries(), nil
}

// appendMissingBlocks fetches and appends the existing blocks of the addresses, unless they are listed already.
func (a *Agent) appendMissingBlocks(ctx context.Context, blocks []lease.Block, addresses []lease.EndpointAddress) ([]lease.Block, error) {
	for _, address := range addresses {
		if slices.ContainsFunc(blocks, func(b lease.Block) bool { return b.Prefix().Contains(address.Addr) }) {
			continue
		}
		b, err := a.Cluster.Block(ctx, lease.Name(lease.BlockOf(address.Addr)))
		if err == nil {
			blocks = append(blocks, b)
		} else if cluster.IgnoreNotFound(err) != nil {
			return nil, err
		}
	}
	return blocks, nil
}
