//go:build e2e

//scenario:covers internal/diagnose/refusal/ internal/controller/refusals/ internal/ipam/selection/ cni/
//scenario:takes 6m

package e2e

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// mistake keeps a pod from its network. Its event has to match says, and follow does what that says. It gets the groups
// of the match.
type mistake struct {
	name, says string
	// annotations alternate between keys and values.
	annotations []string
	follow      func(groups []string)
}

// boundTo keeps a pod from the scheduler, so that it reaches a node which its pools exclude.
func boundTo(node string) option { return func(t *corev1.PodTemplateSpec) { t.Spec.NodeName = node } }

// mistakes prepares the mistakes. Each has its own objects, whose names are those of the pods.
func (s *scenario) mistakes(node string) []mistake {
	const networks, addresses = "k8s.v1.cni.cncf.io/networks", "holdfast.dev/addresses"
	good, ns := s.pool("good", "10.6.181.1-10.6.181.60"), s.namespace+"/"
	pool := func(name string) []string { return []string{poolAnnotation, use(name)} }
	static := func(addr string) []string { return []string{addresses, `{"eth0": ["` + addr + `"]}`} }
	annotate := func(pod string, pair []string) {
		s.must(s.kubectl("", "annotate", "pod", pod, "--overwrite", pair[0]+"="+pair[1]))
	}
	patch := func(kind, name, spec string) {
		s.must(s.kubectl("", "patch", kind, name, "--type", "merge", "--patch", `{"spec": `+spec+`}`))
	}
	network := func(name, spec string) []string { s.network(name, spec); return []string{networkAnnotation, ns + name} }
	second := func(name, spec string) []string {
		s.network(name, spec)
		return []string{networks, name}
	}
	custom := func(keys string) string { return `cniType: custom, customCNI: '{"cniVersion": "1.0.0", ` + keys + `}'` }
	ranged := func(start string) string {
		return custom(`"type": "macvlan", "master": "ens192", "ipam": {"type": "spiderpool", "subnet": "10.6.0.0/16", "rangeStart": "` + start + `"}`)
	}
	onNode := func(script string) { _, err := s.cluster.OnNode(s.ctx, node, script); s.must(err) }
	const removeLinks = "for link in idle0 port0 owner0 new0 lone0 spare0 spare1; do ip link del $link || true; done; rm -f /opt/cni/bin/othervlan"
	onNode(removeLinks)
	s.Cleanup(func() {
		s.removeWorkloads() // Their interfaces would vanish with the links.
		onNode(removeLinks)
		s.must(s.kubectl("", "label", "node", node, v2beta1.LabelNodeNumber+"-"))
		s.counts(patience, good, 0) // The pin of the pod that has waited for an address lasts two of the controller's checks.
	})
	onNode(`for link in idle0 port0 spare0 spare1; do ip link add $link type veth peer peer-$link; ip link set peer-$link up; done
		for link in owner0 lone0; do ip link add $link up type bridge; done; ip link set port0 master owner0 up`)

	full := s.pool("full", "10.6.181.70")
	s.bare("filler", template("holder", full))
	s.bare("holder", template("holder", good, annotated(addresses, static("10.6.181.60")[1])))
	elsewhere := s.poolWith("elsewhere", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: []string{"10.6.181.76"}, NodeName: s.workers()[1:2]})
	s.must(s.kubectl("", "label", "node", node, "--overwrite", v2beta1.LabelNodeNumber+"=7"))
	split := func(name, subnet string) string {
		return s.poolWith(name, v2beta1.IPPoolSpec{Subnet: subnet, NodeName: []string{node}, PerNode: &v2beta1.PerNode{PrefixLength: 31, GatewayIndex: new(int32(0))}})
	}
	fewParts, fullPart := split("few-parts", "10.78.181.0/30"), split("full-part", "10.78.182.0/24")
	s.bare("part-filler", template("holder", fullPart, boundTo(node)))
	s.ready("holder", 3)
	s.reserve("10.6.181.59")
	disabled := s.poolWith("disabled", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: []string{"10.6.181.71"}, Disable: true})
	closed := s.poolWith("closed", v2beta1.IPPoolSpec{Subnet: "10.6.0.0/16", IPs: []string{"10.6.181.72"}, NamespaceName: []string{"other"}})
	s.network("own", "macvlan: {master: [ens192]}")

	return []mistake{
		{"full-pool", "add addresses to spec.ips of a pool", pool(full), func([]string) { patch("spiderippool", full, `{"ips": ["10.6.181.70", "10.6.181.73"]}`) }},
		{"missing-pool", `pool "e2e-advice-(\w+)", which does not exist: create the SpiderIPPool`, pool(s.namespace + "-later"), func(g []string) { s.pool(g[1], "10.6.181.74") }},
		{"pool-of-network", `the network \(ippools.* "e2e-advice-(\w+)", which does not exist: create`,
			append(network("pool-of-network", "macvlan: {master: [ens192], ippools: {ipv4: ["+s.namespace+"-named]}}"), poolAnnotation, ""),
			func(g []string) { s.pool(g[1], "10.6.181.75") }},
		{"no-json", `ipam.spidernet.io/ippool of the pod: .*JSON`, []string{poolAnnotation, good}, func([]string) { annotate("no-json", pool(good)) }},
		{"disabled", `is disabled \(spec.disable\): correct that`, pool(disabled), func([]string) { patch("spiderippool", disabled, `{"disable": false}`) }},
		{"closed", `spec.namespaceName.*: correct that, or name another pool`, pool(closed), func([]string) { annotate("closed", pool(good)) }},
		{"wrong-node", "the pod is on a wrong node: delete the pod", pool(elsewhere), func([]string) {
			s.must(s.kubectl("", "delete", "pod", "wrong-node", "--ignore-not-found"))
			s.bare("next", template("mistaken", elsewhere))
		}},
		{"no-part", "has no part for node " + node, pool(fewParts), func([]string) {
			s.awaitWarning(metav1.NamespaceDefault, "widen the pool's subnet")
			patch("spiderippool", fewParts, `{"subnet": "10.78.181.0/24"}`)
		}},
		{"full-part", "this node has only the part 10.78.182.14/31.*name another pool", pool(fullPart), func([]string) { annotate("full-part", pool(good)) }},
		{"too-long", "which is Holdfast's limit: shorten it", []string{poolAnnotation, `{"ipv4": [` + strings.Repeat(`"a", `, 1024) + `"b"]}`}, func([]string) { annotate("too-long", pool(good)) }},
		{"taken", "is taken.*holder.*choose another one", static("10.6.181.60"), func([]string) { annotate("taken", static("10.6.181.58")) }},
		{"outside", `10.6.181.80, which is in no pool.*spec.ips`, static("10.6.181.80"), func([]string) {
			patch("spiderippool", good, `{"ips": ["10.6.181.1-10.6.181.60", "10.6.181.80"]}`)
		}},
		{"reserved", "SpiderReservedIP.*remove it there", static("10.6.181.59"), func([]string) { patch("spiderreservedip", s.namespace, `{"ips": ["10.6.181.99"]}`) }},
		{"wrong-master", `node ` + node + ` has no interface ens193. Its NICs are .*?(\w+) \(10\.6\.0\.\d+/16\).* Make one of them the network's master`,
			network("wrong-master", "macvlan: {master: [ens193]}"), func(g []string) { patch("spidermultusconfig", "wrong-master", `{"macvlan": {"master": ["`+g[1]+`"]}}`) }},
		{"master-of-vlan", `this node has no interface ens193; its NICs are .*?(\w+) \(10\.6\.0\.\d+/16\)`, network("master-of-vlan", "macvlan: {master: [ens193], vlanID: 7}"),
			func(g []string) { s.network("master-of-vlan", "macvlan: {master: ["+g[1]+"]}") }},
		{"master-is-down", "interface idle0 of this node is down.*set the interface up", second("master-is-down", "macvlan: {master: [idle0]}"), func([]string) { onNode("ip link set idle0 up") }},
		{"master-in-bridge", "belongs to a bond or a bridge: make that the master", second("master-in-bridge", "macvlan: {master: [port0]}"),
			func([]string) { s.network("master-in-bridge", "macvlan: {master: [owner0]}") }},
		{"mtu", `has the MTU 9000, and its master only (\d+).*Lower the network's mtu`, network("mtu", "macvlan: {master: [ens192], mtu: 9000}"),
			func(g []string) { s.network("mtu", "macvlan: {master: [ens192], mtu: "+g[1]+"}") }},
		{"missing-bridge", "has no bridge new0.*create the bridge with an uplink", second("missing-bridge", "cniType: bridge, bridge: {name: new0}"),
			func([]string) { onNode("ip link add new0 up type bridge; ip link set spare0 master new0 up") }},
		{"no-uplink", "bridge lone0 of this node has no uplink.*add an uplink", second("no-uplink", "cniType: bridge, bridge: {name: lone0}"),
			func([]string) { onNode("ip link set spare1 master lone0 up") }},
		{"missing-plugin", `the node has no CNI plugin (\w+) in (/opt/cni/bin).*Install it there`,
			network("missing-plugin", custom(`"type": "othervlan", "master": "ens192", "ipam": {"type": "spiderpool"}`)),
			func(g []string) { onNode(fmt.Sprintf("cp %s/macvlan %[1]s/%s", g[2], g[1])) }},
		{"former-key", `"rangeStart" has "first"; want an address`, network("former-key", ranged("first")), func([]string) { s.network("former-key", ranged("10.6.181.1")) }},
		{"missing-network", `there is no network (\w+) in namespace e2e-advice. Create it`, []string{networks, "later"}, func(g []string) { s.network(g[1], "macvlan: {master: [ens192]}") }},
		{"other-namespace", "there is no network own in namespace kube-system.*NAMESPACE/NAME", []string{networkAnnotation, "own"},
			func([]string) { annotate("other-namespace", []string{networkAnnotation, ns + "own"}) }},
		{"unreadable", "Multus cannot read the pod's annotation.*NAMESPACE/NAME", []string{networks, "a/b/c"}, func([]string) { annotate("unreadable", []string{networks, ns + "own"}) }},
	}
}

