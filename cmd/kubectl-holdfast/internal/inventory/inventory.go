// Package inventory tells the holder of an address, and the owner that keeps it. It is a pure function of the records
// of a cluster. Records may be missing, because the operator may not read them or an agent does not
// answer: then the answer has gaps, and no guesses.
package inventory

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/lease"
)

// State is the use of an address.
type State string

// The states of an address.
const (
	Assigned State = "assigned" // a pod has it
	Starting State = "starting" // a pod is about to get it
	Kept     State = "kept"     // no pod has it, and its owner gets it again
	Resting  State = "resting"  // it rests between two pods
	Outside  State = "outside"  // an external host uses it
	OfNode   State = "node"     // an interface of a node has it
	Held     State = "held"     // a node has it in reserve for its next pod
	Reserved State = "reserved" // no pod gets it
	Free     State = "free"     // any node can lease it
	Unknown  State = "unknown"  // the records that say so could not be read
)

// Address is the answer for one address.
type Address struct {
	Address netip.Addr `json:"address"`
	State   State      `json:"state"`
	// Pools are the pools that offer the address.
	Pools []string `json:"pools,omitempty"`
	// Namespace and Pod are the pod that has the address or, if it is resting, had it last.
	Namespace string `json:"namespace,omitempty"`
	Pod       string `json:"pod,omitempty"`
	Interface string `json:"interface,omitempty"`
	// Node is the node that leases the address.
	Node string `json:"node,omitempty"`
	// Since is when the state began.
	Since time.Time `json:"since,omitzero"`
	// Until is when the address has rested.
	Until time.Time `json:"until,omitzero"`
	// Container is the sandbox that has the address.
	Container string `json:"container,omitempty"`
	// KeptBy names the owner that keeps the address from other pods.
	KeptBy string `json:"keptBy,omitempty"`
	// Wanted is set if the owner of the address gives it to its next pod, or may do so as far as it
	// is known.
	Wanted bool `json:"wanted,omitempty"`
	// Retained is set if a StatefulSet had asked to keep the address for a pod that it does not want.
	Retained bool `json:"retained,omitempty"`
}

// Pool is a set of addresses with a name.
type Pool struct {
	Name      string
	Addresses *netipx.IPSet
	// Parts leaves some of them out in a pool with spec.perNode.
	Parts *v2beta1.PerNode
}

// Entry is an entry of a node's journal, as its agent tells it.
type Entry struct {
	lease.Entry
	FreeAt time.Time `json:"freeAt"`
}

// Records are the records of a cluster, as far as they could be read.
type Records struct {
	// Pools are the SpiderIPPools, and Reserved the SpiderReservedIPs.
	Pools, Reserved []Pool
	// Blocks has the blocks that exist. If Blocks is nil, they could not be read.
	Blocks map[netip.Prefix]lease.Block
	// Journals has the journals of agents that answered, by the name of the node.
	Journals map[string][]Entry
	// Endpoints are the endpoints of pods and identities. Some may be missing.
	Endpoints []lease.Endpoint
	// Retained has namespace/name of the pods that no StatefulSet wants, and that keep their addresses.
	Retained map[string]bool
	// Pods has namespace/name of the pods that exist, by UID. If Pods is nil, they could not be read.
	Pods map[string]string
	// Told are the claims by the status of pods with a sandbox.
	Told []holder.Claim
	// StatefulSets has the wanted ordinals of the StatefulSets that may own addresses, by
	// namespace/name. If it is nil, they could not be read.
	StatefulSets map[string]identity.Window
}

// Of returns the answers for addresses, in their order.
func (r *Records) Of(addrs ...netip.Addr) []Address {
	v := newView(r)
	answers := make([]Address, 0, len(addrs))
	for _, addr := range addrs {
		answers = append(answers, v.of(addr))
	}
	return answers
}

// of answers by the record that knows most: the journal of the lessee, the mark in the block, the
// endpoint of a pod, the lease.
func (v *view) of(addr netip.Addr) Address {
	a := Address{Address: addr, Pools: names(v.Pools, addr), State: Unknown}
	block := v.Blocks[lease.BlockOf(addr)]
	lessee, _ := block.LesseeOf(addr)
	a.Node = lessee.Name
	entry, assigned := v.entries[key{a.Node, addr}]
	pin, pinned := block.PinAt(addr)
	_, heard := v.Journals[a.Node]
	switch {
	case assigned:
		v.byJournal(&a, entry)
	case pinned:
		v.byPin(&a, pin.Identity)
	case !heard && v.byPod(&a):
	case v.Blocks == nil:
	case a.Node != "":
		a.State, a.KeptBy = Held, "node "+a.Node+", for its next pod"
	default:
		a.State = Free
	}
	if by := names(v.Reserved, addr); len(by) > 0 && (a.State == Free || a.State == Held) {
		a.State, a.KeptBy = Reserved, "SpiderReservedIP "+by[0]
	}
	return a
}

func names(pools []Pool, addr netip.Addr) (having []string) {
	for _, p := range pools {
		if p.Addresses.Contains(addr) && p.Parts.Offers(addr) {
			having = append(having, p.Name)
		}
	}
	return having
}

