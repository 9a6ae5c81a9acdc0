// Package inventory finds out which pod or host uses an address, and which owner, such as a StatefulSet,
// keeps it from other pods. The package only evaluates records that the caller has read from a cluster.
// Records may be missing, because the operator lacks a permission or an agent does not answer. The result
// then has gaps: the package never guesses.
package inventory

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/keep"
	"github.com/holdfast-ipam/holdfast/internal/ipam/survey"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// AddressState says how an address is used.
type AddressState string

// These are the states of an address.
const (
	AssignedToPod        AddressState = "assigned" // A pod has the address.
	AwaitingPodStart     AddressState = "starting" // A pod is about to get the address.
	KeptForOwnersNextPod AddressState = "kept"     // The address awaits the next pod of a StatefulSet or virtual machine.
	CoolingDown          AddressState = "resting"  // The address was released, and may be reused only after a pause.
	UsedByExternalHost   AddressState = "outside"  // A host outside the cluster uses the address.
	UsedByNodeInterface  AddressState = "node"     // An interface of a node has the address.
	HeldByNode           AddressState = "held"     // A node holds the address for its next pod.
	Reserved             AddressState = "reserved" // A SpiderReservedIP keeps the address from pods, or a router has it.
	Free                 AddressState = "free"     // Any node can lease the address.
	StateUnknown         AddressState = "unknown"  // The records about the address could not be read.
)

// States returns the states of a pool's addresses, in the order of tables.
func States() []AddressState {
	return []AddressState{Free, HeldByNode, AssignedToPod, AwaitingPodStart, KeptForOwnersNextPod, CoolingDown, UsedByExternalHost, UsedByNodeInterface, Reserved, StateUnknown}
}

// Word returns the manual's word for the state, which tables show. JSON has the state itself, which scripts match.
func (s AddressState) Word() string {
	switch s {
	case HeldByNode:
		return "spare"
	case CoolingDown:
		return "cool-down"
	case UsedByExternalHost:
		return "quarantined"
	}
	return string(s)
}

// HasPod reports whether a pod has the address, or is about to get it.
func (s AddressState) HasPod() bool { return s == AssignedToPod || s == AwaitingPodStart }

// AddressDescription describes how one address is used, and by which pod, node or external host.
type AddressDescription struct {
	Address netip.Addr   `json:"address"`
	State   AddressState `json:"state"`
	// Pools are the pools that offer the address.
	Pools []string `json:"pools,omitempty"`
	view.Origin
	// Namespace and Pod name the pod that has the address. During the cool-down, the pause before a released
	// address is reused, they name the pod that had the address last.
	Namespace string `json:"namespace,omitempty"`
	Pod       string `json:"pod,omitempty"`
	Interface string `json:"interface,omitempty"`
	// Node is the node that leases the address or, without a lease, that of its pod.
	Node string `json:"node,omitempty"`
	// Since is when the address entered its current state.
	Since time.Time `json:"since,omitzero"`
	// Until is when the address's cool-down ends, which is the pause before another pod may get it.
	Until time.Time `json:"until,omitzero"`
	// Container is the ID of the pod sandbox that has the address.
	Container string `json:"container,omitempty"`
	// KeptBy says in words what keeps the address from other pods, such as "StatefulSet shop/web, ordinal 0".
	KeptBy string `json:"keptBy,omitempty"`
	// Wanted is set if an owner, such as a StatefulSet, keeps the address for its next pod. It is also set if
	// the records that would rule this out could not be read.
	Wanted bool `json:"wanted,omitempty"`
	// NamedBy is set if nothing keeps the address but a workload that names it.
	NamedBy lease.Workload `json:"-"`
	// Retained is set if a StatefulSet had asked to keep the address after a scale-down or deletion.
	Retained bool `json:"retained,omitempty"`
	// Awaited is set if a SpiderEndpoint from an export or a backup keeps the address for its first pod.
	Awaited bool `json:"awaited,omitempty"`
	// Conflict describes everyone who has the address, if that is more than one.
	Conflict []string `json:"conflict,omitempty"`
}

// Records answers questions about the addresses in a view of a cluster.
type Records struct {
	view.Cluster
	// Conflicts is empty unless the reader has had a reason to look for them.
	Conflicts []survey.Conflict
	// Team is nil for a user who may read all namespaces.
	Team *Team
	// MayNotRelease has namespaces in which the user may not delete SpiderEndpoints.
	MayNotRelease sets.Set[string]
}

// Renumbering lists the requests of `kubectl holdfast renumber`.
func (r *Records) Renumbering() (all []renumber.Request) {
	for _, pool := range r.StoredPools {
		all = append(all, renumber.RequestsIn(pool)...)
	}
	return all
}

