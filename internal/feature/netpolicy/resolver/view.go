package resolver

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// pod is the form in which a pod is cached. Its UID is the one that the container runtime knows.
type pod struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	node string
	// addrs are those that the kubelet has reported.
	addrs []netip.Addr
	ports []namedPort
}

type namedPort struct {
	name   string
	number uint16
}

func decodePod(stored *corev1.Pod) *pod {
	p := &pod{
		Namespace: stored.Namespace, Name: stored.Name, ResourceVersion: stored.ResourceVersion, Labels: bounded.PodLabels(stored.Labels),
		UID: types.UID(identity.RuntimePodUID(stored)), node: stored.Spec.NodeName,
	}
	for _, ip := range stored.Status.PodIPs {
		p.addrs = appendAddr(p.addrs, ip.IP)
	}
	for _, containers := range [][]corev1.Container{stored.Spec.Containers, stored.Spec.InitContainers} {
		for i := range containers {
			for _, port := range containers[i].Ports {
				if port.Name != "" && len(p.ports) < bounded.NamedPorts {
					p.ports = append(p.ports, namedPort{policy.PortName(port.Name, port.Protocol), uint16(port.ContainerPort)})
				}
			}
		}
	}
	return p
}

// DeepCopyObject implements [runtime.Object].
func (p *pod) DeepCopyObject() runtime.Object {
	c := *p
	p.DeepCopyInto(&c.ObjectMeta)
	return &c
}

// isSameAs reports whether no set depends on the difference between two versions of a pod.
func (p *pod) isSameAs(other *pod) bool {
	return p == other || p.UID == other.UID && p.node == other.node && slices.Equal(p.addrs, other.addrs) && maps.Equal(p.Labels, other.Labels)
}

// report is the form in which a NodeReport is cached.
type report struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	nodeUID string
	addrs   []netip.Addr
	pods    map[netip.Addr]*v1alpha1.PodAddress
}

func decodeReport(stored *v1alpha1.NodeReport) *report {
	r := &report{Name: stored.Name, ResourceVersion: stored.ResourceVersion, nodeUID: stored.Spec.NodeUID, pods: map[netip.Addr]*v1alpha1.PodAddress{}}
	for _, text := range stored.Spec.Addresses {
		r.addrs = appendAddr(r.addrs, text)
	}
	for i, p := range stored.Spec.Pods {
		if addr, err := netip.ParseAddr(p.Address); err == nil {
			r.pods[addr] = &stored.Spec.Pods[i]
		}
	}
	return r
}

// DeepCopyObject implements [runtime.Object].
func (r *report) DeepCopyObject() runtime.Object {
	c := *r
	r.DeepCopyInto(&c.ObjectMeta)
	return &c
}

func appendAddr(addrs []netip.Addr, text string) []netip.Addr {
	if addr, err := netip.ParseAddr(text); err == nil && addr.Zone() == "" {
		return append(addrs, addr.Unmap())
	}
	return addrs
}

// claims is what the reports say, as far as the leases confirm it.
type claims struct {
	// lessees has the UID of the node that leases each address, if that node has a report.
	lessees map[netip.Addr]string
	nodes   []netip.Addr
	// ofPods has the addresses of pods, by the name of their node and their UID.
	ofPods map[[2]string][]netip.Addr
	// isolated has a key for each namespace with an isolated pod. The value has the addresses that are isolated for
	// ingress, by the IDs of their policies with commas between them.
	isolated map[string]map[string][]netip.Addr
}

func newClaims(reports []*report, blocks []*lease.Block) claims {
	c := claims{lessees: map[netip.Addr]string{}, ofPods: map[[2]string][]netip.Addr{}, isolated: map[string]map[string][]netip.Addr{}}
	reporting := map[string]bool{}
	for _, r := range reports {
		reporting[r.nodeUID] = true
	}
	for _, b := range blocks {
		for offset := range lease.Size {
			if node, ok := b.LesseeOf(b.Addr(offset)); ok && reporting[node.UID] {
				c.lessees[b.Addr(offset)] = node.UID
			}
		}
	}
	for _, r := range reports {
		c.nodes = append(c.nodes, r.addrs...)
		for addr, p := range r.pods {
			if lessee, ok := c.lessees[addr]; !ok || lessee != r.nodeUID {
				continue
			}
			key := [2]string{r.Name, p.PodUID}
			c.ofPods[key] = append(c.ofPods[key], addr)
			if (p.Ingress || p.Egress) && c.isolated[p.Namespace] == nil {
				c.isolated[p.Namespace] = map[string][]netip.Addr{}
			}
			if ids := strings.Join(p.Policies, ","); p.Ingress {
				c.isolated[p.Namespace][ids] = append(c.isolated[p.Namespace][ids], addr)
			}
		}
	}
	return c
}

