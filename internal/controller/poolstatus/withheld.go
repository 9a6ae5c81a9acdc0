package poolstatus

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// unreleasedAddressCounts counts the addresses of a pool that will not be released automatically, by cause.
type unreleasedAddressCounts struct {
	// unresponsiveNodes counts the leased addresses of each node whose kubelet does not respond.
	unresponsiveNodes map[string]int
	// owners counts the addresses that are pinned for each StatefulSet, virtual machine or other owner.
	// retained counts the addresses that a StatefulSet's retention policy keeps for pods that it no longer
	// runs. Both maps are keyed by kind and name.
	owners, retained map[string]int
	// named counts the addresses without a pin that each workload names.
	named map[string]int
	// mayBeAbandoned is set if an address is kept until its owner is deleted, although the pod may never
	// return.
	mayBeAbandoned bool
	// singlePods is the number of addresses whose pin lasts only as long as one pod.
	singlePods int
	// externalHosts has one message for each address that a host outside the cluster uses.
	externalHosts []string
}

// countUnreleasedAddresses counts the addresses that will not be released automatically. It looks up the
// IPBlock of every part of addrs, which is slow for a large pool. So it is called only if all addresses are
// leased or pinned, and all these IPBlocks exist.
func (r *reconciler) countUnreleasedAddresses(addrs *netipx.IPSet) unreleasedAddressCounts {
	w := unreleasedAddressCounts{unresponsiveNodes: map[string]int{}, owners: map[string]int{}, retained: map[string]int{}, named: map[string]int{}}
	for prefix := range ipblock.BlocksOverlapping(addrs) {
		b, ok := r.Blocks.Get(lease.Name(prefix))
		if !ok {
			continue
		}
		for _, l := range b.Block.Leases {
			node, exists := r.Nodes.Get(l.Node.Name) // The leases of a deleted Node end soon without a user's help.
			for offset := range l.Addrs.Offsets() {
				if exists && !cluster.IsKubeletReporting(node) && addrs.Contains(b.Block.Addr(offset)) {
					w.unresponsiveNodes[l.Node.Name]++
				}
			}
		}
		for _, n := range b.Block.Namings {
			if _, isPinned := b.Block.PinAt(n.Addr); !isPinned && addrs.Contains(n.Addr) {
				w.named[n.Workload.String()]++
			}
		}
		for _, p := range b.Block.Pins {
			h := p.Holder()
			switch e, ok := r.Endpoints.Get(h.Key()); {
			case !addrs.Contains(p.Addr):
			case h.Kind == lease.HolderExternalHost:
				w.externalHosts = append(w.externalHosts, fmt.Sprintf("%s is used by %s", p.Addr, h))
			case ok && h.Kind == lease.HolderPodName && e.Record.EndsWith != (lease.Reference{}):
				w.owners[e.Record.EndsWith.Kind+" "+h.Namespace+"/"+e.Record.EndsWith.Name]++
				w.mayBeAbandoned = true
			default:
				w.countPinnedAddress(h, ok && identity.RetentionAnnotationsOf(e).Since != "")
			}
		}
	}
	return w
}

func (w *unreleasedAddressCounts) countPinnedAddress(h lease.Holder, retained bool) {
	set, _, ok := identity.SplitStatefulSetPodName(h.Name)
	switch {
	case retained:
		w.retained["StatefulSet "+h.Namespace+"/"+set]++
	case h.Kind == lease.HolderIPAMClaim:
		w.owners[h.String()]++
	case h.EndsWithPod():
		w.singlePods++
	case h.EndsWithLease(): // The Usable condition lists the addresses of nodes.
	case h.IsObject():
		w.owners[h.ObjectKind+" "+h.Key()]++
	case ok:
		w.owners["StatefulSet "+h.Namespace+"/"+set]++
	}
}

// String says how many addresses will not be released automatically for each cause, and how a user can
// release them. It returns "" if there are no such addresses.
func (w unreleasedAddressCounts) String() string {
	var texts []string
	if len(w.unresponsiveNodes) == 1 {
		for node, n := range w.unresponsiveNodes {
			texts = append(texts, fmt.Sprintf("%d on node %s, which does not answer: once you are sure that it is off, delete the Node or taint it with %s",
				n, node, corev1.TaintNodeOutOfService))
		}
	} else if len(w.unresponsiveNodes) > 1 {
		total, top := summarizeCounts(w.unresponsiveNodes)
		texts = append(texts, fmt.Sprintf("%d on nodes that do not answer, %s: once you are sure that they are off, delete the Nodes or taint them with %s",
			total, top, corev1.TaintNodeOutOfService))
	}
	if len(w.owners) > 0 {
		total, top := summarizeCounts(w.owners)
		text := fmt.Sprintf("%d kept by %s: kubectl holdfast renumber --pool moves them to another pool", total, top)
		if w.mayBeAbandoned {
			text += " (delete the SpiderEndpoint of a pod that will not return)"
		}
		texts = append(texts, text)
	}
	if len(w.retained) > 0 {
		total, top := summarizeCounts(w.retained)
		texts = append(texts, fmt.Sprintf("%d retained without a pod, for %s: kubectl holdfast release ADDRESS releases one", total, top))
	}
	if len(w.named) > 0 {
		total, top := summarizeCounts(w.named)
		texts = append(texts, fmt.Sprintf("%d named by %s: take them out of the pod template to release them", total, top))
	}
	if w.singlePods > 0 {
		texts = append(texts, fmt.Sprintf("%d kept for single pods, which had them from another IPAM or ask for them by name (see status.allocatedIPs)", w.singlePods))
	}
	texts = append(texts, bounded.First(w.externalHosts, maxListedHolders, "%d more are used by such machines")...)
	return strings.Join(texts, "; ")
}

// maxListedHolders limits how many nodes, owners or hosts a pool's Scarce condition names for each cause. All
// names of a large cluster would not fit into a condition.
const maxListedHolders = 3

// summarizeCounts returns the sum of the counts, and a text that lists the names with the highest counts.
func summarizeCounts(counts map[string]int) (total int, text string) {
	names := slices.SortedFunc(maps.Keys(counts), func(x, y string) int {
		return cmp.Or(counts[y]-counts[x], strings.Compare(x, y))
	})
	for i, name := range names {
		total += counts[name]
		names[i] = fmt.Sprintf("%s (%d)", name, counts[name])
	}
	return total, holder.JoinFirstNames(names, maxListedHolders)
}