// DescribeAddresses returns how each address is used and by whom, in the order of the arguments.
func (r *Records) DescribeAddresses(addrs ...netip.Addr) []AddressDescription {
	v := newIndexedRecords(r)
	answers := make([]AddressDescription, 0, len(addrs))
	for _, addr := range addrs {
		answers = append(answers, v.describeAddress(addr))
	}
	return answers
}

type indexedRecords struct {
	*Records
	pools, reserved *view.PoolIndex
	entries         map[nodeAndAddress]*view.JournalEntry
	// podNames holds the name of each pod, by its UID.
	podNames map[string]string
	// origins holds the subnet and application of each pool, by the pool's name.
	origins     map[string]view.Origin
	renumbering []renumber.Request
	// evidence maps each address to its holders, according to pins, SpiderEndpoints and pod statuses.
	evidence *holder.EvidenceByAddress
}

type nodeAndAddress struct {
	node string
	addr netip.Addr
}

func newIndexedRecords(r *Records) *indexedRecords {
	v := &indexedRecords{Records: r, entries: map[nodeAndAddress]*view.JournalEntry{}, podNames: map[string]string{}, origins: map[string]view.Origin{}, renumbering: r.Renumbering()}
	v.pools, v.reserved = view.IndexPools(r.Pools), view.IndexPools(r.Reserved)
	for _, pool := range r.Pools {
		v.origins[pool.Name] = pool.Origin
	}
	for node, journal := range r.Journals {
		for i := range journal {
			v.entries[nodeAndAddress{node, journal[i].Addr}] = &journal[i]
		}
	}
	objects := r.Evidence()
	objects.Endpoints = slices.DeleteFunc(objects.Endpoints, func(e *holder.Endpoint) bool { return e.DeletionTimestamp != nil })
	objects.Pods = slices.DeleteFunc(objects.Pods, func(p holder.Pod) bool { return !p.HasSandbox })
	for _, pod := range r.Pods { // A pod without a sandbox has no address, but has not ended.
		uid := identity.RuntimePodUID(pod.Pod)
		v.podNames[uid], objects.Pods = pod.Name, append(objects.Pods, holder.Pod{UID: uid})
	}
	v.evidence = holder.Find(objects, holder.PolicyForInventory())
	return v
}

// describeAddress describes an address from the most informative record that exists. It tries the journal of
// the leasing node first, then the pin in the IPBlock, then a pod's SpiderEndpoint or status, and last the
// lease.
func (v *indexedRecords) describeAddress(addr netip.Addr) AddressDescription {
	a := AddressDescription{Address: addr, Pools: namesOfPoolsOffering(v.pools.Containing(addr), addr), State: StateUnknown}
	if len(a.Pools) > 0 {
		a.Origin = v.origins[a.Pools[0]]
	}
	block := v.BlockOf(addr)
	lessee, _ := block.LesseeOf(addr)
	a.Node = lessee.Name
	entry, assigned := v.entries[nodeAndAddress{a.Node, addr}]
	holders := v.evidence.RankedHolders(addr)
	pin := slices.IndexFunc(holders, isPin)
	_, hasJournal := v.Journals[a.Node]
	switch {
	case assigned:
		v.fillFromJournal(&a, entry)
	case pin >= 0:
		v.fillFromPin(&a, holders[pin].Holder)
	case !hasJournal && v.fillFromPod(&a):
	case v.Blocks == nil:
	case slices.Contains(v.SilentNodes, a.Node): // The sandbox of a deleted pod may still have the address.
		a.KeptBy = "node " + a.Node + ", whose agent does not answer"
	case a.Node != "" && !hasJournal && v.Team != nil && v.fillFromPoolStatus(&a):
	case a.Node != "":
		a.State = HeldByNode
	default:
		a.State = Free
	}
	if i := slices.IndexFunc(holders, func(e holder.Evidence) bool { return e.Pool != "" }); i >= 0 && v.Pools == nil {
		a.Pools = []string{holders[i].Pool} // The user may not read pools, and the SpiderEndpoint names this one.
	}
	if w, isNamed := block.NamedBy(addr); isNamed {
		a.keepForWorkload(w)
	}
	unused := a.State == Free || a.State == HeldByNode
	if by := namesOfPoolsOffering(v.reserved.Containing(addr), addr); len(by) > 0 && unused {
		a.State, a.KeptBy = Reserved, "SpiderReservedIP "+by[0]
	} else if len(by) > 0 && a.Wanted {
		a.KeptBy += " (reserved by SpiderReservedIP " + by[0] + ")"
	} else if router := v.Routers.Describe(addr); router != "" && unused && len(a.Pools) > 0 {
		a.State, a.KeptBy = Reserved, router
	}
	if i, ok := slices.BinarySearchFunc(v.Conflicts, addr, func(c survey.Conflict, addr netip.Addr) int { return c.Addr.Compare(addr) }); ok {
		a.Conflict = v.Conflicts[i].Parties()
		a.KeptBy = "a conflict of " + strings.Join(a.Conflict, ", ")
	}
	for _, r := range v.renumbering {
		if r.Address == addr && r.IsPending(block) {
			a.KeptBy += " (" + r.Describe() + ")"
		}
	}
	return a
}

