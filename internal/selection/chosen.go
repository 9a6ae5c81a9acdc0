package selection

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/identity"
)

// AddressesAnnotation of a pod names the addresses of its interfaces:
// {"eth0":["10.6.0.11"],"net1":["10.7.0.11","fd07::11"]}. The pods of a StatefulSet, and of other
// owners whose pods have ordinals, get them in order: the pod with ordinal 0 gets the first address
// of each IP version, and so on.
const AddressesAnnotation = "holdfast.dev/addresses"

const wantAddresses = `{"eth0":["10.6.0.11"]}`

// Choice is an address that is asked for by itself, not by a pool.
type Choice struct {
	Addr netip.Addr
	// From is where the address is named, such as "annotation holdfast.dev/addresses of the pod".
	From string
	// Binding is set if a StatefulSet's pod that has another address gives that one up.
	Binding bool
}

func (c *Choice) version() int64 { return versionOf(c.Addr) }

func versionOf(addr netip.Addr) int64 {
	if addr.Is4() {
		return 4
	}
	return 6
}

// Choices returns the addresses that are chosen for the interface, one for each IP version at
// most. The first of these places that has one of the IP version decides: its IPAMClaim, the pod's annotation
// addresses, ips of the interface's network in the annotations of Multus, and what the runtime
// passes ([Input.Addresses]).
func (in *Input) Choices() ([]Choice, error) {
	var all []Choice
	for _, ask := range []func() ([]Choice, error){in.claimedAddresses, in.ownAddresses, in.multusAddresses, in.passedAddresses} {
		said, err := ask()
		if err != nil {
			return nil, err
		}
		for _, c := range said {
			if !slices.ContainsFunc(all, func(o Choice) bool { return o.version() == c.version() }) {
				all = append(all, c)
			}
		}
	}
	return all, nil
}

// ownAddresses returns the addresses of the pod's annotation addresses.
func (in *Input) ownAddresses() ([]Choice, error) {
	from := ofPod(AddressesAnnotation)
	byInterface, err := addressesByInterface(in.Pod.Annotations, from)
	if err != nil || byInterface == nil {
		return nil, err
	}
	var own []netip.Addr
	interfaces, unknown := Interfaces(in.Pod)
	for _, name := range slices.Sorted(maps.Keys(byInterface)) {
		if unknown == nil && !slices.ContainsFunc(interfaces, func(ifname string) bool { return means(in.Pod, name, ifname) }) {
			return nil, &InputError{Where: from, Reason: fmt.Sprintf("it names interface %s, and the pod gets %s%s", quoted(name), strings.Join(interfaces, ", "), machineHint(in.Pod))}
		}
		if means(in.Pod, name, in.Interface) {
			own = append(own, byInterface[name]...)
		}
	}
	var choices []Choice
	for _, version := range []int64{4, 6} {
		of := slices.DeleteFunc(slices.Clone(own), func(a netip.Addr) bool { return versionOf(a) != version })
		addr, reason := memberOf(in.Pod, of)
		if reason != "" {
			return nil, &InputError{Where: from, Reason: fmt.Sprintf("it names %d IPv%d addresses for %s, and %s", len(of), version, in.Interface, reason)}
		}
		if addr.IsValid() {
			choices = append(choices, Choice{Addr: addr, From: from, Binding: true})
		}
	}
	return choices, nil
}

// CheckAddresses returns an error if the annotation addresses of a pod or of a pod template is
// not valid, and otherwise all addresses that it names.
func CheckAddresses(annotations map[string]string) ([]netip.Addr, error) {
	byInterface, err := addressesByInterface(annotations, "annotation "+AddressesAnnotation)
	var all []netip.Addr
	for _, ifname := range slices.Sorted(maps.Keys(byInterface)) {
		all = append(all, byInterface[ifname]...)
	}
	return all, err
}

// addressesByInterface parses the annotation addresses. It returns nil if there is none.
func addressesByInterface(annotations map[string]string, from string) (map[string][]netip.Addr, error) {
	text, ok := annotations[AddressesAnnotation]
	if !ok {
		return nil, nil
	}
	var value map[string][]string
	if err := decode(from, text, wantAddresses, &value); err != nil {
		return nil, err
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
				return nil, &InputError{Where: from, Reason: err.Error()}
			}
			seen[addr] = true
			all[ifname] = append(all[ifname], addr)
		}
	}
	if len(seen) == 0 {
		return nil, &InputError{Where: from, Reason: "it names no address: want " + wantAddresses}
	}
	return all, nil
}

// memberOf returns the address of a pod in a list of one IP version, the zero Addr if the list is
// empty, or the reason why there is none.
func memberOf(pod *corev1.Pod, list []netip.Addr) (addr netip.Addr, reason string) {
	if len(list) == 0 {
		return netip.Addr{}, ""
	}
	// An operator may name a single address on each of its pods.
	ordinal, ok := identity.Ordinal(pod)
	if ok && (len(list) > 1 || metav1.GetControllerOf(pod).Kind == "StatefulSet") {
		if int(ordinal) >= len(list) {
			return netip.Addr{}, fmt.Sprintf("ordinal %d needs number %d: add addresses", ordinal, int(ordinal)+1)
		}
		return list[ordinal], ""
	}
	if len(list) > 1 {
		return netip.Addr{}, "only pods whose names end with an ordinal have an order, as those of a StatefulSet do: name one address, or make a pool of these and name that"
	}
	return list[0], ""
}

