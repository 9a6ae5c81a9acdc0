package selection

import (
	"slices"
)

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
