package selection

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/spelling"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// AddressesAnnotation is the pod annotation that sets static addresses for its interfaces:
// {"eth0":["10.6.0.11"],"net1":["10.7.0.11","fd07::11"]}, or a plain list (plainlist.go). The pods of a
// StatefulSet, and of other owners whose pods have ordinals, get the addresses in order: the pod with ordinal 0
// gets the first address of each interface and IP version, and so on. Other pods leave such a list alone (instances.go).
const AddressesAnnotation = "holdfast.dev/addresses"

const exampleAddresses = `{"eth0":["10.6.0.11"]}`

// StaticAddress is a static address: the pod requests this exact address instead of any address of a pool.
type StaticAddress struct {
	Addr netip.Addr
	// From is where the address is named, such as "annotation holdfast.dev/addresses of the pod".
	From string
	// Binding is set if this address overrides an address that was kept from an earlier pod. For example, a
	// StatefulSet's pod then releases the address that was pinned to its name.
	Binding bool
}

// OverrideKeptAddresses reports whether the static addresses of an interface replace those that are kept for it.
func OverrideKeptAddresses(pod *Pod, static []StaticAddress) bool {
	return !pod.isMigratingGuest() && slices.ContainsFunc(static, func(s StaticAddress) bool { return s.Binding })
}

// IPVersionOf returns 4 or 6, as in a pool's spec.ipVersion.
func IPVersionOf(addr netip.Addr) int64 {
	if addr.Is4() {
		return 4
	}
	return 6
}

// Choices returns the static addresses of the interface, at most one for each IP version. For each version,
// the first of these sources that has an address wins: the interface's IPAMClaim, the pod's
// [AddressesAnnotation], the key "ips" of the interface's network in the Multus annotations, and the
// runtime's request ([Input.Addresses]).
func (in *Input) Choices() ([]StaticAddress, error) {
	in = in.withDecodedPod()
	var all []StaticAddress
	for _, ask := range []func() ([]StaticAddress, error){in.addressesFromIPAMClaim, in.addressesFromAnnotation, in.addressesFromMultus, in.addressesFromRuntime} {
		choices, err := ask()
		if err != nil {
			return nil, err
		}
		for _, c := range choices {
			if !slices.ContainsFunc(all, func(o StaticAddress) bool { return o.Addr.Is4() == c.Addr.Is4() }) {
				all = append(all, c)
			}
		}
	}
	return all, nil
}

// listedAddresses returns the addresses that [AddressesAnnotation] has for the interface, for all ordinals.
func (in *Input) listedAddresses() (own []netip.Addr, err error) {
	from := describePodAnnotation(AddressesAnnotation)
	byInterface, err := in.Decoded.staticAddresses.value, in.Decoded.staticAddresses.err
	if err != nil || byInterface == nil {
		return nil, err
	}
	interfaces, unknown := in.Decoded.Interfaces()
	checksNames := unknown == nil && !in.Decoded.mayHaveOutdatedAnnotations()
	for _, name := range slices.Sorted(maps.Keys(byInterface)) {
		if name == AnyInterface {
			if own, err = in.shareOfPlainList(from, byInterface[name]); err != nil {
				return nil, err
			}
			continue
		}
		if checksNames && in.Decoded.findInterface(interfaces, name) < 0 {
			return nil, &InputError{Where: from, Reason: fmt.Sprintf("it names interface %s, and the pod gets %s%s", quoteName(name), strings.Join(interfaces, ", "), in.Decoded.vmInterfaceNamingHint())}
		}
		if in.Decoded.refersToInterface(name, in.Interface) {
			own = append(own, byInterface[name]...)
		}
	}
	return own, nil
}

func (in *Input) addressesFromAnnotation() ([]StaticAddress, error) {
	own, err := in.listedAddresses()
	if err != nil || len(own) == 0 || in.Decoded.leavesToInstances(own) {
		return nil, err
	}
	from := describePodAnnotation(AddressesAnnotation)
	var choices []StaticAddress
	for _, version := range []int64{4, 6} {
		of := slices.DeleteFunc(slices.Clone(own), func(a netip.Addr) bool { return IPVersionOf(a) != version })
		addr, reason := addressForOrdinal(in.Pod, of)
		if reason != "" {
			return nil, &InputError{Where: from, Reason: fmt.Sprintf("it names %d IPv%d addresses for %s, and %s", len(of), version, in.Interface, reason)}
		}
		if addr.IsValid() && !in.isAddressOfFormerNetwork(addr) {
			choices = append(choices, StaticAddress{Addr: addr, From: from, Binding: true})
		}
	}
	return choices, nil
}

// StaticAddressesByInterface returns the static addresses in [AddressesAnnotation], by interface and in the
// annotation's order. A plain list has the key [AnyInterface].
// It validates the annotation as [ParseAddressesAnnotation] does.
func StaticAddressesByInterface(annotations map[string]string) (map[string][]netip.Addr, error) {
	return addressesByInterface(annotations, "annotation "+AddressesAnnotation)
}

