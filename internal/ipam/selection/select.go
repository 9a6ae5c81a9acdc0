// Package selection selects the pools from which an interface of a pod may get its addresses. Selection is a
// pure function of API objects, without clock, requests or state. It also explains why a pod got an address
// from one pool and not from another.
//
// Pools can be named in six places. The first place that names any pool decides, even if its pools cannot be
// used, so that a pod never gets an address from a network that it did not ask for.
//
//  1. the sources of optional features, such as the automatic pools of the pod's application (source.go)
//  2. the pod's annotation ippools, a list by interface (annotation.go)
//  3. the pod's annotation ippool, for any interface
//  4. the namespace's annotations default-ipv4-ippool, default-ipv6-ippool
//  5. the network's configuration, default_ipv4_ippool, default_ipv6_ippool
//  6. the pools themselves, those with spec.default
//
// Places 3, 4 and 6 apply to all interfaces. In a cluster with the routed network, each interface passes over their
// pools of the other kind of link (routed.go).
//
// A static address (static.go) determines its own pool: a pool that the pod names or, if the pod names none,
// any pool that it may use.
//
// Names may have wildcards (path.Match). Each named pool is then checked ([MayHave]): it must
// exist and not be deleted or disabled, be of the right IP version, and be for this link, node,
// namespace, pod, network and master. The remaining pools are returned in the order in which
// they were named. Default pools are ordered by how specific their affinities are, then by name.
package selection

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// Pools is a cache of pools. Get looks up a single name, so that a selection need not scan all pools.
type Pools interface {
	// Get returns the pool of that name.
	Get(name string) (*v2beta1.SpiderIPPool, bool)
	// Default returns the pools with spec.default, in any order.
	Default() []*v2beta1.SpiderIPPool
	// List returns all pools, in any order. It is used only for wildcards, for static addresses, and without
	// an [ApplicationIndex].
	List() []*v2beta1.SpiderIPPool
}

// Input is everything that a selection depends on. Select changes nothing in it.
type Input struct {
	Pod *corev1.Pod
	// Decoded is the result of [DecodePod] for Pod. If it is nil, each call decodes the pod.
	Decoded *Pod
	// Namespace is the metadata of the pod's namespace.
	Namespace *metav1.PartialObjectMetadata
	// Node is the node that the pod is bound to.
	Node *corev1.Node
	// Interface is CNI_IFNAME, the interface the addresses are for.
	Interface string
	Pools     Pools
	// Sources lists the sources of the optional features, in the order in which they are asked.
	Sources []Source
	// Addresses lists the static addresses in the runtime's CNI request.
	Addresses []netip.Addr
	// IPAMClaim is the interface's IPAMClaim, or the zero value if there is none.
	IPAMClaim IPAMClaim
	// Profile lists the pools, of both IP versions, that a ResourceClaim names for a NIC of the DRA driver
	// DRANET.
	Profile []string
	// DefaultIPv4 and DefaultIPv6 are the pools that the network's configuration names.
	DefaultIPv4, DefaultIPv6 []string
	// EnableIPv4 and EnableIPv6 enable an IP version in the cluster. Pools that are named for a disabled
	// version are ignored.
	EnableIPv4, EnableIPv6 bool
	// NoAutomaticPools is set if the cluster gives no pools to applications. A pod that names a subnet is refused.
	NoAutomaticPools bool
	// ClusterNetwork is the namespace/name of the Multus network that eth0 uses unless the pod names another.
	// It may be empty.
	ClusterNetwork string
	// RoutedNetwork is set if the nodes' default network is Holdfast's routed one.
	RoutedNetwork string
	// NodeAddresses returns the addresses of the node on its LANs. It may be nil.
	NodeAddresses func() []netip.Prefix
	// Master, if set, restricts the selection to pools whose subnet contains an address of this node
	// interface.
	Master *ParentInterface
	// InstallNamespace is the default namespace for the network names in a pool's spec.multusName.
	InstallNamespace string
	// Config is the CNI configuration of the interface's network.
	Config NetworkConfig
	// Reservation returns the name of a SpiderReservedIP that has an address. It may be nil.
	Reservation func(netip.Addr) (name string, ok bool)
	// SwitchesPools is set if a pod loses a kept address when it no longer names that address's pool.
	SwitchesPools bool
	Renumbering   Renumbering
}