// parseAddress parses an address, which may have a prefix length: the pool's applies.
func parseAddress(text string) (netip.Addr, error) {
	text = strings.TrimSpace(text)
	addr, err := netip.ParseAddr(text)
	if prefix, other := netip.ParsePrefix(text); other == nil {
		addr, err = prefix.Addr(), nil
	}
	if err != nil || addr.Zone() != "" || addr.Is4In6() {
		return netip.Addr{}, fmt.Errorf("%s is no address: want one like 10.6.0.11", quoted(text))
	}
	return addr, nil
}

// multusAddresses returns ips of the interface's network in the annotations of Multus. One that
// Multus cannot read never gets here.
func (in *Input) multusAddresses() ([]Choice, error) {
	key, networks := networksAnnotation, []network(nil)
	if in.Interface == firstInterface {
		key = defaultNetworkAnnotation
		networks, _ = parseNetworks(key, in.Pod.Annotations[key], "")
	} else {
		networks, _ = in.furtherNetworks()
		networks = slices.DeleteFunc(networks, func(n network) bool { return n.Interface != in.Interface })
	}
	var texts []string
	if len(networks) != 1 || json.Unmarshal(networks[0].IPs, &texts) != nil {
		return nil, nil
	}
	return parseChoices("ips in "+ofPod(key), texts)
}

// parseChoices parses a list with at most one address of each IP version.
func parseChoices(from string, texts []string) ([]Choice, error) {
	var addrs []netip.Addr
	for _, text := range texts {
		addr, err := parseAddress(text)
		if err != nil {
			return nil, &InputError{Where: from, Reason: err.Error()}
		}
		addrs = append(addrs, addr)
	}
	return oneOfEach(from, addrs)
}

// passedAddresses returns the addresses that the runtime passes.
func (in *Input) passedAddresses() ([]Choice, error) {
	return oneOfEach("the addresses in the runtime's request (ips, or IP in CNI_ARGS)", in.Addresses)
}

// oneOfEach returns an error if there are several addresses of an IP version.
func oneOfEach(from string, addrs []netip.Addr) ([]Choice, error) {
	var choices []Choice
	for _, addr := range addrs {
		if slices.ContainsFunc(choices, func(c Choice) bool { return c.version() == versionOf(addr) }) {
			return nil, &InputError{Where: from, Reason: fmt.Sprintf(
				"an interface gets one IPv%d address: name one; the pods of a StatefulSet get theirs by annotation %s", versionOf(addr), AddressesAnnotation)}
		}
		choices = append(choices, Choice{Addr: addr, From: from})
	}
	return choices, nil
}

// holding returns the pools from which the interface can get a chosen address: of those that the
// pod itself names for the IP version, or else of all pools.
func (in *Input) holding(c *Choice, named names, ofVersion []string) ([]*v2beta1.SpiderIPPool, error) {
	version := c.version()
	if !in.enabled(version) {
		return nil, &InputError{Where: c.From, Reason: fmt.Sprintf("it asks for %s, and IPv%d is switched off in this cluster", c.Addr, version)}
	}
	fitting, err := in.candidates(named, version, ofVersion, func(pool *v2beta1.SpiderIPPool) bool {
		return pool.Spec.Has(c.Addr) && in.unfitFor(pool, c) == ""
	})
	if err != nil || len(fitting) > 0 {
		return fitting, err
	}
	all, err := in.candidates(named, version, ofVersion, func(*v2beta1.SpiderIPPool) bool { return true })
	if err != nil {
		return nil, err
	}
	var with, without []Refusal
	for _, pool := range all {
		switch reason, has := in.unfitFor(pool, c), pool.Spec.Has(c.Addr); {
		case has && reason != "":
			with = append(with, Refusal{Pool: pool.Name, Reason: "has it and " + reason})
		case !has && reason == "":
			without = append(without, Refusal{Pool: pool.Name, Reason: "does not have it"})
		}
	}
	reason := fmt.Sprintf("it asks for %s, which is in no pool that the pod may use", c.Addr)
	if refused := slices.Concat(with, without); len(refused) > 0 {
		reason += ": " + Reasons(refused)
	}
	return nil, &InputError{Where: c.From, Reason: reason}
}

// unfitFor returns why a pool cannot give a chosen address to the interface, if it has the address.
func (in *Input) unfitFor(pool *v2beta1.SpiderIPPool, c *Choice) string {
	return cmp.Or(in.unfit(pool, c.version()), in.OutOfPart(pool, c.Addr))
}

// candidates returns the pools that may have a chosen address and pass a test, those first that are named.
func (in *Input) candidates(named names, version int64, ofVersion []string, passes func(*v2beta1.SpiderIPPool) bool) ([]*v2beta1.SpiderIPPool, error) {
	if named.byPod && len(ofVersion) > 0 {
		pools, err := in.resolve(named.from, version, ofVersion)
		return slices.DeleteFunc(pools, func(p *v2beta1.SpiderIPPool) bool { return !passes(p) }), err
	}
	all := slices.DeleteFunc(in.Pools.List(), func(p *v2beta1.SpiderIPPool) bool { return !passes(p) || p.Spec.Family() != version })
	place := func(p *v2beta1.SpiderIPPool) int {
		if i := slices.Index(ofVersion, p.Name); i >= 0 {
			return i
		}
		return len(ofVersion)
	}
	slices.SortFunc(all, func(x, y *v2beta1.SpiderIPPool) int {
		return cmp.Or(cmp.Compare(place(x), place(y)), strings.Compare(x.Name, y.Name))
	})
	return all, nil
}

// noRuleNeeded reports whether an error of [Input.named] does not matter, because an address is
// chosen and its pool follows from it.
func noRuleNeeded(err error, choices []Choice) bool {
	return errors.Is(err, ErrNoRule) && len(choices) > 0
}
