package selection

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// withRange gives a pool its addresses.
func withRange(ips string) func(*v2beta1.SpiderIPPool) {
	return func(p *v2beta1.SpiderIPPool) { p.Spec.Subnet, p.Spec.IPs = "10.6.0.0/16", v2beta1.Ranges{ips} }
}

// ofSet makes the pod one of a StatefulSet.
func ofSet(pod *corev1.Pod, name string) {
	is := true
	pod.Name, pod.OwnerReferences = name, []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "StatefulSet", Name: "db", Controller: &is}}
}

// selected is the choice and the pools of a selection, as text.
func selected(in Input) string {
	s, err := Select(in)
	if err != nil {
		return err.Error()
	}
	var addrs []string
	for _, c := range s.Chosen {
		addrs = append(addrs, c.Addr.String())
	}
	return strings.Join(addrs, " ") + " of " + poolNames(s.IPv4) + "/" + poolNames(s.IPv6)
}

func TestAddressIsChosenInEachPlaceThatPeopleUse(t *testing.T) {
	for name, test := range map[string]struct {
		ifname, key, value string
		passed             []netip.Addr
		want               string
	}{
		"our annotation":               {ifname: "eth0", key: AddressesAnnotation, value: `{"eth0":["10.6.5.7"]}`, want: "10.6.5.7 of five/"},
		"with a prefix length":         {ifname: "eth0", key: AddressesAnnotation, value: `{"eth0":[" 10.6.5.7/24"]}`, want: "10.6.5.7 of five/"},
		"ips of a further network":     {ifname: "net1", key: networksAnnotation, value: `[{"name":"m","ips":["10.6.5.7/16"]}]`, want: "10.6.5.7 of five/"},
		"ips of a named interface":     {ifname: "lan", key: networksAnnotation, value: `[{"name":"n"},{"name":"m","interface":"lan","ips":["10.6.5.7"]}]`, want: "10.6.5.7 of five/"},
		"ips of the default network":   {ifname: "eth0", key: defaultNetworkAnnotation, value: `{"name":"m","ips":["10.6.5.7"]}`, want: "10.6.5.7 of five/"},
		"the runtime's request":        {ifname: "eth0", passed: []netip.Addr{netip.MustParseAddr("10.6.5.7")}, want: "10.6.5.7 of five/"},
		"another interface's":          {ifname: "eth0", key: networksAnnotation, value: `[{"name":"m","ips":["10.6.5.7/16"]}]`, want: " of default/"},
		"two of one version":           {ifname: "net1", key: networksAnnotation, value: `[{"name":"m","ips":["10.6.5.7","10.6.5.8"]}]`, want: "an interface gets one IPv4 address: name one; the pods of a StatefulSet get theirs by annotation holdfast.dev/addresses"},
		"no address":                   {ifname: "net1", key: networksAnnotation, value: `[{"name":"m","ips":["five"]}]`, want: `ips in annotation k8s.v1.cni.cncf.io/networks of the pod: "five" is no address`},
		"no JSON":                      {ifname: "eth0", key: AddressesAnnotation, value: `{eth0: 10.6.5.7}`, want: `invalid format`},
		"an interface that is not got": {ifname: "eth0", key: AddressesAnnotation, value: `{"net1":["10.6.5.7"]}`, want: `it names interface "net1", and the pod gets eth0`},
		"an address twice":             {ifname: "eth0", key: AddressesAnnotation, value: `{"eth0":["10.6.5.7","10.6.5.7"]}`, want: `it names 10.6.5.7 twice`},
		"nothing":                      {ifname: "eth0", key: AddressesAnnotation, value: `{"eth0":[]}`, want: `it names no address: want {"eth0"`},
		"several for a single pod":     {ifname: "eth0", key: AddressesAnnotation, value: `{"eth0":["10.6.5.7","10.6.5.8"]}`, want: `only pods with an owner and an ordinal have an order`},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput(t, pool4("five", withRange("10.6.5.1-10.6.5.9")), pool4("default", isDefault, withRange("10.6.9.1-10.6.9.9")))
			in.Interface, in.Addresses = test.ifname, test.passed
			if test.key != "" {
				in.Pod.Annotations[test.key] = test.value
			}
			if got := selected(in); !strings.Contains(got, test.want) {
				t.Errorf("got %s\nwant %s", got, test.want)
			}
		})
	}
}

func TestStatefulSetPodsGetTheirAddressesInOrder(t *testing.T) {
	in := newInput(t, pool4("five", withRange("10.6.5.1-10.6.5.9")))
	in.Pod.Annotations[AddressesAnnotation] = `{"eth0":["10.6.5.9","10.6.5.3","10.6.5.4"]}`
	for ordinal, want := range []string{"10.6.5.9 of", "10.6.5.3 of", "10.6.5.4 of", "it names 3 IPv4 addresses for eth0, and ordinal 3 needs number 4: add addresses"} {
		ofSet(in.Pod, fmt.Sprintf("db-%d", ordinal))
		if got := selected(in); !strings.Contains(got, want) {
			t.Errorf("ordinal %d: got %s\nwant %s", ordinal, got, want)
		}
	}
}

func TestOperatorsPodsGetTheirAddressesInOrder(t *testing.T) {
	in := newInput(t, pool4("five", withRange("10.6.5.1-10.6.5.9")))
	for _, test := range []struct{ pod, kind, static, want string }{
		{"pg-1", "Cluster", `{"eth0":["10.6.5.9","10.6.5.3"]}`, "10.6.5.3 of"},
		{"pg-1", "Cluster", `{"eth0":["10.6.5.9"]}`, "10.6.5.9 of"}, // each pod has an annotation of its own
		{"pg-1", "StatefulSet", `{"eth0":["10.6.5.9"]}`, "ordinal 1 needs number 2"},
	} {
		ofSet(in.Pod, test.pod)
		in.Pod.OwnerReferences[0].Kind = test.kind
		in.Pod.Annotations[AddressesAnnotation] = test.static
		if got := selected(in); !strings.Contains(got, test.want) {
			t.Errorf("%s of a %s asks for %s: got %s\nwant %s", test.pod, test.kind, test.static, got, test.want)
		}
	}
}

func TestChosenAddressIsOfAPoolThatThePodMayUse(t *testing.T) {
	in := newInput(t,
		pool4("five", withRange("10.6.5.1-10.6.5.9")), pool4("six", withRange("10.6.6.1-10.6.6.9")),
		pool4("bank", withRange("10.6.7.1-10.6.7.9"), func(p *v2beta1.SpiderIPPool) { p.Spec.NamespaceName = []string{"bank"} }),
	)
	in.Pod.Annotations[PoolAnnotation] = `{"ipv4":["five"]}`
	for static, want := range map[string]string{
		"10.6.5.7": "10.6.5.7 of five/",
		"10.6.6.7": "asks for 10.6.6.7, which is in no pool that the pod may use: pool five does not have it",
	} {
		in.Pod.Annotations[AddressesAnnotation] = fmt.Sprintf(`{"eth0":[%q]}`, static)
		if got := selected(in); !strings.Contains(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
	delete(in.Pod.Annotations, PoolAnnotation)
	for static, want := range map[string]string{
		"10.6.6.7": "10.6.6.7 of six/",
		"10.6.7.7": "in no pool that the pod may use: pool bank has it and is not for namespace shop (spec.namespaceName); pools a, b, five and 1 more do not have it: correct that",
	} {
		in.Pod.Annotations[AddressesAnnotation] = fmt.Sprintf(`{"eth0":[%q]}`, static)
		if got := selected(in); !strings.Contains(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}
