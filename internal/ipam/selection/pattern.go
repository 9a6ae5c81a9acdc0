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

// hasWildcard looks for characters that cannot occur in the name of an object.
func hasWildcard(name string) bool { return strings.ContainsAny(name, `*?[\`) }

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

// resolvePoolNames looks up the named pools, in order. A pool that matches several names is returned once.
func (in *Input) resolvePoolNames(source string, version int64, named []string) ([]*v2beta1.SpiderIPPool, error) {
	var pools []*v2beta1.SpiderIPPool
	written := map[string]bool{}
	taken := map[string]bool{}
	take := func(pool *v2beta1.SpiderIPPool) {
		if !taken[pool.Name] {
			taken[pool.Name] = true
			pools = append(pools, pool)
		}
	}
	for _, name := range named {
		if written[name] {
			return nil, &InputError{Where: source, Reason: fmt.Sprintf("it names the IPv%d pool %s twice: name it once", version, quoteName(name))}
		}
		written[name] = true
		if hasWildcard(name) {
			matches, err := in.poolsMatchingPattern(source, version, name)
			if err != nil {
				return nil, err
			}
			for _, pool := range matches {
				take(pool)
			}
			continue
		}
		pool, ok := in.Pools.Get(name)
		if !ok {
			return nil, &InputError{Where: source, Reason: fmt.Sprintf("it names the IPv%d pool %s, which does not exist: create the SpiderIPPool or correct the name", version, quoteName(name))}
		}
		take(pool)
	}
	return pools, nil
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
			matches = append(matches, pool)
		}
	}
	if len(matches) == 0 {
		return nil, &InputError{Where: source, Reason: fmt.Sprintf("no IPv%d pool has a name like %s: create a SpiderIPPool or correct the pattern", version, quoteName(pattern))}
	}
	slices.SortFunc(matches, func(x, y *v2beta1.SpiderIPPool) int { return strings.Compare(x.Name, y.Name) })
	return matches, nil
}

// MissingPools returns the names and patterns for an IP version that match no pool. One of them is enough to refuse
// a pod. A list that is beyond a limit has none.
func MissingPools(pools Pools, version int64, names []string) []string {
	if checkPoolNames(names) != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, err := (&Input{Pools: pools}).resolvePoolNames("", version, []string{name})
		return err == nil
	})
}