// ParseAddressesAnnotation validates [AddressesAnnotation] in the annotations of a pod or pod template, and
// returns all addresses that it lists.
func ParseAddressesAnnotation(annotations map[string]string) ([]netip.Addr, error) {
	byInterface, err := StaticAddressesByInterface(annotations)
	var all []netip.Addr
	for _, ifname := range slices.Sorted(maps.Keys(byInterface)) {
		all = append(all, byInterface[ifname]...)
	}
	return all, err
}

// addressesByInterface parses [AddressesAnnotation]. It returns nil if the annotation is absent.
func addressesByInterface(annotations map[string]string, source string) (map[string][]netip.Addr, error) {
	text, ok := annotations[AddressesAnnotation]
	if !ok {
		return nil, nil
	}
	var value map[string][]string
	if !strings.Contains(text, "{") {
		items, err := splitPlainList(text)
		if err != nil {
			return nil, limitError(source, err)
		}
		value = map[string][]string{AnyInterface: items}
	} else if err := decodeAnnotation(source, text, exampleAddresses, &value); err != nil {
		return nil, err
	}
	if _, isPlain := value[AnyInterface]; isPlain && len(value) > 1 {
		return nil, &InputError{Where: source, Reason: "an interface has no name: want " + exampleAddresses}
	}
	if err := bounded.Check(len(value), bounded.Interfaces, "interfaces"); err != nil {
		return nil, limitError(source, err)
	}
	all := map[string][]netip.Addr{}
	seen := map[netip.Addr]bool{}
	for _, ifname := range slices.Sorted(maps.Keys(value)) {
		for _, text := range value[ifname] {
			addr, err := parseAddress(text)
			if err == nil && seen[addr] {
				err = fmt.Errorf("it names %s twice", addr)
			}
			if err != nil {
				return nil, &InputError{Where: source, Reason: err.Error()}
			}
			seen[addr] = true
			all[ifname] = append(all[ifname], addr)
		}
	}
	if len(seen) == 0 {
		return nil, &InputError{Where: source, Reason: "it names no address: want " + exampleAddresses}
	}
	return all, nil
}

// addressForOrdinal picks the pod's address from a list of addresses of one IP version, by the pod's ordinal.
// It returns the zero Addr for an empty list, and a reason if the list has no address for this pod.
func addressForOrdinal(pod *corev1.Pod, list []netip.Addr) (addr netip.Addr, reason string) {
	if len(list) == 0 {
		return netip.Addr{}, ""
	}
	// A Kubernetes operator may annotate each of its pods with a single address. That address applies
	// whatever the pod's ordinal is.
	ordinal, ok := identity.Ordinal(pod)
	ofStatefulSet := ok && identity.IsOfAnyStatefulSet(pod)
	picksFromList := ok && len(list) > 1
	switch usesOrdinal := ofStatefulSet || picksFromList; {
	case usesOrdinal && int(ordinal) >= len(list):
		return netip.Addr{}, fmt.Sprintf("ordinal %d needs number %d: add addresses", ordinal, int(ordinal)+1)
	case usesOrdinal:
		return list[ordinal], ""
	case len(list) > 1:
		return netip.Addr{}, "only pods with an owner and an ordinal have an order, as those of a StatefulSet do: name one address, or make a pool of these and name that"
	}
	return list[0], ""
}

// parseAddress accepts and ignores a prefix length, because that of the pool applies.
func parseAddress(text string) (netip.Addr, error) {
	addr, _, err := spelling.Address(text)
	if errors.Is(err, spelling.ErrNoAddress) {
		err = errors.New("want one like 10.6.0.11")
	}
	if err != nil {
		return netip.Addr{}, fmt.Errorf("%s is no address: %w", quoteName(strings.TrimSpace(text)), err)
	}
	return addr, nil
}

// addressesFromMultus reads the key "ips" of the interface's network in the Multus annotations. Parse errors are
// ignored, because Multus rejects such an annotation before it calls IPAM.
func (in *Input) addressesFromMultus() ([]StaticAddress, error) {
	key, networks := defaultNetworkAnnotation, in.Decoded.defaultNetwork.value
	if in.Interface != firstInterface {
		key, networks = networksAnnotation, nil
		for _, n := range in.Decoded.secondaryNetworks.value {
			if n.Interface == in.Interface && len(networks) < 2 { // A second one is enough to show that it is ambiguous.
				networks = append(networks, n)
			}
		}
	}
	var texts []string
	if len(networks) != 1 || bounded.JSON(networks[0].IPs, &texts) != nil {
		return nil, nil
	}
	return parseStaticAddresses("ips in "+describePodAnnotation(key), texts)
}

// parseStaticAddresses parses a list with at most one address of each IP version.
func parseStaticAddresses(source string, texts []string) ([]StaticAddress, error) {
	var addrs []netip.Addr
	for _, text := range texts {
		addr, err := parseAddress(text)
		if err != nil {
			return nil, &InputError{Where: source, Reason: err.Error()}
		}
		addrs = append(addrs, addr)
	}
	return toStaticAddressPerIPVersion(source, addrs)
}

// HasRuntimeAddresses reports whether the runtime passes static addresses to the plugin. in.Decoded must be set.
func HasRuntimeAddresses(in *Input) bool {
	ofMultus, _ := in.addressesFromMultus()
	return len(ofMultus)+len(in.Addresses) > 0
}

