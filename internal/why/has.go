package why

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/selection"
	"github.com/holdfast-ipam/holdfast/lease"
)

// ExplainedAddress is an address that a pod's interface has now, or that is kept for it. The field Because
// says why the interface got this address.
type ExplainedAddress struct {
	Address netip.Addr `json:"address"`
	Pool    string     `json:"pool,omitempty"`
	Because string     `json:"because"`
	// Renumbering describes the pending request of `kubectl holdfast renumber` for the address, if there is one.
	Renumbering string `json:"renumbering,omitempty"`
}

// String returns the text of the address for a table.
func (a ExplainedAddress) String() string {
	if a.Renumbering != "" {
		return fmt.Sprintf("has %s (%s): %s", a.Address, a.Renumbering, a.Because)
	}
	return fmt.Sprintf("has %s: %s", a.Address, a.Because)
}

// MarkRenumberedAddresses sets the field Renumbering of the interfaces' current addresses.
func (c *PoolChoiceInputs) MarkRenumberedAddresses(interfaces []InterfacePoolChoice) {
	for _, choice := range interfaces {
		for i := range choice.Has {
			choice.Has[i].Renumbering = c.Renumbering[choice.Has[i].Address]
		}
	}
}

// AddCurrentAddress records an address that the interface has. If the address lets the pod start without a usable
// pool, the field Error moves to NoNewAddress.
func (a *InterfacePoolChoice) AddCurrentAddress(c CurrentAddress) {
	a.Has = append(a.Has, ExplainedAddress{Address: c.Addr, Pool: c.Pool, Because: a.explainAddress(c.Addr, c.Pool, c.Kept != nil)})
	if a.Error != "" && c.Kept != nil && a.resumesWith(*c.Kept) {
		a.Error, a.NoNewAddress = "", a.Error
	}
}

// resumesWith reports whether an agent starts the pod with a kept address, although it can select no pool. That
// fails if the address does not work on the node, or if the interface lacks a static address on which it insists.
func (a *InterfacePoolChoice) resumesWith(k selection.KeptAddress) bool {
	if a.input == nil {
		return false
	}
	if a.input.Pod.Spec.NodeName == "" {
		k.Standing |= selection.Moved
	}
	static, _ := a.input.Choices()
	lacks := func(s selection.StaticAddress) bool { return !a.has(s.Addr) }
	insists := selection.OverrideKeptAddresses(a.input.Decoded, static) && slices.ContainsFunc(static, lacks)
	return !insists && a.judgeOnNode(k, a.input.Node).Match != lease.NoMatch
}

func (a *InterfacePoolChoice) has(addr netip.Addr) bool {
	return slices.ContainsFunc(a.Has, func(has ExplainedAddress) bool { return has.Address == addr })
}

// AddKeptAddresses records what becomes of the addresses that are kept for a pod which has not started yet. An
// address that the pod requires and cannot have stops the pod, unless another one of its IP version is kept too.
func (a *InterfacePoolChoice) AddKeptAddresses(kept []selection.KeptAddress) {
	hasVersion := map[int64]bool{}
	blocks := map[int64]error{}
	for _, k := range kept {
		switch v, version := a.judgeKeptAddress(k), ipVersionOf(k.Addr); {
		case v.Blocks != nil:
			blocks[version] = v.Blocks
		case v.Match != lease.NoMatch && !hasVersion[version]:
			hasVersion[version] = true
			a.AddCurrentAddress(CurrentAddress{Addr: k.Addr, Pool: k.Pool, Kept: &k})
		case v.Loss != "":
			a.Loses = append(a.Loses, ExplainedAddress{Address: k.Addr, Pool: k.Pool, Because: v.Loss})
		}
	}
	for _, version := range []int64{4, 6} {
		if err := blocks[version]; err != nil && !hasVersion[version] {
			a.Error, a.NoNewAddress, a.Has = err.Error(), "", nil
			return
		}
	}
}

