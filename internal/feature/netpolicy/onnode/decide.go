package onnode

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// facts is all that the rules of a node follow from.
type facts struct {
	// node has no sandboxes.
	node        rules.Node
	attachments map[string]*attachment
	// entries has the journal's entries by the UID of their pod.
	entries map[string][]lessee.Entry
	sets    []*policy.Set
	// policiesOf returns the policies of a namespace.
	policiesOf func(string) policy.Namespace
}

// decision is the whole state of the container node-network.
type decision struct {
	node     rules.Node
	sets     map[string]*rules.Set
	policies map[string]*rules.Policy
}

func (f *facts) decide() decision {
	d := decision{f.node, map[string]*rules.Set{}, map[string]*rules.Policy{}}
	d.node.Sandboxes = map[string][]rules.Interface{}
	namespaces := map[string]policy.Namespace{}
	use := func(namespace string) policy.Namespace {
		if _, ok := namespaces[namespace]; !ok {
			namespaces[namespace] = f.policiesOf(namespace)
			for _, p := range namespaces[namespace] {
				d.policies[p.ID] = p.Allows
			}
		}
		return namespaces[namespace]
	}
	for _, s := range f.sets {
		d.sets[s.Name] = &s.Set
		if namespace, ok := strings.CutPrefix(s.Name, rules.IsolatedPrefix); ok {
			use(namespace)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(f.attachments)) {
		a := f.attachments[key]
		if !a.hasLabels {
			continue // The pod is gone, and its sandbox keeps the rules that it has.
		}
		i := rules.Interface{Name: a.Interface, Namespace: a.Pod.Namespace, Isolation: use(a.Pod.Namespace).Isolation(a.labels, a.Network)}
		for _, e := range f.entries[a.Pod.UID] {
			if a.has(&e) && !e.Moved {
				i.Addrs = append(i.Addrs, e.Addr)
			}
		}
		slices.SortFunc(i.Addrs, netip.Addr.Compare)
		d.node.Sandboxes[a.Netns] = append(d.node.Sandboxes[a.Netns], i)
	}
	return d
}

// report returns what the controller has to know of the node, or nil while no pod of the cluster is isolated.
func (f *facts) report(d decision, nodeUID string) *v1alpha1.NodeReportSpec {
	isolation := map[netip.Addr][2]rules.Isolation{}
	for _, interfaces := range d.node.Sandboxes {
		for _, i := range interfaces {
			for _, addr := range i.Addrs {
				if i.IsIsolated() {
					isolation[addr] = i.Isolation
				}
			}
		}
	}
	if len(isolation) == 0 && d.sets[rules.NodesSet] == nil {
		return nil
	}
	spec := &v1alpha1.NodeReportSpec{NodeUID: nodeUID}
	for _, addr := range d.node.Addrs {
		spec.Addresses = append(spec.Addresses, addr.String())
	}
	for uid, entries := range f.entries {
		for _, e := range entries {
			if i := isolation[e.Addr]; !e.Moved {
				spec.Pods = append(spec.Pods, v1alpha1.PodAddress{
					Address: e.Addr.String(), Namespace: e.Namespace, PodUID: uid,
					Ingress: i[rules.Ingress].Isolated, Egress: i[rules.Egress].Isolated, Policies: i[rules.Ingress].Policies,
				})
			}
		}
	}
	slices.SortFunc(spec.Pods, func(x, y v1alpha1.PodAddress) int { return strings.Compare(x.Address, y.Address) })
	return spec
}

// changeFrom returns what the container lacks if it has an earlier decision. A nil one stands for a new connection.
func (d *decision) changeFrom(was *decision) rules.Change {
	if was == nil {
		return rules.Change{Whole: true, Node: &d.node, Sets: d.sets, Policies: d.policies}
	}
	c := rules.Change{Sets: changed(was.sets, d.sets), Policies: changed(was.policies, d.policies)}
	if !reflect.DeepEqual(was.node, d.node) {
		c.Node = &d.node
	}
	return c
}

// changed returns the items that differ, with nil for a removed one.
func changed[T any](was, is map[string]*T) map[string]*T {
	items := map[string]*T{}
	for key := range was {
		if is[key] == nil {
			items[key] = nil
		}
	}
	for key, item := range is {
		if was[key] != item && !reflect.DeepEqual(was[key], item) {
			items[key] = item
		}
	}
	return items
}
