package poolstatus

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/lease"
)

// withheld counts the addresses of a pool that do not come back by themselves.
type withheld struct {
	// nodes are nodes that lease addresses, and their kubelet does not answer.
	nodes map[string]int
	// owners are StatefulSets, virtual machines and other owners of pods, by kind and name. left is
	// set if the last ones may have pods that do not come back. retained are the StatefulSets that
	// keep addresses of pods that they do not want.
	owners, retained map[string]int
	left             bool
	// pods is how many are kept for single pods.
	pods int
	// machines are external hosts, each with the address that it uses.
	machines []string
}

// withheld is only for a pool without addresses left, which has no more blocks than there are.
func (r *reconciler) withheld(addrs *netipx.IPSet) withheld {
	w := withheld{nodes: map[string]int{}, owners: map[string]int{}, retained: map[string]int{}}
	for prefix := range ipblock.Prefixes(addrs) {
		b, ok := r.Blocks.Get(lease.Name(prefix))
		if !ok {
			continue
		}
		for _, l := range b.Block.Leases {
			for offset := range l.Addrs.Offsets() {
				if addrs.Contains(b.Block.Addr(offset)) && !r.answers(l.Node.Name) {
					w.nodes[l.Node.Name]++
				}
			}
		}
		for _, p := range b.Block.Pins {
			if machine, ok := p.Identity.Foreign(); ok && addrs.Contains(p.Addr) {
				w.machines = append(w.machines, fmt.Sprintf("%s is used by %s", p.Addr, machine))
			} else if owner := r.endsWith(p.Identity); addrs.Contains(p.Addr) && owner != "" {
				w.owners[owner]++
				w.left = true
			} else if addrs.Contains(p.Addr) {
				e, ok := r.Endpoints.Get(p.Identity.Namespace + "/" + p.Identity.Pod)
				w.pin(p.Identity, ok && identity.RetentionNoteOf(e).Since != "")
			}
		}
	}
	return w
}

// endsWith returns kind and name of the owner with which an identity ends by its cached endpoint, or
// an empty text.
func (r *reconciler) endsWith(id lease.Identity) string {
	if e, ok := r.Endpoints.Get(id.Namespace + "/" + id.Pod); ok && id.Kind == "" {
		if owner := e.Record.EndsWith; owner != (lease.Reference{}) {
			return owner.Kind + " " + id.Namespace + "/" + owner.Name
		}
	}
	return ""
}

func (w *withheld) pin(id lease.Identity, retained bool) {
	set, _, ok := identity.SplitPodName(id.Pod)
	switch {
	case retained:
		w.retained["StatefulSet "+id.Namespace+"/"+set]++
	case ipamclaim.IsHolder(id):
		w.owners["IPAMClaim "+id.Namespace+"/"+id.Pod]++
	case id.Kind == lease.KindPod:
		w.pods++
	case !id.Lasts(): // the condition Usable names the addresses of nodes
	case id.Kind != "":
		w.owners[id.Kind+" "+id.Namespace+"/"+id.Pod]++
	case ok:
		w.owners["StatefulSet "+id.Namespace+"/"+set]++
	}
}

// String returns the counts with a remedy for each, or an empty text.
func (w withheld) String() string {
	var texts []string
	if len(w.nodes) == 1 {
		for node, n := range w.nodes {
			texts = append(texts, fmt.Sprintf("%d leased by node %s, which does not answer: once you are sure that it is off, delete the Node or taint it with %s",
				n, node, corev1.TaintNodeOutOfService))
		}
	} else if len(w.nodes) > 1 {
		total, most := most(w.nodes)
		texts = append(texts, fmt.Sprintf("%d leased by nodes that do not answer, %s: once you are sure that they are off, delete the Nodes or taint them with %s",
			total, most, corev1.TaintNodeOutOfService))
	}
	if len(w.owners) > 0 {
		total, most := most(w.owners)
		text := fmt.Sprintf("%d kept until their owner is scaled down or deleted, by %s", total, most)
		if w.left {
			text += " (delete the SpiderEndpoint of a pod that will not return)"
		}
		texts = append(texts, text)
	}
	if len(w.retained) > 0 {
		total, most := most(w.retained)
		texts = append(texts, fmt.Sprintf("%d retained without a pod, for %s: delete their SpiderEndpoints to release them", total, most))
	}
	if w.pods > 0 {
		texts = append(texts, fmt.Sprintf("%d kept for single pods, which had them from another IPAM or ask for them by name (see status.allocatedIPs)", w.pods))
	}
	texts = append(texts, w.machines[:min(len(w.machines), shownHolders)]...)
	if more := len(w.machines) - shownHolders; more > 0 {
		texts = append(texts, fmt.Sprintf("%d more are used by such machines", more))
	}
	return strings.Join(texts, "; ")
}

// shownHolders is how many names a message has. All of a large cluster would not fit into a
// condition.
const shownHolders = 3

// most returns the sum of the counts, and the names with the highest ones.
func most(counts map[string]int) (total int, text string) {
	names := slices.SortedFunc(maps.Keys(counts), func(x, y string) int {
		return cmp.Or(counts[y]-counts[x], strings.Compare(x, y))
	})
	var shown []string
	for i, name := range names {
		total += counts[name]
		if i < shownHolders {
			shown = append(shown, fmt.Sprintf("%s (%d)", name, counts[name]))
		}
	}
	text = strings.Join(shown, ", ")
	if more := len(names) - len(shown); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return total, text
}