// keepForWorkload adds that a workload names the address. Once its pod has a pin, that says more.
func (a *AddressDescription) keepForWorkload(w lease.Workload) {
	by := w.String() + ", which names it"
	switch {
	case a.State == Free, a.State == HeldByNode, a.State == CoolingDown:
		a.State, a.KeptBy, a.Wanted, a.NamedBy = KeptForOwnersNextPod, by, true, w
		a.Namespace, a.Pod, a.Interface, a.Container, a.Until = w.Namespace, "", "", "", time.Time{}
	case !a.Wanted && a.KeptBy != "":
		a.KeptBy += "; then " + by
	}
}

func isPin(e holder.Evidence) bool { return e.Pinned || e.Holder.Kind == lease.HolderIPAMClaim }

func namesOfPoolsOffering(pools []view.Pool, addr netip.Addr) (names []string) {
	for _, p := range pools {
		if p.Addresses.Contains(addr) && p.Parts.Offers(addr) {
			names = append(names, p.Name)
		}
	}
	return names
}

// fillFromJournal takes the entry of the node that leases the address, whose journal decides which pod gets it next.
func (v *indexedRecords) fillFromJournal(a *AddressDescription, e *view.JournalEntry) {
	a.Since, a.Namespace, a.Pod, a.Interface, a.Container = e.Since, e.Namespace, e.PodName(), e.Owner.Interface, e.Container
	switch e.State {
	case lessee.Assigned:
		a.State = AssignedToPod
		owner := e.Identity().Holder()
		if !e.Sticky {
			owner.Kind = lease.HolderPod
		}
		v.fillAddressOwner(a, owner)
		if e.Prepared() {
			a.State = AwaitingPodStart
		}
	case lessee.Placing:
		a.State = AwaitingPodStart
		v.fillAddressOwner(a, e.Identity().Holder())
	case lessee.Retained:
		a.State = KeptForOwnersNextPod
		v.fillAddressOwner(a, e.Identity().Holder())
	case lessee.Cooling:
		a.State, a.Since, a.Until, a.KeptBy = CoolingDown, e.Began, e.FreeAt, "the cool-down after its last pod"
		if e.InConflict() {
			a.State, a.KeptBy = UsedByExternalHost, describeExternalHost(e.UsedBy)
		}
	case lessee.Yielding:
		a.State = HeldByNode
	}
}

func describeExternalHost(mac string) string {
	if mac == "" {
		return "an external host"
	}
	return "the host with MAC address " + mac
}

// fillFromPin takes the holder of the pin, which names the address's owner even after the pod is gone.
func (v *indexedRecords) fillFromPin(a *AddressDescription, h lease.Holder) {
	a.Interface = h.Interface
	switch h.Kind {
	case lease.HolderIPAMClaim:
		if !v.fillFromPod(a) {
			a.State = KeptForOwnersNextPod
		}
		a.Wanted, a.KeptBy = true, h.String()
		return
	case lease.HolderExternalHost:
		a.State, a.Until, a.KeptBy = UsedByExternalHost, h.Until, describeExternalHost(h.MAC)
		return
	case lease.HolderNode:
		a.State, a.KeptBy = UsedByNodeInterface, "interface "+h.Interface+" of node "+h.Name
		return
	}
	a.Namespace, a.Pod = h.Namespace, h.Name
	v.fillAddressOwner(a, h)
	switch bearer, runs := v.findPodUsingPin(h); {
	case v.IsHidden(h.Namespace) && h.EndsWithPod():
		a.State = AssignedToPod
	case v.IsHidden(h.Namespace), v.Pods == nil: // A pin looks the same whether its pod runs or not.
		a.State = StateUnknown
	case runs:
		a.State, a.Pod = AssignedToPod, bearer
		if pod := v.Pods[h.Namespace+"/"+bearer]; a.Node == "" && pod != nil { // No node leases an address from another IPAM.
			a.Node = pod.Spec.NodeName
		}
	default:
		a.State = KeptForOwnersNextPod
	}
}

