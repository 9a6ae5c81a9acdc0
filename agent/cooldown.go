package agent

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// coolDownShortener finds released addresses that may be reused before their cool-down ends. Two conditions must
// both hold: the node holds no spare addresses of the address's pool, and the network namespaces of the
// address's sandboxes are gone. A CNI DEL alone does not prove that an address is unused, because some
// plugins call the IPAM before they remove the interface. The runtime removes the network namespace some
// milliseconds later.
type coolDownShortener struct {
	pods *agentapi.Pods
	// netns is empty if every address cools down for the full time.
	netns netnsDir
}

// newCoolDownShortener ends no cool-down early if the administrator has configured a longer one than the default.
func newCoolDownShortener(p *agentapi.Pods, netns netnsDir, c *daemon.Config) coolDownShortener {
	if c.CoolDown.Duration > daemon.DefaultConfig().CoolDown.Duration {
		netns = netnsDir{}
	}
	return coolDownShortener{pods: p, netns: netns}
}

// entriesReusableNow returns the entries whose addresses may go to another pod now, before their cool-down ends.
func (r *coolDownShortener) entriesReusableNow(entries []lessee.Entry, recent []lessee.Pool) []lessee.Entry {
	return slices.DeleteFunc(entries, func(e lessee.Entry) bool {
		if !r.mayEndCoolDownEarly(&e, recent) {
			return true
		}
		for _, found := range e.Netns {
			if r.netns.existenceOfSandbox(found) != sandboxGone {
				return true
			}
		}
		return false
	})
}

// mayEndCoolDownEarly reports whether a released address may be reused as soon as its sandboxes are gone,
// without the full cool-down. The result is false while the address's pod is live, because the pod's next
// sandbox gets the address again.
func (r *coolDownShortener) mayEndCoolDownEarly(e *lessee.Entry, recent []lessee.Pool) bool {
	scarce := func(p lessee.Pool) bool { return isScarce(p) && p.Ranges.Contains(e.Addr) }
	return r.netns.path != "" && e.AwaitsSandbox() && slices.ContainsFunc(recent, scarce) &&
		!r.pods.IsLive(cni.Pod{Namespace: e.Namespace, Name: e.PodName(), UID: e.Owner.PodUID})
}