// SelectedPools is the result of [Select]. It lists the pools of each IP version in the order in which to try
// them.
type SelectedPools struct {
	IPv4, IPv6 []*v2beta1.SpiderIPPool
	// Chosen lists the static addresses that the interface requests, at most one per IP version. For a
	// version with a static address, the interface gets no other address, and every selected pool contains
	// that address.
	Chosen []StaticAddress
	// OfInstances lists the addresses that the pod's annotation has for other pods. The interface gets none of them.
	OfInstances []netip.Addr
	// CleanGateway is set if the interface gets no default route.
	CleanGateway bool
	// Routes lists all routes that the pod requests. Each route belongs to the first interface whose subnet
	// contains its gateway.
	Routes []Route
	// Last is set if this is the pod's last interface.
	Last bool
	// From is where the pools are named, such as "annotation ipam.spidernet.io/ippool of the
	// pod".
	From string
	// Default is set if no pool was named, so that the selected pools are the default pools.
	Default bool
	// Refused are the pools that were named and cannot be used.
	Refused []PoolRefusal
	// Unserved lists the IP versions that the interface asks for, and in which it can get no new address. Only
	// [SelectByVersion] sets it.
	Unserved []UnservedVersion
}

// UnservedVersion is an IP version without a usable pool. Err says why, as an error of [Select] does.
type UnservedVersion struct {
	Version int64
	Err     error
}

// Of returns the pools of an IP version.
func (s *SelectedPools) Of(version int64) []*v2beta1.SpiderIPPool {
	if version == 4 {
		return s.IPv4
	}
	return s.IPv6
}

// AsksFor reports whether the interface needs an address of an IP version.
func (s *SelectedPools) AsksFor(version int64) bool {
	return len(s.Of(version)) > 0 || s.IsUnserved(version)
}

// AsksOnlyForOtherVersion reports whether the interface asks for the IP version that addr does not have, and not for its own.
func (s *SelectedPools) AsksOnlyForOtherVersion(addr netip.Addr) bool {
	return !s.AsksFor(IPVersionOf(addr)) && (s.AsksFor(4) || s.AsksFor(6))
}

// IsUnserved reports whether only a kept address can serve an IP version that the interface asks for.
func (s *SelectedPools) IsUnserved(version int64) bool {
	return slices.ContainsFunc(s.Unserved, func(u UnservedVersion) bool { return u.Version == version })
}

// Select returns the pools for an interface. Its errors are for the user and say what to
// change: an [*InputError] for an invalid annotation or configuration, a [*NoUsablePoolError] if no
// named pool can be used, [ErrNoPoolNamed] if no pool is named, [ErrPoolAwaited] if a
// pool is still to be made. A [*WrongNodeError] wraps them if another node would do.
func Select(in Input) (SelectedPools, error) {
	selected, err := SelectByVersion(in)
	if len(selected.Unserved) > 0 {
		return SelectedPools{}, selected.Unserved[0].Err
	}
	return selected, err
}

// SelectByVersion is [Select] for an interface that may have kept addresses. It decides each IP version by itself,
// and returns an error only if it cannot tell what the interface asks for.
func SelectByVersion(in Input) (SelectedPools, error) {
	in = *in.withDecodedPod()
	selected, err := in.selectPools()
	for i, u := range selected.Unserved {
		selected.Unserved[i].Err = in.adviseOnTemplate(in.wrapIfOnWrongNode(u))
	}
	return selected, in.adviseOnTemplate(err)
}

