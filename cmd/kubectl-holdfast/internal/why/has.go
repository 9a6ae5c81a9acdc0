package why

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/refusal"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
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
	if a.Error != "" && c.Kept != nil && a.resumesWith(c) {
		a.Error, a.NoNewAddress = "", a.Error
	}
}

func (a *InterfacePoolChoice) has(addr netip.Addr) bool {
	return slices.ContainsFunc(a.Has, func(has ExplainedAddress) bool { return has.Address == addr })
}

// Holder says who has an address. Pod is nil unless that is a pod which could be read.
type Holder struct {
	Text string
	Pod  *corev1.Pod
	// NamedBy is set if no pod has the address, and a workload names it.
	NamedBy lease.Workload
}

// SetErrorIfAddressUnavailable sets the field Error if the interface has usable pools but cannot get an
// address now. That happens if a static address that it requests is taken, or if all its pools of one IP
// version are exhausted. The map holders describes who has each taken address. Record the interface's current
// addresses first: they may be all that it needs.
func (a *InterfacePoolChoice) SetErrorIfAddressUnavailable(pools forecast.PoolsByName, holders map[netip.Addr]Holder) {
	if !a.MayNeedAddresses() {
		return
	}
	for _, addr := range a.Asks {
		if holder, taken := holders[addr]; a.belongsTo(holder.NamedBy) {
			a.freed = append(a.freed, addr)
		} else if taken && a.needsAddress(selection.IPVersionOf(addr)) {
			cure := "choose another address, or wait until it is free"
			if f, isOwnPredecessor := forecast.JudgeHolder(a.input.Decoded, holder.Pod); isOwnPredecessor {
				cure = f.Error()
			}
			a.fail("%s is taken by %s: %s", addr, holder.Text, cure)
			return
		}
	}
	hasRoom := func(pool string) bool {
		return !pools.IsExhausted(pool) || slices.ContainsFunc(a.freed, pools[pool].Spec.Has)
	}
	for _, version := range []int64{4, 6} {
		usable := a.UsablePools(pools, version)
		if a.needsAddress(version) && len(usable) > 0 && !slices.ContainsFunc(usable, hasRoom) {
			a.fail("its IPv%d pools are exhausted: %s", version, a.adviceForFullPools(pools, version))
			return
		}
	}
}

// MayNeedAddresses reports whether an interface without an error may still have to get an address.
func (a *InterfacePoolChoice) MayNeedAddresses() bool {
	isStarting := a.input != nil && cluster.AwaitsAddress(a.input.Pod)
	hasAll := len(a.Has) > 0 && !isStarting
	return a.Error == "" && !hasAll
}

// fail sets the error of an interface. The addresses that its pod has so far do not help it.
func (a *InterfacePoolChoice) fail(format string, args ...any) {
	a.Error, a.NoNewAddress, a.Has = fmt.Sprintf(format, args...), "", nil
}

// UsablePools returns the names of the interface's usable pools of one IP version.
func (a *InterfacePoolChoice) UsablePools(pools forecast.PoolsByName, ipVersion int64) (names []string) {
	for _, p := range a.Pools {
		if p.Refused == "" && pools[p.Name].Spec.Family() == ipVersion {
			names = append(names, p.Name)
		}
	}
	return names
}

func (a *InterfacePoolChoice) explainAddress(addr netip.Addr, pool string, outlivesPod bool) string {
	usable := slices.DeleteFunc(slices.Clone(a.Pools), func(p CandidatePool) bool { return p.Refused != "" })
	place := slices.IndexFunc(usable, func(p CandidatePool) bool { return p.Name == pool })
	switch {
	case a.Unknown:
		return "its records say so"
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

// NodesThatNeedMasters returns the nodes on which the interface would be attached to a master. It returns none for an
// interface that has an error already, or whose pod runs.
func (a *InterfacePoolChoice) NodesThatNeedMasters() (names []string) {
	if a.Error != "" || len(a.masters) == 0 || a.input == nil || a.input.Pod.Status.PodIP != "" {
		return nil
	}
	for _, node := range a.candidates {
		names = append(names, node.Name)
	}
	return names
}

// SetErrorIfMasterIsMissing sets the field Error if one of the interface's nodes lacks a master of its network. A node
// without an entry in links is not judged.
func (a *InterfacePoolChoice) SetErrorIfMasterIsMissing(links map[string]nodeinfo.Links) {
	var lacking []string
	var first refusal.Refusal
	for _, node := range a.NodesThatNeedMasters() {
		for _, master := range a.masters {
			if _, has := links[node].Find(master); has || links[node] == nil {
				continue
			}
			if lacking = append(lacking, node); len(lacking) == 1 {
				first = refusal.MissingMaster(a.Network, master, node, links[node].DescribeNICs())
			}
			break
		}
	}
	if len(lacking) > 0 {
		a.fail("%s", first.String())
	}
	if len(lacking) > 1 {
		a.Error += fmt.Sprintf(". %d of the pod's %d nodes lack it", len(lacking), len(a.candidates))
	}
}
