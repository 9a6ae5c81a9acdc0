package sim

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

// A runtime keeps a name for the network namespace of each sandbox, in a directory that is new
// after each boot. The interfaces live as long as the name: some plugins call the IPAM before
// they remove theirs, so a DEL says nothing. A sandbox lives on if its pod is deleted by force.
//
// An agent sees the runtime's directory, another one that is empty, or none.

// simLeft is a sandbox that its pod has lost, and that still has interfaces.
type simLeft struct {
	pod     *simPod
	sandbox *simSandbox
	since   time.Time
	// forced is set if the pod was deleted by force, and its containers run on.
	forced bool
}

const (
	// simLingers is how long interfaces are left at most: less than a cool-down by any clock.
	simLingers = 2 * time.Second
	// simGrace is how long containers run on at most where no agent sees their sandbox.
	simGrace = 30 * time.Second
)

// emptyNetns gives a machine the directory that it has after a boot.
func (h *sim) emptyNetns(n *simNode) {
	n.netns = h.directory()
}

func (h *sim) directory() string {
	dir, err := os.MkdirTemp(h.dir, "netns")
	if err != nil {
		h.t.Fatal(err)
	}
	return dir
}

// seenNetns returns the directory that an agent finds where the runtime's should be.
func (h *sim) seenNetns(n *simNode) string {
	switch {
	case !h.suffers(troubleNetns) || h.calm || h.random.IntN(5) > 0:
		return n.netns
	case h.random.IntN(2) == 0:
		h.count("agent sees another directory")
		return h.directory()
	}
	h.count("agent sees no directory")
	return ""
}

// nameNetns makes the name of a new sandbox.
func (h *sim) nameNetns(n *simNode, container string) {
	if err := os.WriteFile(filepath.Join(n.netns, container), nil, 0o600); err != nil {
		h.t.Fatal(err)
	}
}

// withNetns completes an ADD: runtime and agent have the directory at the same path.
func withNetns(a *simAgent, q *cni.AddRequest) *cni.AddRequest {
	q.Netns = filepath.Join(a.netns, q.ContainerID)
	return q
}

// linger leaves the interfaces of a sandbox for a moment whose containers have ended.
func (h *sim) linger(p *simPod, s *simSandbox) {
	l := &simLeft{pod: p, sandbox: s, since: time.Now()}
	if h.left = append(h.left, l); h.calm || p.node.off {
		h.vanish(l)
	}
}

// vanish is the end of a sandbox that was left.
func (h *sim) vanish(l *simLeft) {
	h.left = slices.DeleteFunc(h.left, func(o *simLeft) bool { return o == l })
	if l.forced {
		h.logf("sandbox %s of %s ends after its pod", l.sandbox.container, l.pod.name)
		h.ended(l.pod, l.sandbox)
		h.sendDelsOf(l.pod, l.sandbox)
	}
	err := os.Remove(filepath.Join(l.pod.node.netns, l.sandbox.container))
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the machine has booted since
		h.t.Fatal(err)
	}
}

// vanishSome goes on with the end of one of the sandboxes that were left: a runtime sends the
// DELs first.
func (h *sim) vanishSome() {
	if len(h.left) == 0 {
		return
	}
	l := h.left[h.random.IntN(len(h.left))]
	if h.isPredecessor(l) && h.random.IntN(8) > 0 {
		return // Most of them meet their successor.
	}
	i := slices.IndexFunc(h.dels, func(d simDel) bool { return d.request.ContainerID == l.sandbox.container })
	if i < 0 || h.random.IntN(8) == 0 {
		h.vanish(l)
		return
	}
	h.deliver(i)
}

// vanishWithin ends the sandboxes that are not left for so long.
func (h *sim) vanishWithin(d time.Duration) {
	for _, l := range slices.Clone(h.left) {
		since, lasts := l.since, simLingers
		if l.forced {
			a := l.pod.node.agent
			if a == nil || a.netns == l.pod.node.netns {
				continue
			}
			if lasts = simGrace; a.booted.After(since) {
				since = a.booted
			}
		}
		if time.Since(since)+d >= lasts {
			h.vanish(l)
		}
	}
}

// vanishAt ends all sandboxes that were left on a machine.
func (h *sim) vanishAt(n *simNode) {
	for _, l := range slices.Clone(h.left) {
		if l.pod.node == n {
			h.vanish(l)
		}
	}
}

// outlived reports whether a sandbox of a machine runs on without its pod.
func (h *sim) outlived(n *simNode) bool {
	return slices.ContainsFunc(h.left, func(l *simLeft) bool { return l.forced && l.pod.node == n })
}

// validLeft returns the attachments of a machine's sandboxes that run on without their pods.
func (h *sim) validLeft(n *simNode) (valid []cni.ValidAttachment) {
	for _, l := range h.left {
		for ifname := range l.sandbox.addrs {
			if l.forced && l.pod.node == n {
				valid = append(valid, cni.ValidAttachment{ContainerID: l.sandbox.container, Interface: ifname})
			}
		}
	}
	return valid
}

// deleteByForce deletes a stateless pod whose containers the runtime cannot end, where the
// agent has seen the sandbox: elsewhere the time decides.
func (h *sim) deleteByForce() {
	p := h.some(func(p *simPod) bool {
		return !p.sticky() && !p.hostile() && !p.restored && h.isSeenByItsAgent(p)
	})
	if p != nil {
		h.outlive(p)
	}
}

// isSeenByItsAgent reports whether a pod runs, and the journal has its sandbox with the network namespace, and no other.
func (h *sim) isSeenByItsAgent(p *simPod) bool {
	return !p.finished && p.adding == nil && p.sandbox.whole(p) && p.sandbox.nodeUID == p.node.uid(h) &&
		!slices.ContainsFunc(p.node.disk.Entries(), func(e lessee.Entry) bool {
			return e.Owner.PodUID == p.uid && (e.State != lessee.Assigned || e.Container != p.sandbox.container || len(e.Others) > 0 || len(e.Netns) == 0)
		})
}

// outlive removes the object of a pod whose containers run on.
func (h *sim) outlive(p *simPod) {
	h.logf("pod %s is deleted by force", p.name)
	h.count("sandbox outlives its pod")
	h.left = append(h.left, &simLeft{pod: p, sandbox: p.sandbox, since: time.Now(), forced: true})
	h.gone(p)
}

// checkLeft fails if a pod uses an address that a sandbox of another one still has.
func (h *sim) checkLeft(holders map[netip.Addr]*simPod) {
	for _, l := range h.left {
		for ifname, addrs := range l.sandbox.addrs {
			for _, addr := range addrs {
				if other := holders[addr]; other != nil && other.name != l.pod.name && !h.mayShare(other, l.pod) {
					h.fail("%s is used by %s, and %s of %s still has it on %s", addr, other.name, l.sandbox.container, l.pod.name, ifname)
				}
			}
		}
	}
}

// findOn is the container node-network, which searches the sandboxes of a machine.
func (h *sim) findOn(n *simNode, addrs []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(addr netip.Addr) bool {
		isLeft := slices.ContainsFunc(h.left, func(l *simLeft) bool { return l.pod.node == n && (&simPod{sandbox: l.sandbox}).uses(addr) })
		return !isLeft && !slices.ContainsFunc(h.running(), func(p *simPod) bool { return p.node == n && p.uses(addr) && !p.awaitsNIC() })
	})
}