// shortEvent returns the text of Holdfast's event about a pod that has no network.
func (s *scenario) shortEvent(pod *corev1.Pod, says string) (groups []string) {
	s.Helper()
	s.await(patience, pod.Name+" has a short event that says "+says, func(ctx context.Context) error {
		events, err := s.cluster.Kube.CoreV1().Events(s.namespace).List(ctx, metav1.ListOptions{FieldSelector: "reason=NoNetwork,involvedObject.uid=" + string(pod.UID)})
		if err != nil {
			return err
		}
		var texts []string
		for _, e := range events.Items {
			if texts, groups = append(texts, e.Message), regexp.MustCompile(says).FindStringSubmatch(e.Message); groups != nil {
				if s.Logf("%s: %s", pod.Name, e.Message); len(e.Message) > 500 || regexp.MustCompile(`StdinData|rpc error|failed \(add\)`).MatchString(e.Message) {
					s.Errorf("the event of %s is not short", pod.Name)
				}
				return nil
			}
		}
		return errors.New(strings.Join(texts, "\n"))
	})
	return groups
}

func TestEachRefusedPodHasAShortEventWhoseAdviceMakesItStart(t *testing.T) {
	s := begin(t, "advice")
	node := s.workers()[0]
	all, pods := s.mistakes(node), map[string]*corev1.Pod{}
	namespace, err := s.cluster.Kube.CoreV1().Namespaces().Get(s.ctx, s.namespace, metav1.GetOptions{})
	s.must(err)
	for _, m := range all {
		pod := template("mistaken", s.pools[0], boundTo(node))
		for i := 0; i < len(m.annotations); i += 2 {
			if pod.Annotations[m.annotations[i]] = m.annotations[i+1]; m.annotations[i+1] == "" {
				delete(pod.Annotations, m.annotations[i])
			}
		}
		// The webhook would refuse a bare pod with a wrong static address.
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Namespace", Name: namespace.Name, UID: namespace.UID}}
		pods[m.name] = s.bare(m.name, pod)
	}
	groups := map[string][]string{}
	for _, m := range all {
		groups[m.name] = s.shortEvent(pods[m.name], m.says)
	}
	s.prints("why wrong-master", 1, "^e2e-advice/wrong-master gets no address on eth0: .* has no interface ens193")
	s.prints("why missing-plugin", 1, "^e2e-advice/missing-plugin got no network at its last attempt: .* has no CNI plugin othervlan")
	for _, m := range all {
		m.follow(groups[m.name])
	}
	s.ready("mistaken", len(all))
	s.check("with its pods")
}

