package selection

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

// maxInterfaceName is the longest name that Linux gives an interface.
const maxInterfaceName = 15

// AnnotationErrors returns an error for each of Holdfast's annotations that cannot be parsed, whichever interface would
// read it.
func (p *Pod) AnnotationErrors() []error {
	_, errSubnets := p.Subnets(firstInterface)
	all := []error{p.pools.err, p.poolsByInterface.err, errSubnets, p.routes.err, p.staticAddresses.err}
	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}

// CheckNetworkAnnotations returns an error if Multus refuses one of the pod's annotations. An agent reads them more
// leniently, because it is asked only after Multus has accepted them.
func (p *Pod) CheckNetworkAnnotations() error {
	if _, isNamed := p.Object.Annotations[defaultNetworkAnnotation]; isNamed {
		if _, err := p.networkOfFirstInterface(""); err != nil {
			return err
		}
	}
	return cmp.Or(p.secondaryNetworks.err,
		p.checkAsMultus(defaultNetworkAnnotation, p.defaultNetwork.value), p.checkAsMultus(networksAnnotation, p.secondaryNetworks.value))
}

func (p *Pod) checkAsMultus(key string, networks []multusNetwork) error {
	text, taken := strings.TrimSpace(p.Object.Annotations[key]), map[string]bool{firstInterface: key == networksAnnotation}
	for i, n := range networks {
		reason := n.faultForMultus(text[0] == '[')
		switch {
		case text[0] == '{':
			reason = "it is an object, and Multus wants a list: put [ and ] around it"
		case reason != "":
			reason = fmt.Sprintf("element %d %s", i+1, reason)
		case taken[n.Interface]:
			reason = fmt.Sprintf("two networks are for interface %s: give each its own", quoteName(n.Interface))
		}
		if taken[n.Interface] = true; reason != "" {
			return fmt.Errorf("the pod's annotation %s has an invalid format: %s", key, reason)
		}
	}
	return nil
}

// faultForMultus returns why Multus refuses an element, or an empty string.
func (n multusNetwork) faultForMultus(isJSON bool) string {
	namespace, name := strings.TrimSpace(n.Namespace), strings.TrimSpace(n.Name)
	var ips []string
	isAddress := func(text string) bool {
		_, errAddr := netip.ParseAddr(text)
		_, errPrefix := netip.ParsePrefix(text)
		return errAddr == nil || errPrefix == nil
	}
	isEmptyOrMAC := func(text string) bool {
		_, err := net.ParseMAC(text)
		return text == "" || err == nil
	}
	var mac string
	var gateways []net.IP
	switch {
	case isJSON && strings.Contains(name, "/"):
		return fmt.Sprintf(`has the name %s: write the namespace as "namespace"`, quoteName(name))
	case len(validation.IsDNS1123Subdomain(name))+len(validation.IsDNS1123Label(cmp.Or(namespace, multusNamespace))) > 0:
		return fmt.Sprintf(`has an impossible name, %s: want NAMESPACE/NAME, or JSON like [{"name":"lan"}]`, quoteName(strings.TrimPrefix(namespace+"/"+name, "/")))
	case !isJSON && strings.Contains(name, "."):
		return fmt.Sprintf(`has a dot in its name, which Multus takes only in JSON: write [{"name":%q}]`, name)
	case len(n.Interface) > maxInterfaceName || strings.ContainsAny(strings.TrimSpace(n.Interface), " \t\n/@"):
		return fmt.Sprintf("has an impossible interface, %s: want up to %d characters, like net1", quoteName(n.Interface), maxInterfaceName)
	case n.IPs != nil && (bounded.JSON(n.IPs, &ips) != nil || slices.ContainsFunc(ips, func(ip string) bool { return !isAddress(ip) })):
		return `has invalid ips: want a list like ["10.6.0.11/16"]`
	case n.DefaultRoute != nil && bounded.JSON(n.DefaultRoute, &gateways) != nil:
		return `has an invalid default-route: want a list like ["10.6.0.1"]`
	case n.MAC != nil && (bounded.JSON(n.MAC, &mac) != nil || !isEmptyOrMAC(mac)):
		return `has an invalid mac: want one like "02:00:0a:06:00:0b"`
	}
	return ""
}
