// Package selection selects the pools that an interface of a pod may get its addresses from.
// It is a pure function of API objects: no clock, no requests, no state. It answers the
// question why a pod got an address of one pool and not of another.
//
// Pools can be named in five places. The first of these that names any decides, even if its
// pools cannot be used: so a pod never gets an address from a network that it did not ask for.
//
//  1. the pod's annotation ippools, a list by interface (annotation.go)
//  2. the pod's annotation ippool, for any interface
//  3. the namespace's annotations default-ipv4-ippool, default-ipv6-ippool
//  4. the network's configuration, default_ipv4_ippool, default_ipv6_ippool
//  5. the pools themselves, those with spec.default
//
// A card of DRANET has its pools in the profile of its claim, and these places do not apply.
//
// An address that is chosen by itself (chosen.go) decides about its pool: one that the pod names,
// or any other that the pod may use.
//
// Names may have wildcards (path.Match). Each named pool is then checked (fit.go): it must
// exist and not be deleted or disabled, be of the right IP version, and be for this node,
// namespace, pod, network and master. The remaining pools are returned in the order in which
// they were named. Default pools are ordered by how specific their affinities are, then by name.
package selection

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Pools is a cache of pools. Get looks up a single name, so that a selection does not go
// through all pools.
type Pools interface {
	// Get returns the pool of that name.
	Get(name string) (*v2beta1.SpiderIPPool, bool)
	// Default returns the pools with spec.default, in any order.
	Default() []*v2beta1.SpiderIPPool
	// List returns all pools, in any order. It is used for wildcards only.
	List() []*v2beta1.SpiderIPPool
}

// Input is everything that a selection depends on. Select changes nothing in it.
type Input struct {
	Pod *corev1.Pod
	// Namespace is the pod's.
	Namespace *metav1.PartialObjectMetadata
	// Node is the pod's.
	Node *corev1.Node
	// Interface is CNI_IFNAME, the interface the addresses are for.
	Interface string
	Pools     Pools
	// Addresses are those that the runtime's request asks for.
	Addresses []netip.Addr
	// IPAMClaim is the zero value if the interface has none.
	IPAMClaim IPAMClaim
	// Profile has the pools of a card of DRANET, of both IP versions.
	Profile []string
	// DefaultIPv4 and DefaultIPv6 are the pools that the network's configuration names.
	DefaultIPv4, DefaultIPv6 []string
	// EnableIPv4 and EnableIPv6 enable an IP version in the cluster. Pools that are named for a
	// disabled one are ignored.
	EnableIPv4, EnableIPv6 bool
	// ClusterNetwork is namespace/name of the Multus network of the first interface if the pod
	// names none. It may be empty.
	ClusterNetwork string
	// Master is set if pools must be of one of its subnets.
	Master *Master
	// InstallNamespace is the namespace of names without one in the pools'
	// spec.multusName.
	InstallNamespace string
}

// Selection is the result: for each IP version the pools, in the order in which to try them.
// An IP version without pools was not requested.
type Selection struct {
	IPv4, IPv6 []*v2beta1.SpiderIPPool
	// Chosen are the addresses that the interface gets, and no others of their IP versions. Each
	// is in all pools of its IP version here.
	Chosen []Choice
	// CleanGateway is set if the interface gets no default route.
	CleanGateway bool
	// Routes are all routes that the pod asks for. Each belongs to the first interface whose
	// subnet contains its gateway.
	Routes []Route
	// Last is set if this is the pod's last interface.
	Last bool
	// From is where the pools are named, such as "annotation ipam.spidernet.io/ippool of the
	// pod".
	From string
	// Default is set if no pool was named, and these are the default pools.
	Default bool
	// Refused are the pools that were named and cannot be used.
	Refused []Refusal
}

// Select returns the pools for an interface. Its errors are for the user and say what to
// change: an [*InputError] for an invalid annotation or configuration, a [*RefusedError] if no
// named pool can be used, [ErrNoRule] if no pool is named.
func Select(in Input) (Selection, error) {
	routes, err := parseRoutes(in.Pod.Annotations)
	if err != nil {
		return Selection{}, err
	}
	choices, err := in.Choices()
	if err != nil {
		return Selection{}, err
	}
	named, err := in.named()
	if err != nil && !noRuleNeeded(err, choices) {
		return Selection{}, err
	}
	s := Selection{
		Chosen: choices, CleanGateway: named.cleanGateway, Routes: routes, From: named.from, Default: named.byDefault, Last: in.last(),
	}
	if s.IPv4, err = in.poolsOf(&s, 4, named, named.ipv4); err != nil {
		return Selection{}, err
	}
	if s.IPv6, err = in.poolsOf(&s, 6, named, named.ipv6); err != nil {
		return Selection{}, err
	}
	if len(s.IPv4)+len(s.IPv6) == 0 {
		return Selection{}, &InputError{Where: s.From, Reason: "it names pools only of the IP version that is switched off in this cluster (ipam.enableIPv4, ipam.enableIPv6)"}
	}
	return s, nil
}

// names are the pools that are named in one of the five places.
type names struct {
	from         string
	ipv4, ipv6   []string
	cleanGateway bool
	byDefault    bool
	// byPod is set if the pod itself names the pools.
	byPod bool
}