func TestEventIsShortBehindTheThickMultusToo(t *testing.T) {
	installed(t, "--set", thick)
	s := begin(t, "advice-thick")
	absent := s.bare("absent", template("mistaken", s.namespace+"-later"))
	unknown := s.bare("unknown", template("mistaken", s.pool("p", "10.6.181.101"), annotated(networkAnnotation, s.namespace+"/later")))
	s.shortEvent(absent, "^network macvlan-ens192: .* which does not exist: create the SpiderIPPool or correct the name$")
	s.shortEvent(unknown, "^there is no network later in namespace")
	s.complains(absent, "StdinData")
	s.pool("later", "10.6.181.102")
	s.network("later", "macvlan: {master: [ens192]}")
	s.ready("mistaken", 2)

	node := s.workers()[0]
	move := func(from, to string) {
		_, err := s.cluster.OnNode(context.WithoutCancel(s.ctx), node, fmt.Sprintf("mkdir -p %[2]s; cd %[1]s; cp -P iptables ip6tables nft %[2]s; rm iptables ip6tables nft", from, to))
		s.must(err)
	}
	move("/usr/sbin", "/opt/programs")
	defer move("/opt/programs", "/usr/sbin")
	mapped := s.bare("mapped", template("mistaken", "", noAnnotations, onNode(node), func(t *corev1.PodTemplateSpec) {
		t.Spec.Containers[0].Ports = []corev1.ContainerPort{{ContainerPort: 80, HostPort: 18181}}
	}))
	value := s.shortEvent(mapped, `executable file not found.* add its directory to the chart's value ([\w.]+\w)`)[1]
	upgrade(t, "--set", thick+","+value+"={/opt/programs}")
	s.ready("mistaken", 3)
}

func TestPodStartsOnceTheClustersCIDRsAreKnownAsAdvised(t *testing.T) {
	s := begin(t, "advice-cidrs")
	setType := func(podCIDRType string) {
		s.must(s.kubectl("", "patch", "spidercoordinator", "default", "--type", "merge", "--patch", `{"spec": {"podCIDRType": "`+podCIDRType+`"}}`))
	}
	defer setType("auto")
	setType("calico")
	s.must(s.kubectl("", "wait", "spidercoordinator/default", "--for=jsonpath={.status.phase}=NotReady"))
	pod := s.bare("lost", template("mistaken", s.pool("p", "10.6.181.111")))
	setType(s.shortEvent(pod, `Calico has no IPPool for pods: create one, or set spec.podCIDRType to (\w+)`)[1])
	s.ready("mistaken", 1)
}