// byJournal answers by the journal of the lessee, which decides about its next pod.
func (v *view) byJournal(a *Address, e *Entry) {
	a.Since, a.Namespace, a.Pod, a.Interface, a.Container = e.Since, e.Namespace, e.PodName(), e.Owner.Interface, e.Container
	switch e.State {
	case lease.Assigned:
		a.State = Assigned
		v.own(a, e.Identity(), e.Sticky)
		if e.Prepared() {
			a.State = Starting
		}
	case lease.Placing:
		a.State = Starting
		v.own(a, e.Identity(), true)
	case lease.Retained:
		a.State = Kept
		v.own(a, e.Identity(), true)
	case lease.Cooling:
		a.State, a.Since, a.Until, a.KeptBy = Resting, e.Began, e.FreeAt, "the cool-down after its last pod"
		if e.InConflict() {
			a.State, a.KeptBy = Outside, machine(e.UsedBy)
		}
	case lease.Yielding:
		a.State, a.KeptBy = Held, "node "+a.Node+", which is giving up its lease"
	}
}

func machine(mac string) string {
	if mac == "" {
		return "an external host"
	}
	return "the host with MAC address " + mac
}

// byPin answers by the mark in the block, which outlives the pod.
func (v *view) byPin(a *Address, id lease.Identity) {
	if ipamclaim.IsHolder(id) {
		if !v.byPod(a) {
			a.State = Kept
		}
		a.Wanted, a.KeptBy = true, "IPAMClaim "+id.Namespace+"/"+id.Pod
		return
	}
	a.Interface = id.Interface
	if foreign, ok := id.Foreign(); ok {
		a.State, a.Until, a.KeptBy = Outside, foreign.Until, machine(foreign.MAC)
		return
	}
	if id.Kind == lease.KindNode {
		a.State, a.KeptBy = OfNode, "interface "+id.Interface+" of node "+id.Pod
		return
	}
	a.Namespace, a.Pod = id.Namespace, id.Pod
	v.own(a, id, id.Kind != lease.KindPod)
	bearer, runs := v.bearer(id)
	switch {
	case v.Pods == nil:
		a.State = Unknown
	case runs:
		a.State, a.Pod = Assigned, bearer
	default:
		a.State = Kept
	}
}

// bearer returns the name of the pod that has the addresses of an identity.
func (v *view) bearer(id lease.Identity) (pod string, runs bool) {
	name := id.Namespace + "/" + id.Pod
	if id.Kind == lease.KindPod {
		return id.Pod, v.exists[name]
	}
	e := v.endpoints[name]
	if e == nil {
		return id.Pod, id.Kind == "" && v.exists[name]
	}
	bearer, runs := v.Pods[e.PodUID]
	return strings.TrimPrefix(bearer, id.Namespace+"/"), runs
}

// byPod answers by the endpoint or the status of a pod, and reports whether one has the address.
func (v *view) byPod(a *Address) bool {
	c, ok := v.claims.Holder(a.Address)
	if !ok || c.Over && !c.By.Lasts() {
		return false
	}
	a.State = Assigned
	if c.Over {
		a.State = Kept
	}
	a.Namespace, a.Pod, a.Interface, a.Node = c.By.Namespace, c.By.Pod, c.By.Interface, c.Node
	v.own(a, c.By, c.By.Lasts())
	return true
}

// own names the owner of a pod's address: the pod itself, or its StatefulSet or virtual machine.
func (v *view) own(a *Address, id lease.Identity, sticky bool) {
	name := id.Namespace + "/" + id.Pod
	a.Wanted = sticky
	if !sticky {
		a.KeptBy = "pod " + name + ", until it ends"
		return
	}
	if id.Kind != "" {
		a.KeptBy = id.Kind + " " + name
		return
	}
	if e := v.endpoints[name]; e != nil && e.EndsWith != (lease.Reference{}) {
		a.KeptBy = fmt.Sprintf("%s %s/%s (if pod %s will not return, kubectl delete se %s -n %s releases it)",
			e.EndsWith.Kind, id.Namespace, e.EndsWith.Name, id.Pod, id.Pod, id.Namespace)
		return
	}
	set, ordinal, ok := identity.SplitPodName(id.Pod)
	wanted, exists := v.StatefulSets[id.Namespace+"/"+set]
	switch {
	case ok && exists && wanted.Wants(ordinal):
		a.KeptBy = fmt.Sprintf("StatefulSet %s/%s, ordinal %d", id.Namespace, set, ordinal)
	case v.Retained[name]:
		a.Wanted, a.Retained = false, true
		a.KeptBy = fmt.Sprintf("the name %s, as its StatefulSet asked (kubectl delete se %s -n %s releases it)", name, id.Pod, id.Namespace)
	case !ok || v.StatefulSets == nil:
		a.KeptBy = "the name " + name
	default:
		a.Wanted = false
		a.KeptBy = fmt.Sprintf("the name %s, which no StatefulSet wants any more", name)
	}
}