// named returns the pools of the first of the five places that names any.
func (in *Input) named() (names, error) {
	for _, ask := range []func() (names, error){in.profile, in.podList, in.podAnnotation, in.namespaceAnnotations, in.network, in.defaults} {
		said, err := ask()
		if err != nil {
			return names{}, err
		}
		if len(said.ipv4)+len(said.ipv6) > 0 {
			return said, nil
		}
	}
	return names{}, ErrNoRule
}

// profile returns the pools of a card. A name without a pool counts for both IP versions, and is refused later.
func (in *Input) profile() (names, error) {
	said := names{from: "the profile in the ResourceClaim", byPod: true}
	for _, name := range in.Profile {
		pool, ok := in.Pools.Get(name)
		if !ok || pool.Spec.Family() != 6 {
			said.ipv4 = append(said.ipv4, name)
		}
		if !ok || pool.Spec.Family() == 6 {
			said.ipv6 = append(said.ipv6, name)
		}
	}
	return said, nil
}

// network returns the pools that the network's configuration names.
func (in *Input) network() (names, error) {
	return names{
		from: "default_ipv4_ippool, default_ipv6_ippool of the network's configuration",
		ipv4: in.DefaultIPv4, ipv6: in.DefaultIPv6,
	}, nil
}

// defaults returns the default pools of the enabled IP versions, those with the most specific
// affinity first.
func (in *Input) defaults() (names, error) {
	var pools []*v2beta1.SpiderIPPool
	for _, pool := range in.Pools.Default() {
		if in.enabled(pool.Spec.Family()) {
			pools = append(pools, pool)
		}
	}
	slices.SortFunc(pools, func(x, y *v2beta1.SpiderIPPool) int {
		if c := slices.Compare(affinities(y), affinities(x)); c != 0 {
			return c
		}
		return strings.Compare(x.Name, y.Name)
	})
	said := names{from: "spec.default of the pools", byDefault: true}
	for _, pool := range pools {
		if pool.Spec.Family() == 4 {
			said.ipv4 = append(said.ipv4, pool.Name)
		} else {
			said.ipv6 = append(said.ipv6, pool.Name)
		}
	}
	return said, nil
}

// affinities returns which affinities a pool has, the most specific first, 1 for set.
func affinities(pool *v2beta1.SpiderIPPool) []int {
	s := &pool.Spec
	var set []int
	for _, bound := range []bool{
		s.PodAffinity != nil,
		len(s.NodeName) > 0, s.NodeAffinity != nil,
		len(s.NamespaceName) > 0, s.NamespaceAffinity != nil,
		len(s.MultusName) > 0,
	} {
		if bound {
			set = append(set, 1)
		} else {
			set = append(set, 0)
		}
	}
	return set
}

func (in *Input) enabled(version int64) bool {
	return version == 4 && in.EnableIPv4 || version == 6 && in.EnableIPv6
}

// poolsOf returns the pools of one IP version: those that are named, or those of the address that
// is chosen.
func (in *Input) poolsOf(s *Selection, version int64, named names, ofVersion []string) ([]*v2beta1.SpiderIPPool, error) {
	for i := range s.Chosen {
		if s.Chosen[i].version() == version {
			return in.holding(&s.Chosen[i], named, ofVersion)
		}
	}
	return in.choose(s, version, ofVersion)
}

// choose returns the named pools of one IP version that can be used, and adds the others to
// s.Refused. It returns none if no pool is named for the IP version, or it is disabled.
func (in *Input) choose(s *Selection, version int64, named []string) ([]*v2beta1.SpiderIPPool, error) {
	if len(named) == 0 || !in.enabled(version) {
		return nil, nil
	}
	candidates, err := in.resolve(s.From, version, named)
	if err != nil {
		return nil, err
	}
	var fitting []*v2beta1.SpiderIPPool
	var refused []Refusal
	for _, pool := range candidates {
		if reason := in.unfit(pool, version); reason != "" {
			refused = append(refused, Refusal{Pool: pool.Name, Reason: reason})
			continue
		}
		fitting = append(fitting, pool)
	}
	if len(fitting) == 0 {
		return nil, &RefusedError{Version: version, From: s.From, Refused: refused}
	}
	s.Refused = append(s.Refused, refused...)
	return fitting, nil
}

// resolve returns the pools of the names, in their order. A wildcard stands for the matching
// pools of the IP version, by name; a pool that it repeats counts once. A duplicate name, or
// one without a pool, is an error.
func (in *Input) resolve(from string, version int64, named []string) ([]*v2beta1.SpiderIPPool, error) {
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
			return nil, &InputError{Where: from, Reason: fmt.Sprintf("it names the IPv%d pool %s twice: name it once", version, quoted(name))}
		}
		written[name] = true
		if isPattern(name) {
			matches, err := in.match(from, version, name)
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
			return nil, &InputError{Where: from, Reason: fmt.Sprintf("it names the IPv%d pool %s, which does not exist: create the SpiderIPPool or correct the name", version, quoted(name))}
		}
		take(pool)
	}
	return pools, nil
}