func (in *Input) selectPools() (SelectedPools, error) {
	routes := in.Decoded.routes
	if err := cmp.Or(routes.err, in.Decoded.checkNetworksWereRead()); err != nil {
		return SelectedPools{}, err
	}
	choices, err := in.Choices()
	if err != nil {
		return SelectedPools{}, err
	}
	named, err := in.findPoolNames()
	isUnnamed, ofInstances := errors.Is(err, ErrNoPoolNamed), in.addressesOfInstances()
	if len(ofInstances) > 0 && (isUnnamed || named.areDefaults) {
		named = in.withPoolsOfInstances(named, ofInstances)
	}
	needsNoName := isUnnamed && (len(choices) > 0 || !named.isEmpty()) // A static address determines its own pool.
	if err != nil && !needsNoName {
		return SelectedPools{}, err
	}
	named = in.applyPoolOverrides(named)
	s := SelectedPools{Chosen: choices, OfInstances: ofInstances, CleanGateway: named.cleanGateway, Routes: slices.Clone(routes.value), From: named.source, Default: named.areDefaults}
	position, isKnown := in.interfaceIndex()
	s.Last = isKnown && in.Decoded.secondaryNetworks.err == nil && position >= len(in.Decoded.secondaryNetworks.value)
	if s.IPv4, err = in.poolsForIPVersion(&s, 4, named, named.ipv4); err != nil {
		s.Unserved = append(s.Unserved, UnservedVersion{4, err})
	}
	if s.IPv6, err = in.poolsForIPVersion(&s, 6, named, named.ipv6); err != nil {
		s.Unserved = append(s.Unserved, UnservedVersion{6, err})
	}
	if !s.AsksFor(4) && !s.AsksFor(6) {
		return SelectedPools{}, &InputError{Where: s.From, Reason: "it names pools only of the IP version that is switched off in this cluster (ipam.enableIPv4, ipam.enableIPv6)"}
	}
	if err := in.Config.Ranges.CheckVersions(s.AsksFor(4), s.AsksFor(6)); err != nil {
		return SelectedPools{}, err
	}
	return s, nil
}

// poolNameList holds the pool names from one source, such as an annotation.
type poolNameList struct {
	source       string
	ipv4, ipv6   []string
	cleanGateway bool
	areDefaults  bool
	// namedByPod is set if the pod itself names the pools.
	namedByPod bool
	// isShared is set if the pools are named for all interfaces.
	isShared bool
	// hint is [Named.Hint].
	hint string
}

func (n *poolNameList) isEmpty() bool { return len(n.ipv4)+len(n.ipv6) == 0 }

// findPoolNames returns the pool names from the first source that has any: see the package comment.
func (in *Input) findPoolNames() (poolNameList, error) {
	var passedOver []PoolRefusal
	noPoolNamed := ErrNoPoolNamed
	for _, ask := range []func() (poolNameList, error){
		in.poolsFromFeatures, in.poolsFromListAnnotation, in.poolsFromPoolAnnotation,
		in.poolsFromNamespace, in.poolsFromNetworkConfig, in.defaultPools,
	} {
		pools, err := ask()
		if err != nil {
			return poolNameList{}, err
		}
		if err := cmp.Or(checkPoolNames(pools.ipv4), checkPoolNames(pools.ipv6)); err != nil && !pools.areDefaults {
			return poolNameList{}, limitError(pools.source, err)
		}
		if pools.hint != "" {
			noPoolNamed = fmt.Errorf("%s; %w", pools.hint, noPoolNamed)
		}
		if pools.namedByPod {
			pools.ipv4, pools.ipv6 = in.replacePoolsOfFormerNetwork(4, pools.ipv4), in.replacePoolsOfFormerNetwork(6, pools.ipv6)
		}
		meant, refused := in.narrowToLink(pools)
		if !meant.isEmpty() {
			return meant, nil
		}
		passedOver = append(passedOver, refused...)
	}
	if len(passedOver) > 0 {
		return poolNameList{}, fmt.Errorf("%w; %s", noPoolNamed, FormatRefusals(passedOver))
	}
	return poolNameList{}, noPoolNamed
}