// judgeKeptAddress returns the agent's verdict on a kept address. For a pod without a node, no rule about nodes applies.
func (a *InterfacePoolChoice) judgeKeptAddress(k selection.KeptAddress) selection.Verdict {
	if a.input == nil || a.input.Pod.Spec.NodeName == "" {
		return a.judgeOnNode(k, nil)
	}
	return a.judgeOnNode(k, a.input.Node)
}

// judgeOnNode returns the verdict of the agent on a node, which may be nil.
func (a *InterfacePoolChoice) judgeOnNode(k selection.KeptAddress, node *corev1.Node) selection.Verdict {
	if a.input == nil || a.Foreign {
		return selection.Verdict{}
	}
	in := *a.input
	selected, _ := selection.Select(in) // An interface without pools keeps its addresses.
	in.Node = node
	if in.Config.Name = cmp.Or(in.Config.Name, in.Networks()[a.Name]); in.Config.Name == "" && k.Interface != a.Name {
		return selection.Verdict{} // Nothing shows that the address has followed its network.
	}
	v := selection.NewHeir(&in, &selected).Judge(k)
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

// IsExhausted reports whether the pool's status says that no address is left for another pod.
func (p PoolsByName) IsExhausted(name string) bool {
	pool, ok := p[name]
	return ok && meta.IsStatusConditionTrue(pool.Status.Conditions, v2beta1.ConditionExhausted)
}

// SetErrorIfAddressUnavailable sets the field Error if the interface has usable pools but cannot get an
// address now. That happens if a static address that it requests is taken, or if all its pools of one IP
// version are exhausted. The map holders describes who has each taken address. Record the interface's current
// addresses first: an interface that has an address gets no error.
func (a *InterfacePoolChoice) SetErrorIfAddressUnavailable(pools PoolsByName, holders map[netip.Addr]string) {
	if a.Error != "" || len(a.Has) > 0 {
		return
	}
	for _, addr := range a.Asks {
		if holder, taken := holders[addr]; taken {
			a.Error = fmt.Sprintf("%s is taken by %s: choose another address, or wait until it is free", addr, holder)
			return
		}
	}
	for _, version := range []int64{4, 6} {
		if len(a.UsablePoolsIfAllExhausted(pools, version, pools.IsExhausted)) > 0 {
			a.Error = fmt.Sprintf("its IPv%d pools are exhausted: %s", version, a.adviceForFullPools(version))
		}
	}
}

// UsablePoolsIfAllExhausted returns the names of the pools in which the pod waits for a free address. These
// are the interface's usable pools of one IP version. The result is nil if any of them has an address left,
// because the pod then need not wait.
func (a *InterfacePoolChoice) UsablePoolsIfAllExhausted(pools PoolsByName, ipVersion int64, exhausted func(pool string) bool) (names []string) {
	for _, p := range a.Pools {
		if p.Refused != "" || pools[p.Name].Spec.Family() != ipVersion {
			continue
		}
		if !exhausted(p.Name) {
			return nil
		}
		names = append(names, p.Name)
	}
	return names
}

func (a *InterfacePoolChoice) explainAddress(addr netip.Addr, pool string, outlivesPod bool) string {
	usable := slices.DeleteFunc(slices.Clone(a.Pools), func(p CandidatePool) bool { return p.Refused != "" })
	place := slices.IndexFunc(usable, func(p CandidatePool) bool { return p.Name == pool })
	switch {
	case strings.HasSuffix(a.From, "asks for "+addr.String()):
		return "it is the static address that the pod asks for"
	case place < 0 && outlivesPod:
		return "the pod keeps the address that its name had before, although this pool is not among those that it names now"
	case place < 0:
		return "the pod got it before its pools or their rules changed: a new pod gets another one"
	case outlivesPod:
		return "the pod keeps the address that its name got first"
	case place > 0:
		return "the pools before this one had no address left when the pod started"
	}
	return "this pool is the first that the pod may use"
}