func (in *Input) addressesFromRuntime() ([]StaticAddress, error) {
	if static := in.Config.Ranges.Static(); len(static) > 0 {
		return toStaticAddressPerIPVersion(`"addresses" in the network's "ipam"`, static)
	}
	return toStaticAddressPerIPVersion("the addresses in the runtime's request (ips, or IP in CNI_ARGS)", in.Addresses)
}

// toStaticAddressPerIPVersion returns an error if two addresses have the same IP version.
func toStaticAddressPerIPVersion(source string, addrs []netip.Addr) ([]StaticAddress, error) {
	var choices []StaticAddress
	for _, addr := range addrs {
		if slices.ContainsFunc(choices, func(c StaticAddress) bool { return c.Addr.Is4() == addr.Is4() }) {
			return nil, &InputError{Where: source, Reason: fmt.Sprintf(
				"an interface gets one IPv%d address: name one; the pods of a StatefulSet get theirs by annotation %s", IPVersionOf(addr), AddressesAnnotation)}
		}
		choices = append(choices, StaticAddress{Addr: addr, From: source})
	}
	return choices, nil
}

// poolsForStaticAddress returns the usable pools that contain a static address.
func (in *Input) poolsForStaticAddress(c StaticAddress, named poolNameList, namesOfVersion []string) ([]*v2beta1.SpiderIPPool, error) {
	version := IPVersionOf(c.Addr)
	if !in.isIPVersionEnabled(version) {
		return nil, &InputError{Where: c.From, Reason: fmt.Sprintf("it asks for %s, and IPv%d is switched off in this cluster", c.Addr, version)}
	}
	fitting, err := in.candidatePoolsForStaticAddress(named, version, namesOfVersion, func(pool *v2beta1.SpiderIPPool) bool {
		return pool.Spec.Has(c.Addr) && MayHave(in, New, pool, c.Addr) == ""
	})
	if err != nil || len(fitting) > 0 {
		return fitting, err
	}
	if in.reservationReason(c.Addr) != "" {
		return nil, fmt.Errorf("%s asks for %s, which a SpiderReservedIP keeps from pods: choose another one, or remove it there", c.From, c.Addr)
	}
	all, err := in.candidatePoolsForStaticAddress(named, version, namesOfVersion, func(*v2beta1.SpiderIPPool) bool { return true })
	if err != nil {
		return nil, err
	}
	var with []PoolRefusal
	var lacking []string
	for _, pool := range all {
		if pool.Spec.Has(c.Addr) {
			if reason := MayHave(in, New, pool, c.Addr); reason != "" {
				with = append(with, PoolRefusal{Pool: pool.Name, Reason: "has it and " + reason})
			}
		} else if in.poolRefusalReason(pool, version) == "" {
			lacking = append(lacking, pool.Name)
		}
	}
	reason := fmt.Sprintf("it asks for %s, which is in no pool that the pod may use", c.Addr)
	if refused := slices.DeleteFunc([]string{FormatRefusals(with), formatLackingPools(lacking)}, func(text string) bool { return text == "" }); len(refused) > 0 {
		reason += ": " + strings.Join(refused, "; ")
	}
	cure := "add it to spec.ips of a pool"
	if len(with) > 0 {
		cure = "correct that"
	}
	return nil, &InputError{Where: c.From, Reason: reason + ": " + cure + ", or choose another address"}
}

// formatLackingPools says in one clause which pools do not have a static address.
func formatLackingPools(names []string) string {
	const shown = 3
	switch len(names) {
	case 0:
		return ""
	case 1:
		return "pool " + names[0] + " does not have it"
	}
	return "pools " + bounded.JoinFirst(names, ", ", shown, "and %d more") + " do not have it"
}

// candidatePoolsForStaticAddress returns the pools to search for a static address, as far as keep accepts them. These
// are the pools that the pod itself names for the IP version. Otherwise they are all, with those in namesOfVersion first.
func (in *Input) candidatePoolsForStaticAddress(named poolNameList, version int64, namesOfVersion []string,
	keep func(*v2beta1.SpiderIPPool) bool) ([]*v2beta1.SpiderIPPool, error) {
	if named.namedByPod && len(namesOfVersion) > 0 {
		pools, err := in.resolvePoolNames(named.source, version, namesOfVersion)
		return slices.DeleteFunc(pools, func(p *v2beta1.SpiderIPPool) bool { return !keep(p) }), err
	}
	all := slices.DeleteFunc(in.Pools.List(), func(p *v2beta1.SpiderIPPool) bool { return !keep(p) || p.Spec.Family() != version })
	place := func(p *v2beta1.SpiderIPPool) int {
		if i := slices.Index(namesOfVersion, p.Name); i >= 0 {
			return i
		}
		return len(namesOfVersion)
	}
	slices.SortFunc(all, func(x, y *v2beta1.SpiderIPPool) int {
		return cmp.Or(cmp.Compare(place(x), place(y)), strings.Compare(x.Name, y.Name))
	})
	return all, nil
}
