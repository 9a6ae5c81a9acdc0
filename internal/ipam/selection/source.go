package selection

import (
	"cmp"
	"errors"
	"net/netip"
)

// Source names the pools that an optional feature has for an interface. [Input.Decoded] is set.
type Source func(*Input) (Named, error)

// Named is the answer of a [Source]. If it has no pools, the next source is asked.
type Named struct {
	// From says where the pod asks for the pools.
	From       string
	IPv4, IPv6 []string
	// Hint says why there are no pools. The user sees it if no other source has any.
	Hint string
}

// ErrPoolAwaited is wrapped by the error of a [Source] whose pool does not exist yet. The pod waits for it.
var ErrPoolAwaited = errors.New("the pool does not exist yet")

// Replacer says which of an interface's kept addresses its next pod gives up, and from which pools it replaces them.
type Replacer func(in *Input, kept []netip.Addr) Renumbering

// poolsFromFeatures returns the pools of the first source that has any.
func (in *Input) poolsFromFeatures() (pools poolNameList, err error) {
	for _, source := range in.Sources {
		named, err := source(in)
		if err != nil || len(named.IPv4)+len(named.IPv6) > 0 {
			return poolNameList{source: named.From, ipv4: named.IPv4, ipv6: named.IPv6, namedByPod: true}, err
		}
		pools.hint = cmp.Or(pools.hint, named.Hint)
	}
	return pools, nil
}
