package why

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// AddKeptAddresses records what becomes of the addresses that are kept for a pod which has not started yet. An
// address that the pod requires and cannot have stops the pod, unless another one of its IP version is kept too.
func (a *InterfacePoolChoice) AddKeptAddresses(kept []CurrentAddress) {
	lose := func(k CurrentAddress, because string) {
		a.Loses = append(a.Loses, ExplainedAddress{Address: k.Addr, Pool: k.Pool, Because: because})
	}
	works, blocks, lost := map[int64]*CurrentAddress{}, map[int64]error{}, map[int64]bool{}
	for _, k := range kept {
		switch v, version := a.judgeKeptAddress(k), selection.IPVersionOf(k.Addr); {
		case a.frees(k):
			a.freed = append(a.freed, k.Addr)
			lose(k, "the pod keeps no address of an earlier pod")
		case v.Blocks != nil:
			blocks[version] = v.Blocks
		case v.Match != lease.NoMatch:
			works[version] = cmp.Or(works[version], &k)
		case v.Loss != "":
			lose(k, v.Loss)
			lost[version] = true
		}
	}
	lacks := func(version int64) bool { return lost[version] && works[version] == nil }
	if wouldLose := lacks(4) || lacks(6); wouldLose && a.Error != "" && len(a.selected.Unserved) == 0 {
		a.Loses = nil // Without pools, the pod waits rather than lose an address.
		return
	}
	for _, versions := range [][2]int64{{4, 6}, {6, 4}} {
		own, other := versions[0], versions[1]
		isUnwanted := !a.selected.AsksFor(own) && a.selected.AsksFor(other)
		switch k := works[own]; {
		case k == nil && blocks[own] != nil:
			a.fail("%v", blocks[own])
			return
		case k == nil:
		case isUnwanted && (works[other] != nil || lost[other] || a.insistsOnStaticAddresses()):
			lose(*k, fmt.Sprintf("the interface has no IPv%d pool", own))
		default:
			a.AddCurrentAddress(*k)
		}
	}
	if a.Error != "" && len(kept) > 0 {
		a.Has = nil
	}
}

// standsInFor reports whether an interface that keeps an address gets no new one of an IP version. That also holds
// for the other version, if the interface has pools only for that one.
func (a *InterfacePoolChoice) standsInFor(kept netip.Addr, version int64) bool {
	return selection.IPVersionOf(kept) == version || !a.selected.AsksFor(selection.IPVersionOf(kept))
}

// needsAddress reports whether none of the interface's addresses serves an IP version.
func (a *InterfacePoolChoice) needsAddress(version int64) bool {
	return !slices.ContainsFunc(a.Has, func(has ExplainedAddress) bool { return a.standsInFor(has.Address, version) })
}

func (a *InterfacePoolChoice) insistsOnStaticAddresses() bool {
	static, _ := a.input.Choices()
	return selection.OverrideKeptAddresses(a.input.Decoded, static)
}

// resumesWith reports whether an agent starts the pod with a kept address, although it lacks a pool. That fails if
// the address does not work on the node, or if the interface lacks an IP version or a static address on which it insists.
func (a *InterfacePoolChoice) resumesWith(kept CurrentAddress) bool {
	isOpen := func(u selection.UnservedVersion) bool { return a.needsAddress(u.Version) }
	if a.judgeKeptAddress(kept).Match == lease.NoMatch || slices.ContainsFunc(a.selected.Unserved, isOpen) {
		return false
	}
	static, _ := a.input.Choices()
	lacks := func(s selection.StaticAddress) bool { return !a.has(s.Addr) }
	return !a.insistsOnStaticAddresses() || !slices.ContainsFunc(static, lacks)
}

// inherits reports whether an agent would look for the addresses that are kept for the pod.
func (a *InterfacePoolChoice) inherits() bool {
	return a.input != nil && !a.Foreign && a.input.Decoded.Inherits(a.keeping)
}

// frees reports whether a kept address of the interface is released, because the pod declines it.
func (a *InterfacePoolChoice) frees(kept CurrentAddress) bool {
	return a.input != nil && kept.Interface == a.Name && a.keeping.DeclinesKeptAddresses(a.input.Pod)
}

// judgeKeptAddress returns the agent's verdict on a kept address. Of several nodes, one on which the address works
// decides, because the pod prefers it.
func (a *InterfacePoolChoice) judgeKeptAddress(kept CurrentAddress) (v selection.Verdict) {
	for _, node := range a.candidates {
		if node.Name == "" { // The nodes could not be read, or none fits yet.
			node = nil
		}
		if v = a.judgeOnNode(kept, node); v.Match != lease.NoMatch {
			break
		}
	}
	return v
}

// judgeOnNode returns the verdict of the agent on a node. Without a node, no rule about nodes applies.
func (a *InterfacePoolChoice) judgeOnNode(kept CurrentAddress, node *corev1.Node) selection.Verdict {
	if !a.inherits() {
		return selection.Verdict{}
	}
	in, k := *a.input, *kept.Kept
	if in.Node = node; node != nil && selection.KnownAndDifferent(kept.lastNode, node.Name) {
		k.Standing |= selection.Moved
	}
	if in.Config.Name = cmp.Or(in.Config.Name, in.Networks()[a.Name]); in.Config.Name == "" && k.Interface != a.Name {
		return selection.Verdict{} // Nothing shows that the address has followed its network.
	}
	v := selection.NewHeir(&in, &a.selected).Judge(k)
	static, _ := in.Choices()
	for _, s := range static {
		isOther := s.Addr.Is4() == k.Addr.Is4() && s.Addr != k.Addr
		prevails := v.Loss != "" && v.Blocks == nil
		prevails = prevails || selection.OverrideKeptAddresses(in.Decoded, static)
		if isOther && prevails && v != (selection.Verdict{}) {
			return selection.Verdict{Loss: fmt.Sprintf("%s asks for %s", s.From, s.Addr)}
		}
	}
	return v
}
