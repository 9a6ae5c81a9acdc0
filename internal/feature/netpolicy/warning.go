package netpolicy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/policy"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
)

// A warning names at most maxInterfacesNamed interfaces, and maxPodsNamed pods for each of them.
const (
	maxInterfacesNamed = 4
	maxPodsNamed       = 3
)

type exposedPod struct {
	*pod
	underlay []attachment
}

// gaps maps each underlay interface that a policy does not cover to the selected pods that have it.
type gaps map[attachment][]string

// findGaps returns the uncovered interfaces of the pods that the policy selects, except in networks that it exempts.
func findGaps(p *policy.Policy, pods []exposedPod) gaps {
	found := gaps{}
	for _, pod := range pods {
		if !p.Selects(pod.Labels) {
			continue
		}
		name := pod.Name
		if pod.machine != "" {
			name += " (machine " + pod.machine + ")"
		}
		for _, a := range pod.underlay {
			if !p.Exempts(a.network) {
				found[a] = append(found[a], name)
			}
		}
	}
	return found
}

// isTooLarge reports whether a policy allows nothing on a LAN, because it is beyond a limit.
func (s Settings) isTooLarge(p *policy.Policy) bool { return s.Enforced && p.Exceeded != nil }

// problem is the warning for a policy. It has no lines if the policy needs none.
type problem struct {
	reason string
	lines  []string
}

func (s Settings) warn(p *policy.Policy, found gaps) problem {
	if s.isTooLarge(p) {
		return problem{"PolicyTooLarge", []string{"the policy isolates pods on a LAN and allows them nothing, because " + p.Exceeded.Error()}}
	}
	if p.Exceeded != nil {
		return problem{"InterfaceNotCovered", []string{"the policy is not checked for underlay interfaces, because " + p.Exceeded.Error()}}
	}
	return problem{"InterfaceNotCovered", found.describe(p)}
}

func (g gaps) sortedInterfaces() []attachment {
	return slices.SortedFunc(maps.Keys(g), func(a, b attachment) int {
		return cmp.Or(cmp.Compare(a.network, b.network), cmp.Compare(a.ifname, b.ifname))
	})
}

// describe returns the lines of the warning for a policy: one for each interface, and the way out. It returns
// nil if there is no gap.
func (g gaps) describe(p *policy.Policy) (lines []string) {
	if len(g) == 0 {
		return nil
	}
	networks := slices.Clone(p.Exempt)
	for i, a := range g.sortedInterfaces() {
		if i == maxInterfacesNamed {
			lines = append(lines, fmt.Sprintf("the policy does not cover %d more", len(g)-i))
			break
		}
		if !slices.Contains(networks, a.network) {
			networks = append(networks, a.network)
		}
		noun := "pods"
		if len(g[a]) == 1 {
			noun = "pod"
		}
		pods := holder.JoinFirstNames(slices.Sorted(slices.Values(g[a])), maxPodsNamed)
		lines = append(lines, fmt.Sprintf("the policy does not cover %s (network %s) of %s %s", a.ifname, a.network, noun, pods))
	}
	return append(lines, fmt.Sprintf(
		"this traffic bypasses NetworkPolicies: filter it elsewhere, then annotate the policy with %s=%s", policy.ExemptAnnotation, strings.Join(networks, ",")))
}
