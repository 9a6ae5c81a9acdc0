package selection

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/spelling"
)

// Pool selection reads these annotations. Their values are JSON. Unknown keys are ignored, as they are by
// Spiderpool.
const (
	// PoolListAnnotation is the pod annotation that names pools for each interface:
	// [{"interface":"eth0","ipv4":["a"],"ipv6":["b"],"cleangateway":false}]. If no element has the key
	// "interface", the first element is for eth0, the second for the pod's first secondary network, and so
	// on.
	PoolListAnnotation = "ipam.spidernet.io/ippools"
	// PoolAnnotation is the pod annotation that names pools for all interfaces: {"ipv4":["a"],"ipv6":["b"]}.
	PoolAnnotation = "ipam.spidernet.io/ippool"
	// RoutesAnnotation is the pod annotation that requests routes: [{"dst":"10.7.0.0/16","gw":"10.6.0.2"}].
	RoutesAnnotation = "ipam.spidernet.io/routes"
	// NamespaceIPv4Annotation and NamespaceIPv6Annotation are the namespace annotations that name pools for
	// the namespace's pods: ["a"].
	NamespaceIPv4Annotation = "ipam.spidernet.io/default-ipv4-ippool"
	NamespaceIPv6Annotation = "ipam.spidernet.io/default-ipv6-ippool"
)

// Error messages show these examples of valid values.
const (
	examplePoolList  = `[{"interface":"eth0","ipv4":["POOL"]}]`
	examplePool      = `{"ipv4":["POOL"]}`
	examplePoolNames = `["POOL"]`
	exampleRoutes    = `[{"dst":"10.7.0.0/16","gw":"10.6.0.2"}]`
)

func describePodAnnotation(key string) string { return "annotation " + key + " of the pod" }

func (in *Input) poolsFromPoolAnnotation() (poolNameList, error) {
	return in.Decoded.pools.value, in.Decoded.pools.err
}

// parsePoolAnnotation parses [PoolAnnotation]. If the annotation is present, it must name at least one pool.
func parsePoolAnnotation(annotations map[string]string) (poolNameList, error) {
	text, ok := annotations[PoolAnnotation]
	if !ok {
		return poolNameList{}, nil
	}
	from := describePodAnnotation(PoolAnnotation)
	var value struct {
		IPv4 []string `json:"ipv4"`
		IPv6 []string `json:"ipv6"`
	}
	if err := decodeAnnotation(from, text, examplePool, &value); err != nil {
		return poolNameList{}, err
	}
	pools := poolNameList{source: from, ipv4: value.IPv4, ipv6: value.IPv6, namedByPod: true, isShared: true}
	return pools, pools.checkNotEmpty(text, examplePool)
}

// interfacePools is an element of the list in [PoolListAnnotation].
type interfacePools struct {
	Interface    string   `json:"interface"`
	IPv4         []string `json:"ipv4"`
	IPv6         []string `json:"ipv6"`
	CleanGateway bool     `json:"cleangateway"`
}

// poolsFromListAnnotation reads [PoolListAnnotation]. If that is present, it must name pools for every interface on a LAN.
func (in *Input) poolsFromListAnnotation() (poolNameList, error) {
	text, ok := in.Pod.Annotations[PoolListAnnotation]
	if !ok {
		return poolNameList{}, nil
	}
	from := describePodAnnotation(PoolListAnnotation)
	list := in.Decoded.poolsByInterface
	if list.err != nil {
		return poolNameList{}, list.err
	}
	element, reason := in.findInterfacePools(list.value)
	switch {
	case reason == "":
		pools := poolNameList{source: from, ipv4: element.IPv4, ipv6: element.IPv6, cleanGateway: element.CleanGateway, namedByPod: true}
		return pools, pools.checkNotEmpty(text, examplePoolList)
	case in.Decoded.mayHaveOutdatedAnnotations(): // The interface was plugged in or renamed later.
		return poolNameList{}, nil
	case in.isLeftToRoutedNetwork(list.value):
		return poolNameList{}, nil
	}
	return poolNameList{}, &InputError{Where: from, Reason: reason}
}

// isLeftToRoutedNetwork reports whether the interface is in the routed network, and the list has elements only for the
// pod's other interfaces.
func (in *Input) isLeftToRoutedNetwork(list []interfacePools) bool {
	others := in.interfacesOnOtherLinks()
	return in.link() == routedLink && len(list) > 0 &&
		!slices.ContainsFunc(list, func(e interfacePools) bool { return in.Decoded.findInterface(others, e.Interface) < 0 })
}

// findInterfacePools returns the element of [PoolListAnnotation] that applies to the interface, or the reason
// why no element does.
func (in *Input) findInterfacePools(list []interfacePools) (element interfacePools, reason string) {
	seen := map[string]bool{}
	for _, e := range list {
		if e.Interface != "" && seen[e.Interface] {
			return element, fmt.Sprintf("interface %.80q appears twice: put its pools into one element", e.Interface)
		}
		seen[e.Interface] = true
		if in.Decoded.refersToInterface(e.Interface, in.Interface) {
			element = e
		}
	}
	switch unnamed := seen[""]; {
	case len(list) == 0:
		return element, "the list is empty: want " + examplePoolList
	case unnamed && (len(seen) > 1):
		return element, "some elements have an interface and some have none: name all interfaces or none"
	case !unnamed && element.Interface == "":
		return element, fmt.Sprintf("no element is for interface %q: add one%s", in.Interface, in.Decoded.vmInterfaceNamingHint())
	case !unnamed:
		return element, ""
	}
	n, ok := in.interfaceIndex()
	if !ok {
		return element, fmt.Sprintf("the elements have no interface, and the position of interface %q is unknown: name the interface in each element", in.Interface)
	}
	if n >= len(list) {
		return element, fmt.Sprintf("it has %d elements, but interface %q is the pod's number %d: add an element for it", len(list), in.Interface, n+1)
	}
	return list[n], ""
}

