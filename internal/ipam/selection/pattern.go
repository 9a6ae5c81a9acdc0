package selection

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// hasWildcard reports whether a pool name contains wildcards. These characters cannot occur in the name of an
// object.
func hasWildcard(name string) bool { return strings.ContainsAny(name, `*?[\`) }

// checkPoolNames returns an error if a list of pools is beyond a limit.
func checkPoolNames(names []string) error {
	patterns, bytes := 0, 0
	for _, name := range names {
		if hasWildcard(name) {
			patterns, bytes = patterns+1, bytes+len(name)
		}
	}
	return cmp.Or(
		bounded.Check(len(names), bounded.PoolNames, "pools in a list"),
		bounded.Check(patterns, bounded.Patterns, "patterns in a list"),
		bounded.Check(bytes, bounded.PatternBytes, "bytes in the patterns of a list"))
}

// poolsMatchingPattern returns the pools of the IP version whose names match the pattern, sorted by name. A
// pattern that matches no pool is an error, like the name of a missing pool.
func (in *Input) poolsMatchingPattern(source string, version int64, pattern string) ([]*v2beta1.SpiderIPPool, error) {
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, &InputError{Where: source, Reason: fmt.Sprintf("%s is no pattern for names of pools: want *, ? and [a-z]", quoteName(pattern))}
	}
	var matches []*v2beta1.SpiderIPPool
	for _, pool := range in.Pools.List() {
		if ok, _ := path.Match(pattern, pool.Name); ok && pool.Spec.Family() == version {
			// The pattern was validated above.
			matches = append(matches, pool)
		}
	}
	if len(matches) == 0 {
		return nil, &InputError{Where: source, Reason: fmt.Sprintf("no IPv%d pool has a name like %s: create a SpiderIPPool or correct the pattern", version, quoteName(pattern))}
	}
	slices.SortFunc(matches, func(x, y *v2beta1.SpiderIPPool) int { return strings.Compare(x.Name, y.Name) })
	return matches, nil
}
