package node

import (
	"slices"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/daemon"
	"github.com/holdfast-ipam/holdfast/lease"
)

// earlyCoolDown finds released addresses that may be reused before their cool-down ends. Two conditions must
// both hold: the node holds no spare addresses of the address's pool, and the network namespaces of the
// address's sandboxes are gone. A CNI DEL alone does not prove that an address is unused, because some
// plugins call the IPAM before they remove the interface. The runtime removes the network namespace some
// milliseconds later.
type earlyCoolDown struct {
	pods *podCache
	// netns is empty if the administrator wants every address to cool down for the full time.
	netns netnsDir
}

// newEarlyCoolDown returns an [earlyCoolDown]. If the administrator has configured a longer cool-down than
// the default, no cool-down ends early.
func newEarlyCoolDown(p *podCache, netns netnsDir, c *daemon.Config) earlyCoolDown {
	if c.CoolDown.Duration > daemon.DefaultConfig().CoolDown.Duration {
		netns = ""
	}
	return earlyCoolDown{pods: p, netns: netns}
}

// filterReusable returns the entries whose addresses may go to another pod now, before their cool-down ends.
func (r *earlyCoolDown) filterReusable(entries []lease.Entry, recent []lease.Pool) []lease.Entry {
	return slices.DeleteFunc(entries, func(e lease.Entry) bool {
		if !r.mayEndEarly(&e, recent) {
			return true
		}
		for _, found := range e.Netns {
			if r.netns.stateOf(found) != sandboxGone {
				return true
			}
		}
		return false
	})
}

// mayEndEarly reports whether a released address may be reused as soon as its sandboxes are gone, without the
// full cool-down. The result is false while the address's pod is live, because the pod's next sandbox gets
// the address again.
func (r *earlyCoolDown) mayEndEarly(e *lease.Entry, recent []lease.Pool) bool {
	scarce := func(p lease.Pool) bool { return p.Plenty == 0 && p.Ranges.Contains(e.Addr) }
	return r.netns != "" && e.AwaitsSandbox() && slices.ContainsFunc(recent, scarce) &&
		!r.pods.isLive(cni.Pod{Namespace: e.Namespace, Name: e.PodName(), UID: e.Owner.PodUID})
}