// findPodUsingPin returns the name of the pod that uses a pinned address, and whether that pod exists. For a
// virtual machine, the pod's name differs from the name in the pin.
func (v *indexedRecords) findPodUsingPin(h lease.Holder) (pod string, exists bool) {
	if h.EndsWithPod() {
		return h.Name, v.Pods[h.Key()] != nil
	}
	e := v.EffectiveEndpoint(h.Key())
	if e == nil {
		return h.Name, h.Kind == lease.HolderPodName && v.Pods[h.Key()] != nil
	}
	pod, exists = v.podNames[e.PodUID]
	return pod, exists
}

// fillFromPod reports whether a pod's SpiderEndpoint or status lists the address.
func (v *indexedRecords) fillFromPod(a *AddressDescription) bool {
	pods := slices.DeleteFunc(v.evidence.RankedHolders(a.Address), isPin)
	if len(pods) == 0 {
		return false
	}
	evidence := pods[0]
	a.State = AssignedToPod
	if evidence.PodEnded {
		a.State = KeptForOwnersNextPod
	}
	h := evidence.Holder
	a.Namespace, a.Pod, a.Interface, a.Node = h.Namespace, h.Name, h.Interface, evidence.Node
	v.fillAddressOwner(a, h)
	return true
}

// fillAddressOwner records what keeps a pod's address from other pods: the pod itself, its StatefulSet or its
// virtual machine.
func (v *indexedRecords) fillAddressOwner(a *AddressDescription, h lease.Holder) {
	name := h.Key()
	if !h.OutlivesPod() {
		a.KeptBy = "pod " + name + ", until it ends"
		return
	}
	if v.IsHidden(h.Namespace) {
		a.Wanted, a.KeptBy = true, "the name "+name+", whose pod you may not read"
		return
	}
	f := v.factsAfterPod(h)
	verdict := keep.Decide(lease.Pin{Addr: a.Address, Identity: h.Identity()}, a.Node, f)
	if a.State.HasPod() && verdict == keep.Awaited {
		verdict = keep.Wanted // The journal is newer than the endpoint.
	}
	a.Wanted, a.Retained, a.Awaited = verdict == keep.Wanted, verdict == keep.Retained, verdict == keep.Awaited
	set, ordinal, _ := identity.SplitStatefulSetPodName(h.Name)
	release := "kubectl holdfast release " + a.Address.String() + " releases it"
	if a.Wanted { // That command refuses an address which an owner wants.
		release = fmt.Sprintf("kubectl delete spiderendpoint %s -n %s releases all its addresses", h.Name, h.Namespace)
	}
	if v.MayNotRelease.Has(h.Namespace) {
		release = "an administrator can release it, or give you the role " + ReleaserRole
	}
	switch {
	case a.Awaited:
		a.KeptBy = fmt.Sprintf("SpiderEndpoint %s from an export or a backup, for its first pod (%s)", name, release)
	case a.Retained:
		a.KeptBy = fmt.Sprintf("the name %s, as its StatefulSet asked (%s)", name, release)
	case !a.Wanted:
		a.KeptBy = fmt.Sprintf("the name %s, which no StatefulSet wants any more", name)
	case h.IsObject():
		a.KeptBy = h.ObjectKind + " " + name
	case keep.HasOwner(f.Endpoint):
		a.KeptBy = fmt.Sprintf("%s %s/%s (if pod %s will not return, %s)", f.Endpoint.EndsWith.Kind, h.Namespace, f.Endpoint.EndsWith.Name, h.Name, release)
	case f.Set == nil:
		a.KeptBy = "the name " + name
	default:
		a.KeptBy = fmt.Sprintf("StatefulSet %s/%s, ordinal %d", h.Namespace, set, ordinal)
	}
}

// factsAfterPod returns the facts that decide whether an address outlives the present pod. An owner that was not read
// counts as wanting the pod.
func (v *indexedRecords) factsAfterPod(h lease.Holder) keep.Facts {
	f := keep.Facts{Endpoint: v.EffectiveEndpoint(h.Key()), MayBePlacing: true}
	if set, _, ok := identity.SplitStatefulSetPodName(h.Name); ok && !h.IsObject() && v.StatefulSets != nil {
		f.Set = new(v.StatefulSets[h.Namespace+"/"+set])
	}
	f.OwnerWants = f.Set == nil || keep.HasOwner(f.Endpoint)
	return f
}
