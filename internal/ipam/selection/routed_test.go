package selection

import (
	"errors"
	"maps"
	"net/netip"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// inputWithRoutedNetwork is an interface in a cluster whose default network is routed. The node is on the LAN of the
// pools shop, shop6, stale and bare.
func inputWithRoutedNetwork(t *testing.T, ifname, plugin string, defaults ...string) Input {
	var pools []*v2beta1.SpiderIPPool
	for _, p := range []struct{ name, routed, subnet, gateway, addr string }{
		{"pods", "true", "10.244.0.0/16", "10.244.0.1", "10.244.0.9"},
		{"pods6", "true", "fd00:244::/64", "fd00:244::1", "fd00:244::9"},
		{"more", "true", "10.245.0.0/16", "10.245.0.1", "10.245.0.9"},
		{"fresh", "", "10.246.0.0/16", "10.246.0.1", "10.246.0.9"},
		{"vlan", "false", "10.7.0.0/16", "10.7.0.1", "10.7.0.9"},
		{"shop", "", "10.6.0.0/16", "10.6.0.1", "10.6.0.9"},
		{"stale", "true", "10.6.0.0/16", "10.6.0.1", "10.6.1.9"},
		{"shop6", "", "fd00:6::/64", "fe80::1", "fd00:6::9"},
		{"bare", "", "10.6.0.0/16", "", "10.6.2.9"},
	} {
		pool := pool4(p.name)
		pool.Spec = v2beta1.IPPoolSpec{Subnet: p.subnet, Gateway: p.gateway, IPs: v2beta1.Ranges{p.addr}}
		for _, name := range defaults {
			pool.Spec.Default = pool.Spec.Default || name == p.name
		}
		if p.routed != "" {
			pool.Annotations = map[string]string{v1alpha1.RoutedAnnotation: p.routed}
		}
		pools = append(pools, pool)
	}
	in := newInput(t, pools...)
	in.Interface, in.Config.Plugin, in.RoutedNetwork = ifname, plugin, "holdfast"
	in.NodeAddresses = func() []netip.Prefix {
		ofFormerPlugin := netip.MustParsePrefix("10.244.0.1/24")
		return []netip.Prefix{netip.MustParsePrefix("10.6.0.4/16"), netip.MustParsePrefix("fd00:6::4/64"), ofFormerPlugin}
	}
	return in
}

func TestEachInterfaceGetsOnlyPoolsOfItsKindOfLink(t *testing.T) {
	type annotations = map[string]string
	for name, c := range map[string]struct {
		pod, namespace annotations
		// defaults are the default pools beside "pods", and network is the pool that the network of net1 names.
		defaults []string
		network  string
		// eth0 and net1 are the selected pools as "IPv4/IPv6", or "!" and a part of the refusal. With an empty net1, the
		// pod has no such interface.
		eth0, net1 string
	}{
		"the network names its pool":      {network: "shop", eth0: "pods/", net1: "shop/"},
		"the network names no pool":       {eth0: "pods/", net1: "!pool pods is for the cluster's routed network"},
		"the network names a routed one":  {network: "more", eth0: "pods/", net1: "!so eth0 is probably meant"},
		"default pools of both kinds":     {defaults: []string{"vlan", "pods6"}, eth0: "pods/pods6", net1: "vlan/"},
		"a default pool of no known kind": {defaults: []string{"fresh"}, eth0: "pods/", net1: "fresh/"},
		"that pool without a LAN":         {defaults: []string{"fresh", "shop"}, eth0: "pods/"},

		"ippool names a LAN's pool":     {pod: annotations{PoolAnnotation: `{"ipv4":["shop"]}`}, eth0: "pods/", net1: "shop/"},
		"ippool names an unused pool":   {pod: annotations{PoolAnnotation: `{"ipv4":["fresh"]}`}, eth0: "pods/", net1: "fresh/"},
		"ippool has a wildcard":         {pod: annotations{PoolAnnotation: `{"ipv4":["vl*"]}`}, eth0: "pods/", net1: "vlan/"},
		"ippool names a routed pool":    {pod: annotations{PoolAnnotation: `{"ipv4":["more"]}`}, network: "shop", eth0: "more/", net1: "shop/"},
		"ippool names both kinds":       {pod: annotations{PoolAnnotation: `{"ipv4":["vlan","more"],"ipv6":["pods6"]}`}, eth0: "more/pods6", net1: "vlan/"},
		"ippool names a missing pool":   {pod: annotations{PoolAnnotation: `{"ipv4":["shp"]}`}, eth0: "!does not exist", net1: "!does not exist"},
		"ippool without its network":    {pod: annotations{PoolAnnotation: `{"ipv4":["vlan"]}`}, eth0: "!names no network in the annotation"},
		"a pool without a gateway":      {pod: annotations{PoolAnnotation: `{"ipv4":["bare"]}`}, eth0: "!the node has 10.6.0.4/16"},
		"a link-local gateway":          {pod: annotations{PoolAnnotation: `{"ipv6":["shop6"]}`}, eth0: "!the node has fd00:6::4/64"},
		"a further pool of the network": {pod: annotations{PoolAnnotation: `{"ipv4":["more"]}`}, eth0: "more/"},
		"a pool without the mark":       {pod: annotations{PoolAnnotation: `{"ipv4":["fresh"]}`}, eth0: "!kubectl annotate --overwrite spiderippool fresh holdfast.dev/routed=true"},
		"a wildcard for both kinds":     {pod: annotations{PoolAnnotation: `{"ipv4":["*re*"]}`}, eth0: "more/"},
		"its namespace names that pool": {namespace: annotations{NamespaceIPv4Annotation: `["fresh"]`}, eth0: "pods/"},
		"a wrong annotation of a pool":  {pod: annotations{PoolAnnotation: `{"ipv4":["stale"]}`}, eth0: "pods/", net1: "stale/"},

		"the namespace names a LAN's pool":  {namespace: annotations{NamespaceIPv4Annotation: `["vlan"]`}, eth0: "pods/", net1: "vlan/"},
		"its pod has no LAN":                {namespace: annotations{NamespaceIPv4Annotation: `["vlan"]`}, eth0: "pods/"},
		"the namespace names a routed pool": {namespace: annotations{NamespaceIPv4Annotation: `["more"]`}, network: "vlan", eth0: "more/", net1: "vlan/"},

		"ippools names only the LAN": {pod: annotations{PoolListAnnotation: `[{"interface":"net1","ipv4":["shop"]}]`}, eth0: "pods/", net1: "shop/"},
		"ippools has a typing error": {pod: annotations{PoolListAnnotation: `[{"interface":"net2","ipv4":["shop"]}]`}, eth0: "!no element", net1: "!no element"},
		"ippools mixes them up": {pod: annotations{PoolListAnnotation: `[{"ipv4":["shop"]},{"ipv4":["pods"]}]`},
			eth0: "!so net1 is probably meant", net1: "!so eth0 is probably meant"},

		"a LAN's address under eth0":                  {pod: annotations{AddressesAnnotation: `{"eth0":["10.6.0.9"]}`}, network: "shop", eth0: "!so net1 is probably meant", net1: "shop/"},
		"an address of an unused pool under eth0":     {pod: annotations{AddressesAnnotation: `{"eth0":["10.246.0.9"]}`}, network: "shop", eth0: "!so net1 is probably meant", net1: "shop/"},
		"that address without a LAN":                  {pod: annotations{AddressesAnnotation: `{"eth0":["10.246.0.9"]}`}, eth0: "!spiderippool fresh holdfast.dev/routed=true"},
		"ippools names an unused pool for eth0 alone": {pod: annotations{PoolListAnnotation: `[{"interface":"eth0","ipv4":["fresh"]}]`}, eth0: "!so net1 is probably meant", net1: "!no element"},
		"ippools names one for each":                  {pod: annotations{PoolListAnnotation: `[{"ipv4":["more"]},{"ipv4":["shop"]}]`}, eth0: "more/", net1: "shop/"},
		"a routed address under net1":                 {pod: annotations{AddressesAnnotation: `{"net1":["10.244.0.9"]}`}, eth0: "pods/", net1: "!so eth0 is probably meant"},
		"each address in its place": {pod: annotations{AddressesAnnotation: `{"eth0":["10.245.0.9"],"net1":["10.7.0.9"]}`}, defaults: []string{"pods6"},
			eth0: "more/pods6", net1: "vlan/"},
	} {
		// The plugin of eth0 is unknown to the webhook, and before the ADD.
		for _, at := range []struct{ ifname, plugin, want string }{{"eth0", "ptp", c.eth0}, {"eth0", "", c.eth0}, {"net1", "macvlan", c.net1}} {
			if at.want == "" {
				continue
			}
			in := inputWithRoutedNetwork(t, at.ifname, at.plugin, append(c.defaults, "pods")...)
			maps.Copy(in.Pod.Annotations, c.pod)
			if in.Namespace.Annotations = c.namespace; c.net1 != "" {
				in.Pod.Annotations[networksAnnotation] = "lan"
			}
			if at.ifname == "net1" && c.network != "" {
				in.DefaultIPv4 = []string{c.network}
			}
			s, err := Select(in)
			refusal, isRefused := strings.CutPrefix(at.want, "!")
			if got := poolNames(s.IPv4) + "/" + poolNames(s.IPv6); !isRefused && got != at.want || isRefused && (err == nil || !strings.Contains(err.Error(), refusal)) {
				t.Errorf("%s: %s (%s) gets %s, %v; want %s", name, at.ifname, at.plugin, got, err, at.want)
			}
		}
	}
}

func TestRoutedNetworkWithoutAMarkedPoolSaysHowToMarkOne(t *testing.T) {
	in := inputWithRoutedNetwork(t, "eth0", "ptp", "fresh")
	if _, err := Select(in); err == nil || !strings.Contains(err.Error(), "spiderippool fresh holdfast.dev/routed=true") {
		t.Errorf("with a default pool that is not marked: %v", err)
	}
	pool, _ := in.Pools.Get("fresh")
	pool.Labels = application.PoolKey{Subnet: "apps", Application: application.NewID("apps/v1", "Deployment", "shop", "web")}.EmptyPool("apps/v1").Labels
	if command := MarkCommand(pool); !strings.Contains(command, "spidersubnet apps ") {
		t.Errorf("an automatic pool is marked by %q", command)
	}
}

func TestOtherNetworkWithPointToPointLinksNeedsNoMark(t *testing.T) {
	in := inputWithRoutedNetwork(t, "eth0", "ptp", "fresh")
	in.Config.Name = "own"
	checkNames(t, in, "fresh/")
	in.Config.Name, in.RoutedNetwork = "holdfast", ""
	checkNames(t, in, "fresh/")
}

func TestFirstInterfaceOnALANGetsNoRoutedPool(t *testing.T) {
	in := inputWithRoutedNetwork(t, "eth0", "macvlan", "pods")
	in.Pod.Annotations[defaultNetworkAnnotation] = "kube-system/lan"
	if _, err := Select(in); !errors.Is(err, ErrNoPoolNamed) {
		t.Errorf("without a pool of its own: %v", err)
	}
	in.Pod.Annotations[PoolAnnotation], in.DefaultIPv4 = `{"ipv4":["more"]}`, []string{"vlan"}
	if _, err := Select(in); err == nil || !strings.Contains(err.Error(), "while eth0 is on a LAN") {
		t.Errorf("with an annotation that no interface can follow: %v", err)
	}
}

func TestEachIPVersionHasItsOwnError(t *testing.T) {
	in := newInput(t, pool6("a6", func(p *v2beta1.SpiderIPPool) { p.Spec.Disable = true }))
	in.Pod.Annotations[PoolAnnotation] = `{"ipv4":["a"],"ipv6":["a6"]}`
	s, err := SelectByVersion(in)
	if err != nil || poolNames(s.IPv4) != "a" || s.IsUnserved(4) || !s.IsUnserved(6) || !s.AsksFor(6) {
		t.Errorf("for a pod that may keep an address: %+v, %v", s, err)
	}
	if _, err := Select(in); err == nil || !strings.Contains(err.Error(), "a6 is disabled") {
		t.Errorf("for any other pod: %v", err)
	}
}