// sets returns the sets of nodes and of isolated addresses. There are none while no pod is isolated.
func (c claims) sets() map[string][]rules.Group {
	sets := map[string][]rules.Group{}
	if len(c.isolated) > 0 {
		sets[rules.NodesSet] = []rules.Group{{Ranges: rules.Ranges(c.nodes)}}
	}
	for namespace, byPolicies := range c.isolated {
		for _, ids := range slices.Sorted(maps.Keys(byPolicies)) {
			group := rules.Group{Policies: strings.FieldsFunc(ids, func(r rune) bool { return r == ',' }), Ranges: rules.Ranges(byPolicies[ids])}
			sets[rules.IsolatedPrefix+namespace] = append(sets[rules.IsolatedPrefix+namespace], group)
		}
	}
	return sets
}

// member is a pod with all its addresses.
type member struct {
	*pod
	all []netip.Addr
}

// namespace is a namespace with its pods that have addresses, sorted by name.
type namespace struct {
	labels  map[string]string
	members []member
}

// view has the namespaces by name.
type view map[string]*namespace

// newView gives each pod the addresses that its node reports, and those of its status that no such node leases. A status
// can outlast the pod's use of an address, and a report does not.
func newView(namespaces []*corev1.Namespace, pods []*pod, c claims) view {
	v := view{}
	for _, n := range namespaces {
		v[n.Name] = &namespace{labels: n.Labels}
	}
	for _, p := range pods {
		all := c.ofPods[[2]string{p.node, string(p.UID)}]
		for _, addr := range p.addrs {
			if _, isLeased := c.lessees[addr]; !isLeased {
				all = append(all, addr)
			}
		}
		if n := v[p.Namespace]; n != nil && len(all) > 0 {
			slices.SortFunc(all, netip.Addr.Compare)
			n.members = append(n.members, member{p, all})
		}
	}
	for _, n := range v {
		slices.SortFunc(n.members, func(x, y member) int { return cmp.Compare(x.Name, y.Name) })
	}
	return v
}

// without returns the members of a view that another one lacks, or has in another form or with other labels on their namespace.
func (v view) without(other view) view {
	rest := view{}
	for name, n := range v {
		members := n.members
		if o := other[name]; o != nil && maps.Equal(n.labels, o.labels) {
			members = slices.DeleteFunc(slices.Clone(members), func(m member) bool {
				i, found := slices.BinarySearchFunc(o.members, m.Name, func(m member, name string) int { return cmp.Compare(m.Name, name) })
				return found && m.isSameAs(o.members[i].pod) && slices.Equal(m.all, o.members[i].all)
			})
		}
		if len(members) > 0 {
			rest[name] = &namespace{n.labels, members}
		}
	}
	return rest
}

// resolve returns the addresses of the pods that match, by the number of the named port if there is one.
func (v view) resolve(m policy.Matcher, portName string) (groups []rules.Group) {
	byPort := map[uint16][]netip.Addr{}
	for _, n := range v {
		if !m.MatchesNamespace(n.labels) {
			continue
		}
		for _, p := range n.members {
			if !m.MatchesPod(p.Labels) {
				continue
			}
			if portName == "" {
				byPort[0] = append(byPort[0], p.all...)
			} else if i := slices.IndexFunc(p.ports, func(port namedPort) bool { return port.name == portName }); i >= 0 {
				byPort[p.ports[i].number] = append(byPort[p.ports[i].number], p.all...)
			}
		}
	}
	for _, port := range slices.Sorted(maps.Keys(byPort)) {
		groups = append(groups, rules.Group{Port: port, Ranges: rules.Ranges(byPort[port])})
	}
	return groups
}
