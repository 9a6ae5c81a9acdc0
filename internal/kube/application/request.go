package application

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// A pod template asks for automatic pools by these annotations.
const (
	// SubnetAnnotation names the subnets of one interface, by default eth0: {"ipv4":["a"],"ipv6":["b"]}.
	SubnetAnnotation = prefix + "subnet"
	// SubnetListAnnotation is a list of such objects, each with the key "interface". It overrides [SubnetAnnotation].
	SubnetListAnnotation = prefix + "subnets"
	// SizeAnnotation is "5" for five addresses, or "+2" for two more addresses than replicas.
	SizeAnnotation = prefix + "ippool-ip-number"
	// ReclaimAnnotation is "false" if the pools outlive the application.
	ReclaimAnnotation = prefix + "ippool-reclaim"
)

const (
	defaultInterface  = "eth0"
	exampleSubnet     = `{"interface":"eth0","ipv4":["SUBNET"]}`
	exampleSubnetList = "[" + exampleSubnet + "]"
)

// Use says that an interface gets its addresses of one IP version from a subnet.
type Use struct {
	Subnet, Interface string
	IPVersion         int64
}

// Size is the value of [SizeAnnotation]. The zero value stands for a missing annotation.
type Size struct {
	// Stated is set if the annotation is present, and Fixed if it has no plus sign.
	Stated, Fixed bool
	Number        int64
}

// String returns the size as the annotation states it.
func (s Size) String() string {
	if s.Fixed {
		return strconv.FormatInt(s.Number, 10)
	}
	return "+" + strconv.FormatInt(s.Number, 10)
}

// Request is what the annotations of a pod template ask for. The zero value asks for no pool.
type Request struct {
	// Source is the key of the annotation that names the subnets.
	Source string
	Uses   []Use
	Size   Size
	// Reclaim is set if the pools are deleted after the application.
	Reclaim bool
}

// AnnotationError is the error of an invalid annotation.
type AnnotationError struct {
	Key string
	// Reason describes the mistake and the expected value.
	Reason string
}

// Error names the annotation and the mistake.
func (e *AnnotationError) Error() string { return "annotation " + e.Key + ": " + e.Reason }

// SubnetAnnotationKey returns the key of the annotation that names subnets, or "" if there is none.
func SubnetAnnotationKey(annotations map[string]string) string {
	for _, key := range [...]string{SubnetListAnnotation, SubnetAnnotation} {
		if _, ok := annotations[key]; ok {
			return key
		}
	}
	return ""
}

// ParseRequest parses the annotations of a pod or a pod template. Its error is an [*AnnotationError].
func ParseRequest(annotations map[string]string) (r Request, err error) {
	if r.Source = SubnetAnnotationKey(annotations); r.Source == "" {
		return r, nil
	}
	var reason string
	if r.Uses, reason = parseUses(r.Source, annotations[r.Source]); reason != "" {
		return Request{}, &AnnotationError{r.Source, reason}
	}
	if text, ok := annotations[SizeAnnotation]; ok {
		digits, relative := strings.CutPrefix(text, "+")
		n, err := strconv.ParseUint(digits, 10, 31)
		if err != nil {
			return Request{}, &AnnotationError{SizeAnnotation, fmt.Sprintf(`it is %.20q: want a number of addresses like "5", or "+2" for two more than replicas`, text)}
		}
		r.Size = Size{Stated: true, Fixed: !relative, Number: int64(n)}
	}
	r.Reclaim = true
	if text, ok := annotations[ReclaimAnnotation]; ok {
		if r.Reclaim, err = strconv.ParseBool(text); err != nil {
			return Request{}, &AnnotationError{ReclaimAnnotation, fmt.Sprintf(`it is %.20q: want "true" or "false"`, text)}
		}
	}
	return r, nil
}

// interfaceSubnets is the value of [SubnetAnnotation], and an element of [SubnetListAnnotation].
type interfaceSubnets struct {
	Interface string   `json:"interface"`
	IPv4      []string `json:"ipv4"`
	IPv6      []string `json:"ipv6"`
}

// parseUses parses the annotation that names subnets, or returns the reason why it is invalid. As in Spiderpool,
// only the first subnet of each IP version counts.
func parseUses(key, text string) (uses []Use, reason string) {
	list := make([]interfaceSubnets, 1)
	var into any = &list[0]
	example := exampleSubnet
	if key == SubnetListAnnotation {
		into, example = &list, exampleSubnetList
	}
	switch err := bounded.JSON(text, into); {
	case bounded.IsExceeded(err):
		return nil, err.Error() + ": want " + example
	case err != nil:
		return nil, "invalid format: want JSON like " + example
	}
	if len(list) == 0 || len(list) > bounded.SubnetInterfaces {
		return nil, fmt.Sprintf("the list has %d elements: want 1 to %d, like %s", len(list), bounded.SubnetInterfaces, example)
	}
	for _, e := range list {
		if e.Interface == "" && len(list) > 1 {
			return nil, "an element has no interface: name the interface in each element"
		}
		e.Interface = cmp.Or(e.Interface, defaultInterface)
		if reason := e.mistake(uses); reason != "" {
			return nil, reason + ": want " + example
		}
		uses = append(uses, e.uses()...)
	}
	return uses, ""
}

func (e *interfaceSubnets) uses() (uses []Use) {
	if len(e.IPv4) > 0 {
		uses = append(uses, Use{Subnet: e.IPv4[0], Interface: e.Interface, IPVersion: 4})
	}
	if len(e.IPv6) > 0 {
		uses = append(uses, Use{Subnet: e.IPv6[0], Interface: e.Interface, IPVersion: 6})
	}
	return uses
}

// mistake returns why the element is invalid, or "". earlier holds the uses of the elements before it.
func (e *interfaceSubnets) mistake(earlier []Use) string {
	switch {
	case len(content.IsLabelValue(e.Interface)) > 0:
		return fmt.Sprintf("%.70q is not the name of an interface", e.Interface)
	case slices.ContainsFunc(earlier, func(u Use) bool { return u.Interface == e.Interface }):
		return fmt.Sprintf("interface %q appears twice", e.Interface)
	case len(e.uses()) == 0:
		return fmt.Sprintf("it names no subnet for interface %q", e.Interface)
	}
	for _, use := range e.uses() {
		if len(use.Subnet) > content.LabelValueMaxLength || len(validation.IsDNS1123Subdomain(use.Subnet)) > 0 {
			return fmt.Sprintf("%.70q is not the name of a SpiderSubnet", use.Subnet)
		}
	}
	return ""
}