func (in *Input) poolsFromNetworkConfig() (poolNameList, error) {
	return poolNameList{
		source: "the network (ippools, or default_ipv4_ippool and default_ipv6_ippool)",
		ipv4:   in.DefaultIPv4, ipv6: in.DefaultIPv6,
	}, nil
}

// defaultPools returns the default pools of the enabled IP versions, the most specific one first.
func (in *Input) defaultPools() (poolNameList, error) {
	pools := slices.Clone(in.Pools.Default())
	slices.SortFunc(pools, func(x, y *v2beta1.SpiderIPPool) int {
		return cmp.Or(cmp.Compare(specificity(y), specificity(x)), strings.Compare(x.Name, y.Name))
	})
	result := poolNameList{source: "spec.default of the pools", areDefaults: true, isShared: true}
	for _, pool := range pools {
		switch version := pool.Spec.Family(); {
		case version == 4 && in.EnableIPv4:
			result.ipv4 = append(result.ipv4, pool.Name)
		case version == 6 && in.EnableIPv6:
			result.ipv6 = append(result.ipv6, pool.Name)
		}
	}
	return result, nil
}

// specificity rates a pool by the limits that it has. Each one outweighs all that follow it.
func specificity(pool *v2beta1.SpiderIPPool) (rating int) {
	s := &pool.Spec
	for _, isLimited := range []bool{
		s.PodAffinity != nil,
		len(s.NodeName) > 0, s.NodeAffinity != nil,
		len(s.NamespaceName) > 0, s.NamespaceAffinity != nil,
		len(s.MultusName) > 0,
		isDeclaredRouted(pool), // A pool that does not say so may be for a LAN.
	} {
		rating *= 2
		if isLimited {
			rating++
		}
	}
	return rating
}

func (in *Input) isIPVersionEnabled(version int64) bool {
	return version == 4 && in.EnableIPv4 || version == 6 && in.EnableIPv6
}

// poolsForIPVersion returns the pools for one IP version: the pools that contain the static address if there
// is one, and otherwise the usable named pools.
func (in *Input) poolsForIPVersion(s *SelectedPools, version int64, named poolNameList, namesOfVersion []string) ([]*v2beta1.SpiderIPPool, error) {
	if i := slices.IndexFunc(s.Chosen, func(c StaticAddress) bool { return IPVersionOf(c.Addr) == version }); i >= 0 {
		return in.poolsForStaticAddress(s.Chosen[i], named, namesOfVersion)
	}
	return in.filterNamedPools(s, version, namesOfVersion)
}

// filterNamedPools returns the usable named pools of one IP version, and adds the unusable pools to
// s.Refused. It returns nil if no pool is named for the version, or if the version is disabled.
func (in *Input) filterNamedPools(s *SelectedPools, version int64, named []string) ([]*v2beta1.SpiderIPPool, error) {
	if len(named) == 0 || !in.isIPVersionEnabled(version) {
		return nil, nil
	}
	candidates, err := in.resolvePoolNames(s.From, version, named)
	if err != nil {
		return nil, err
	}
	var fitting []*v2beta1.SpiderIPPool
	var refused []PoolRefusal
	for _, pool := range candidates {
		if err := in.checkLabelsFor(pool); err != nil { // The next pool may be the wrong one for the pod.
			return nil, limitError("the pod's metadata, which pool "+pool.Name+" selects by", err)
		}
		if reason := cmp.Or(in.poolRefusalReason(pool, version), onlyForInstancesReason(pool, s.OfInstances)); reason != "" {
			refused = append(refused, PoolRefusal{Pool: pool.Name, Reason: reason})
		} else {
			fitting = append(fitting, pool)
		}
	}
	if len(fitting) == 0 {
		return nil, &NoUsablePoolError{Version: version, From: s.From, Refused: refused}
	}
	s.Refused = append(s.Refused, refused...)
	return fitting, nil
}
