package audit

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-ipam/holdfast/lease"
)

// view is a snapshot with indexes.
type view struct {
	Snapshot
	nodes     map[string]*Node // by UID
	pods      map[string]*Pod  // by "namespace/name"
	sets      map[string]*StatefulSet
	endpoints map[string]*Endpoint // by "namespace/name"
	pools     map[string]*Pool
	leased    map[netip.Addr]string // to a node UID
	pins      map[netip.Addr]Pin
	before    map[netip.Addr]Pin
	running   map[string]bool       // machines that have a pod
	cards     map[netip.Addr]string // the interfaces that records have for them
}

func newView(s Snapshot) *view {
	v := &view{
		Snapshot:  s,
		nodes:     map[string]*Node{},
		pods:      map[string]*Pod{},
		sets:      map[string]*StatefulSet{},
		endpoints: map[string]*Endpoint{},
		pools:     map[string]*Pool{},
		leased:    map[netip.Addr]string{},
		pins:      map[netip.Addr]Pin{},
		before:    map[netip.Addr]Pin{},
		cards:     map[netip.Addr]string{},
		running:   map[string]bool{},
	}
	for i := range s.Nodes {
		v.nodes[s.Nodes[i].UID] = &s.Nodes[i]
		for e := range s.Nodes[i].assignments {
			if isCard(e) {
				v.cards[e.Addr] = e.Owner.Interface
			}
		}
	}
	for i := range s.Pods {
		v.pods[s.Pods[i].key()] = &s.Pods[i]
		if m := s.Pods[i].Machine; m != "" {
			v.running[s.Pods[i].owner()] = true
		}
	}
	for i := range s.StatefulSets {
		v.sets[s.StatefulSets[i].Namespace+"/"+s.StatefulSets[i].Name] = &s.StatefulSets[i]
	}
	for i := range s.Endpoints {
		v.endpoints[s.Endpoints[i].key()] = &s.Endpoints[i]
	}
	for i := range s.Pools {
		v.pools[s.Pools[i].Name] = &s.Pools[i]
	}
	v.indexBlocks()
	return v
}

func (v *view) indexBlocks() {
	for _, b := range v.Blocks {
		for _, l := range b.Leases {
			for _, a := range l.Addrs {
				v.leased[a] = l.NodeUID
			}
		}
		for _, p := range b.Pins {
			v.pins[p.Addr] = p
		}
		for _, p := range b.Before {
			v.before[p.Addr] = p
		}
	}
}

func (p *Pod) key() string { return p.Namespace + "/" + p.Name }

// owner returns the name of the pod's endpoint and pins.
func (p *Pod) owner() string { return p.Namespace + "/" + cmp.Or(p.Machine, p.Name) }

func (e *Endpoint) key() string { return e.Namespace + "/" + e.Name }
func (n *Namespace) key() string {
	if n.Sandbox == "" && !n.Told {
		return "a namespace without sandbox (" + n.Path + ")"
	}
	return n.Namespace + "/" + n.Pod
}

// pod returns the pod of a network namespace. It returns nil if the pod is
// gone, or another pod has its name now.
func (v *view) pod(n *Namespace) *Pod {
	p := v.pods[n.Namespace+"/"+n.Pod]
	if n.Sandbox == "" && !n.Told || p == nil || p.UID != n.PodUID {
		return nil
	}
	return p
}

// assigned returns a network namespace with only the addresses that agents have assigned. A pod's
// status also tells addresses of networks that have nothing to do with Holdfast.
func (v *view) assigned(n *Namespace) *Namespace {
	own := *n
	own.Addresses = slices.DeleteFunc(slices.Clone(n.Addresses), func(a InterfaceAddress) bool {
		_, before := v.before[a.Prefix.Addr()]
		return before || n.Told && !v.ours(a.Prefix.Addr())
	})
	for i, a := range own.Addresses {
		own.Addresses[i].Interface = cmp.Or(v.cards[a.Prefix.Addr()], a.Interface)
	}
	return &own
}

// isCard reports whether DRANET has asked for an address. It knows neither the sandbox nor the name of the link then.
func isCard(e *lease.Entry) bool { return strings.HasPrefix(e.Owner.Interface, "dra:") }

// ours reports whether a pool offers the address, or a node leases it.
func (v *view) ours(addr netip.Addr) bool {
	_, leased := v.leased[addr]
	return leased || slices.ContainsFunc(v.Pools, func(p Pool) bool { return p.Range.Contains(addr) })
}

// exists reports whether the virtual machine exists, as far as that is known.
func (v *view) exists(machine string) bool {
	return v.running[machine] || v.Machines == nil || v.Machines[machine]
}

// wanted reports whether a StatefulSet wants the ordinal of the pod name.
func (v *view) wanted(namespace, pod string) bool {
	name, ordinal, ok := SplitOrdinal(pod)
	set := v.sets[namespace+"/"+name]
	return ok && set != nil && set.Wants(ordinal)
}

// retains reports whether the addresses of a pod's name are kept without the pod.
func (v *view) retains(namespace, pod string) bool {
	e := v.endpoints[namespace+"/"+pod]
	return v.wanted(namespace, pod) || e != nil && (e.Retained || e.Owned)
}

// SplitOrdinal splits the name of a StatefulSet's pod into the name of the StatefulSet and the
// ordinal.
func SplitOrdinal(pod string) (set string, ordinal int, ok bool) {
	i := strings.LastIndex(pod, "-")
	if i < 1 {
		return "", 0, false
	}
	ordinal, err := strconv.Atoi(pod[i+1:])
	return pod[:i], ordinal, err == nil
}

// Wants reports whether the StatefulSet wants a pod with the ordinal.
func (s *StatefulSet) Wants(ordinal int) bool {
	return s.Start <= ordinal && ordinal < s.Start+s.Replicas
}

// assignments yields the journal's entries of assigned addresses.
func (n *Node) assignments(yield func(*lease.Entry) bool) {
	for i := range n.Journal {
		if n.Journal[i].State == lease.Assigned && !yield(&n.Journal[i]) {
			return
		}
	}
}

func (n *Node) entry(addr netip.Addr) *lease.Entry {
	for i := range n.Journal {
		if n.Journal[i].Addr == addr {
			return &n.Journal[i]
		}
	}
	return nil
}
