package selection

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// A plain list in [AddressesAnnotation] names no interface. Each interface takes the addresses of its own pools from
// it, in their order. A CNI ADD knows the pools of no other network, so it refuses only what no interface can take.

// AnyInterface stands for the interface of the addresses in a plain list.
const AnyInterface = ""

// splitPlainList returns the items between commas and blanks, without the brackets and quotes of a list in YAML or JSON.
func splitPlainList(text string) (items []string, err error) {
	for item := range strings.FieldsFuncSeq(text, func(c rune) bool { return unicode.IsSpace(c) || strings.ContainsRune(`,[]"'`, c) }) {
		items = append(items, item)
		if err := bounded.Check(len(items), bounded.TextValues, "values"); err != nil {
			return nil, err
		}
	}
	return items, nil
}

type poolReach struct{ addresses, subnets *netipx.IPSet }

// reachOf leaves out the pools whose subnets have nothing of listed.
func reachOf(pools []*v2beta1.SpiderIPPool, listed *netipx.IPSet) (r poolReach) {
	var addresses, subnets netipx.IPSetBuilder
	for _, pool := range pools {
		if subnet, err := pool.Spec.Prefix(); err == nil && listed.OverlapsPrefix(subnet) {
			own, _ := pool.Spec.Addresses() // An invalid pool has none.
			addresses.AddSet(own)
			subnets.AddPrefix(subnet)
		}
	}
	r.addresses, _ = addresses.IPSet() // Valid addresses cause no error.
	r.subnets, _ = subnets.IPSet()
	return r
}

// ShareOfPlainList returns the addresses that the interface takes from the pod's plain list, for all ordinals.
func (in *Input) ShareOfPlainList() (share []netip.Addr) {
	if in = in.withDecodedPod(); len(in.Decoded.staticAddresses.value[AnyInterface]) > 0 {
		share, _ = in.shareOfPlainList("", in.Decoded.staticAddresses.value[AnyInterface]) // [Select] reports the error.
	}
	return share
}

// shareOfPlainList returns those addresses of a plain list that are for this interface. One that its pools lack counts
// too if it is in their subnet and no other network may have it, so that a mistake moves no address to another ordinal.
func (in *Input) shareOfPlainList(source string, list []netip.Addr) (share []netip.Addr, err error) {
	interfaces, _ := in.Decoded.Interfaces() // Multus rejects an invalid annotation.
	switch {
	case len(in.Profile) > 0:
		return nil, nil
	case len(interfaces) <= 1:
		return list, nil
	}
	pools, err := in.poolsOfInterface()
	if err != nil {
		return nil, err
	}
	listed := setOf(list)
	own := reachOf(pools, listed)
	others := slices.DeleteFunc(interfaces, func(name string) bool {
		return name == in.Interface || name == firstInterface && !in.namesFirstNetwork()
	})
	if twin := in.findTwin(others, pools, listed); twin != "" {
		return nil, &InputError{Where: source, Reason: fmt.Sprintf(`%s and %s have the same pools: name the interface, as in {"%s":["%s"]}`,
			in.Interface, twin, in.Interface, list[max(0, slices.IndexFunc(list, own.addresses.Contains))])}
	}
	if !slices.ContainsFunc(list, func(addr netip.Addr) bool { return !own.addresses.Contains(addr) }) {
		return list, nil
	}
	all := in.Pools.List()
	known := reachOf(all, listed)
	ofCluster := reachOf(slices.DeleteFunc(all, func(p *v2beta1.SpiderIPPool) bool { return !p.Spec.Default && !isDeclaredRouted(p) }), listed)
	for _, addr := range list {
		mayBeForOther := len(others) > 0 || in.Decoded.mayHaveOutdatedAnnotations() || ofCluster.subnets.Contains(addr)
		switch {
		case own.addresses.Contains(addr), own.subnets.Contains(addr) && (!mayBeForOther || !known.addresses.Contains(addr)):
			share = append(share, addr)
		case !known.subnets.Contains(addr) && !in.Decoded.mayHaveOutdatedAnnotations():
			return nil, &InputError{Where: source, Reason: fmt.Sprintf("it names %s, which is in no pool: add it to spec.ips of a pool, or choose another address", addr)}
		case mayBeForOther:
		case len(pools) == 0:
			share = append(share, addr)
		case in.ClusterNetwork == "" && !own.subnets.Overlaps(listed): // Nothing shows that Holdfast serves eth0.
			return nil, &InputError{Where: source, Reason: fmt.Sprintf(
				`it names %s, which is in no pool of %s: name its pool in the network, or name the interface, as in {"%[2]s":["%[1]s"]}`, addr, in.Interface)}
		}
	}
	return share, nil
}

// poolsOfInterface returns the existing pools that are named for the interface, and that are for its network.
func (in *Input) poolsOfInterface() (pools []*v2beta1.SpiderIPPool, err error) {
	named, err := in.findPoolNames()
	if err != nil && !errors.Is(err, ErrNoPoolNamed) {
		return nil, err
	}
	for version, names := range [...][]string{4: named.ipv4, 6: named.ipv6} {
		for _, name := range names {
			found, _ := in.resolvePoolNames(named.source, int64(version), []string{name}) // A missing pool has no address.
			pools = append(pools, found...)
		}
	}
	return slices.DeleteFunc(pools, func(p *v2beta1.SpiderIPPool) bool {
		return in.networkMismatchReason(p)+in.parentInterfaceMismatchReason(p) != ""
	}), nil
}

// findTwin returns one of the other interfaces that is known to have a listed address in the same pool as this one.
func (in *Input) findTwin(others []string, pools []*v2beta1.SpiderIPPool, listed *netipx.IPSet) string {
	pools = slices.DeleteFunc(slices.Clone(pools), func(p *v2beta1.SpiderIPPool) bool {
		addrs, err := p.Spec.Addresses()
		return err != nil || !addrs.Overlaps(listed)
	})
	if len(pools) == 0 {
		return ""
	}
	network, _ := in.Network()
	for _, name := range others {
		other := *in
		other.Interface = name
		if its, _ := other.Network(); its != network {
			other.DefaultIPv4, other.DefaultIPv6 = nil, nil
			if named, _ := other.findPoolNames(); named.areDefaults || in.Master != nil || in.link() == routedLink {
				continue // Its network may name other pools, or narrow these.
			}
		}
		if its, _ := other.poolsOfInterface(); slices.ContainsFunc(its, func(p *v2beta1.SpiderIPPool) bool { return slices.Contains(pools, p) }) {
			return name
		}
	}
	return ""
}