// interfaceIndex returns 0 for eth0, 1 for the first secondary network, and so on.
func (in *Input) interfaceIndex() (int, bool) {
	if in.Interface == firstInterface {
		return 0, true
	}
	for i, network := range in.Decoded.secondaryNetworks.value {
		if network.Interface == in.Interface {
			return i + 1, true
		}
	}
	digits, ok := strings.CutPrefix(in.Interface, secondaryInterfacePrefix)
	n, err := strconv.Atoi(digits)
	return n, ok && err == nil && n > 0
}

func (in *Input) poolsFromNamespace() (poolNameList, error) {
	pools := poolNameList{source: "annotation " + NamespaceIPv4Annotation + " or " + NamespaceIPv6Annotation + " of namespace " + in.Pod.Namespace, isShared: true}
	for key, list := range map[string]*[]string{NamespaceIPv4Annotation: &pools.ipv4, NamespaceIPv6Annotation: &pools.ipv6} {
		text, ok := in.Namespace.Annotations[key]
		if !ok {
			continue
		}
		if err := decodeAnnotation("annotation "+key+" of namespace "+in.Pod.Namespace, text, examplePoolNames, list); err != nil {
			return poolNameList{}, err
		}
	}
	return pools, nil
}

// checkNotEmpty returns an error if an annotation names no pool. The error lists the unknown keys in the annotation's
// text, because the pool may be under a misspelled key.
func (n *poolNameList) checkNotEmpty(text, example string) error {
	if !n.isEmpty() {
		return nil
	}
	reason := "it names no pool"
	if keys := unknownPoolAnnotationKeys(text); len(keys) > 0 {
		reason += fmt.Sprintf(", and has unknown keys: %s", strings.Join(keys, ", "))
	}
	return &InputError{Where: n.source, Reason: reason + ": want " + example}
}

// UnknownKeyWarnings returns one warning for each pool annotation ([PoolAnnotation], [PoolListAnnotation]) whose
// JSON has unknown keys. As with Spiderpool, the pod still gets its addresses according to the known keys.
func UnknownKeyWarnings(annotations map[string]string) (warnings []string) {
	for _, annotation := range []struct{ key, want string }{{PoolAnnotation, examplePool}, {PoolListAnnotation, examplePoolList}} {
		if keys := unknownPoolAnnotationKeys(annotations[annotation.key]); len(keys) > 0 {
			warnings = append(warnings, fmt.Sprintf("annotation %s has unknown keys, which have no effect: %s: want %s", annotation.key, strings.Join(keys, ", "), annotation.want))
		}
	}
	return warnings
}

// unknownPoolAnnotationKeys returns the keys in a pool annotation that Holdfast does not know. text is a JSON
// object or a list of objects. Keys are compared without case, as in package json.
func unknownPoolAnnotationKeys(text string) []string {
	var one map[string]json.RawMessage
	var list []map[string]json.RawMessage
	if bounded.JSON(text, &one) == nil {
		list = append(list, one)
	} else if bounded.JSON(text, &list) != nil {
		return nil
	}
	unknown := map[string]bool{}
	for _, object := range list {
		for key := range object {
			if !slices.Contains([]string{"interface", "ipv4", "ipv6", "cleangateway"}, strings.ToLower(key)) {
				unknown[quoteName(key)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(unknown))
}

// decodeAnnotation parses text, the JSON value of an annotation. For the error message, source names the
// annotation and example is a valid value.
func decodeAnnotation(source, text, example string, into any) error {
	err := bounded.JSON(text, into)
	if err == nil {
		return nil
	}
	if bounded.IsExceeded(err) {
		return limitError(source, err)
	}
	err = cmp.Or(spelling.CheckCharacters(text), err)
	return &InputError{Where: source, Reason: fmt.Sprintf("invalid format: %s: want JSON like %s", describeJSONError(err), example)}
}

// decodeListAnnotation parses a pod's annotation that is a JSON list of at most limit elements, which an error calls
// unit. It returns nil if the annotation is absent.
func decodeListAnnotation[T any](annotations map[string]string, key, example string, limit int, unit string) ([]T, error) {
	text, ok := annotations[key]
	if !ok {
		return nil, nil
	}
	var list []T
	if err := decodeAnnotation(describePodAnnotation(key), text, example, &list); err != nil {
		return nil, err
	}
	if err := bounded.Check(len(list), limit, unit); err != nil {
		return nil, limitError(describePodAnnotation(key), err)
	}
	return list, nil
}

// describeJSONError returns the message of a JSON error without the names of Go types.
func describeJSONError(err error) string {
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return err.Error()
	}
	if key := strings.TrimLeft(wrong.Field, "0123456789."); key != "" { // The path may begin with an index in a list.
		return "unexpected " + wrong.Value + " for " + key
	}
	return "unexpected " + wrong.Value
}
