package onnode

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
)

// lagOfOtherNodes is how much later than this node the others are taken to have the new version of a set in their rules.
const lagOfOtherNodes = time.Second

// setsInForce remembers the versions of sets that rules may still have, although the cache has newer ones.
type setsInForce struct {
	mu sync.Mutex
	// applied are in the rules of this node. former have left them, the oldest first.
	applied []*policy.Set
	former  []formerSet
}

type formerSet struct {
	*policy.Set
	until time.Time
}

// note records the sets that the node's rules have from now on.
func (f *setsInForce) note(now time.Time, applied []*policy.Set) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.former = slices.DeleteFunc(f.former, func(s formerSet) bool { return now.After(s.until) })
	stays := sets.New(applied...)
	for _, s := range f.applied {
		if !stays.Has(s) {
			f.former = append(f.former, formerSet{s, now.Add(lagOfOtherNodes)})
		}
	}
	f.applied = applied
}

func (f *setsInForce) all(now time.Time) []*policy.Set {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := slices.Clone(f.applied)
	for _, s := range f.former {
		if !now.After(s.until) {
			all = append(all, s.Set)
		}
	}
	return all
}

// findFormerRight returns a set that gives an address rights which a pod with these labels does not have, or nil.
func findFormerRight(sets []*policy.Set, addr netip.Addr, namespaceLabels, podLabels map[string]string) *policy.Set {
	for _, s := range sets {
		if s.Peers != nil && s.GroupOf(addr) != nil && !(s.Peers.MatchesNamespace(namespaceLabels) && s.Peers.MatchesPod(podLabels)) {
			return s
		}
	}
	return nil
}
