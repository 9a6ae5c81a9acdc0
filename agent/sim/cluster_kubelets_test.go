package sim

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube/dra"
)

// Kubelets and runtimes make sandboxes, send ADD, DEL and GC, and report addresses.

// simSandbox is a container's network: interfaces get their addresses one
// after the other, and use them from then on until it dies.
type simSandbox struct {
	container string
	nodeUID   string // of the Node as its agent knew it
	begun     time.Time
	addrs     map[string][]netip.Addr
	// setAside has the addresses that each interface has given up for a conflict.
	setAside map[string][]netip.Addr
}

// whole reports whether every interface has its addresses.
func (s *simSandbox) whole(p *simPod) bool { return s != nil && len(s.addrs) == len(p.interfaces) }

// simDel is an interface of a sandbox that is no more.
type simDel struct {
	node    *simNode
	request cni.AddRequest
}

// kubelet makes one step with one pod: an interface of its sandbox, its
// status, its end.
func (h *sim) kubelet() {
	p := h.some(func(p *simPod) bool { return (p.sticky() || p.feigned) && h.due(p) })
	if p == nil || h.random.IntN(3) == 0 {
		p = h.some(h.due)
	}
	if p != nil {
		h.lookAfter(p)
	}
}

// lookAfter is one step of a kubelet with a pod that is due.
func (h *sim) lookAfter(p *simPod) {
	switch {
	case p.leaving && !p.node.cut() && p.sandbox != nil:
		h.kill(p)
	case p.leaving && !p.node.cut():
		h.gone(p)
	case !p.finished:
		h.nextInterface(p)
	}
}

func (h *sim) due(p *simPod) bool {
	if p.node == nil || p.node.off || p.adding != nil {
		return false
	}
	return p.leaving && !p.node.cut() || !p.sandbox.whole(p) && !p.finished
}

// nextInterface sends the ADD for the next interface of a pod's sandbox.
func (h *sim) nextInterface(p *simPod) {
	a := p.node.agent
	if a == nil || !a.serving || a.process.paused || p.back && a.booted.Before(h.restoredAt) {
		return
	}
	if p.sandbox == nil {
		h.sandboxes++
		p.sandbox = &simSandbox{container: fmt.Sprintf("s%d", h.sandboxes), nodeUID: a.Node.UID, begun: time.Now(), addrs: map[string][]netip.Addr{}}
		h.nameNetns(p.node, p.sandbox.container)
		h.moveNICs(p)
	}
	if p.sandbox.whole(p) {
		h.report(p)
		return
	}
	s, ifname := p.sandbox, p.interfaces[len(p.sandbox.addrs)]
	q, begun := withNetns(a, h.request(p, s.container, ifname)), h.steps
	q.AfterConflict = len(s.setAside[ifname]) > 0
	isWarm := h.isWarm(p, a, q)
	var mine *simOp
	op := h.add(p, q, func(got *cni.AddResult, err error) {
		if p.adding != mine || mine == nil && p.adding != nil {
			return // the runtime has given this ADD up
		}
		p.adding = nil
		if err != nil {
			h.checkServed(p, ifname, err)
			h.checkStartsWithoutAPIServer(p, a, isWarm, err)
			h.addFailed(p)
			h.followAdvice(p, err)
			return
		}
		if h.probe(p, q, got) {
			return
		}
		h.answered(p, s, ifname, got, begun)
		h.checkAnswerIsLogged(p, ifname, got)
		h.report(p)
		h.checkCost(p, mine, isWarm)
	})
	if mine = op; !op.Ended() {
		p.adding = op
	}
}

// request is the ADD for one interface, with the network's pools in one order
// or the other, or in that in which the pod names them.
func (h *sim) request(p *simPod, container, ifname string) *cni.AddRequest {
	n := p.networks[ifname]
	if dra.IsInterface(ifname) {
		return nicRequest(p, n)
	}
	q := &cni.AddRequest{
		ContainerID: container, Interface: ifname,
		Pod:     cni.Pod{Namespace: p.namespace, Name: p.name, UID: p.uid},
		Network: n.name, Plugin: h.plugins[n.name], Link: n.link, Ranges: h.ranges, Chosen: h.ranges.Static(),
	}
	if q.DefaultIPv4Pools, q.DefaultIPv6Pools = p.pools(ifname); !p.named && h.random.IntN(2) == 0 {
		slices.Reverse(q.DefaultIPv4Pools)
	}
	return q
}

// addFailed is the end of a sandbox that could not be made.
func (h *sim) addFailed(p *simPod) {
	p.adding, h.touched.failedAdds[p.identity()] = nil, true
	h.kill(p)
}

// kill ends a pod's sandbox. DELs follow, sooner or later.
func (h *sim) kill(p *simPod) {
	s := p.sandbox
	if s == nil {
		return
	}
	h.logf("sandbox %s of %s is dead", s.container, p.name)
	if h.ended(p, s); !p.fromBefore { // no journal has it, and its kubelet keeps the pod until the sandbox is gone
		h.linger(p, s)
	}
	p.sandbox, p.fromBefore = nil, false
	h.sendDelsOf(p, s)
}

// sendDelsOf has the DELs of a sandbox sent, sooner or later.
func (h *sim) sendDelsOf(p *simPod, s *simSandbox) {
	for _, ifname := range slices.DeleteFunc(slices.Clone(p.interfaces), dra.IsInterface) {
		d := simDel{p.node, *h.request(p, s.container, ifname)}
		h.dels, h.past = append(h.dels, d), append(h.past, d)
	}
}

// tearDown ends a sandbox whose pod stays.
func (h *sim) tearDown() {
	if p := h.some(func(p *simPod) bool { return p.sandbox != nil && p.adding == nil }); p != nil {
		h.kill(p)
	}
}

// report writes a pod's first addresses into its status, or that it has no
// sandbox any more, as its kubelet does as soon as it can, and all addresses of
// one with several interfaces beside it, as Multus does. The interfaces of its last
// sandbox stay there until it has others.
func (h *sim) report(p *simPod) {
	whole := p.sandbox.whole(p)
	if p.node == nil || p.node.off || p.node.cut() || h.away.Load() || p.finished || p.reported == p.sandbox || !whole && p.reported == nil {
		return
	}
	h.update(p, func(pod *corev1.Pod) {
		if p.reported = nil; whole {
			p.reported = p.sandbox
			for _, addr := range slices.Concat(slices.Collect(maps.Values(p.sandbox.addrs))...) {
				p.ranWith[addr] = true
			}
			pod.Status.Phase, pod.Status.PodIPs = corev1.PodRunning, nil
			for _, addr := range p.sandbox.addrs["eth0"] {
				pod.Status.PodIPs = append(pod.Status.PodIPs, corev1.PodIP{IP: addr.String()})
			}
			if len(pod.Status.PodIPs) == 0 {
				pod.Status.PodIPs = []corev1.PodIP{{IP: simElsewhere}}
			}
			pod.Status.PodIP = pod.Status.PodIPs[0].IP
			if len(p.networks.annotations("")) > 0 && !p.withoutMultus && p.annotated != p.sandbox {
				pod.Annotations[nadv1.NetworkStatusAnnot], p.annotated = p.networkStatus(), p.sandbox
			}
		}
		setReady(pod, whole)
	})
}

// networkStatus is what Multus writes on a pod (multi-network specification
// 1.3, section 5).
func (p *simPod) networkStatus() string {
	var statuses []nadv1.NetworkStatus
	if !slices.Contains(p.interfaces, simFirst) {
		statuses = append(statuses, nadv1.NetworkStatus{Name: "calico", Interface: simFirst, Default: true, IPs: []string{simElsewhere}})
	}
	for _, ifname := range slices.DeleteFunc(slices.Clone(p.interfaces), dra.IsInterface) {
		s := nadv1.NetworkStatus{Name: p.networks[ifname].name, Interface: ifname, Default: ifname == "eth0"}
		for _, addr := range p.sandbox.addrs[ifname] {
			s.IPs = append(s.IPs, addr.String())
		}
		statuses = append(statuses, s)
	}
	return simJSON(statuses)
}

// setReady says whether a pod has a sandbox (KEP-3085).
func setReady(pod *corev1.Pod, ready bool) {
	status := corev1.ConditionFalse
	if ready {
		status = corev1.ConditionTrue
	}
	conditions := slices.DeleteFunc(slices.Clone(pod.Status.Conditions), func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReadyToStartContainers
	})
	pod.Status.Conditions = append(conditions, corev1.PodCondition{
		Type: corev1.PodReadyToStartContainers, Status: status, LastTransitionTime: metav1.NewTime(time.Now()),
	})
}

// kubelets is called when time passes. The kubelets report the sandboxes that they could not
// report before, and give up a sandbox that is not whole after two minutes
// (runtimeRequestTimeout).
func (h *sim) kubelets() {
	for _, name := range h.names() {
		p := h.pods[name]
		h.report(p)
		if p.sandbox != nil && !p.sandbox.whole(p) && time.Since(p.sandbox.begun) >= 2*time.Minute {
			h.abandon(p)
		}
	}
}

// deliverDel is a DEL, sooner or later, once, twice or never.
func (h *sim) deliverDel() {
	if len(h.dels) > 0 {
		h.deliver(h.random.IntN(len(h.dels)))
	}
}

// deliver is the i-th DEL.
func (h *sim) deliver(i int) {
	d := h.dels[i]
	a := d.node.agent
	if a == nil || !a.serving || a.process.paused || d.node.off {
		return
	}
	if !h.suffers(troubleDels) || h.random.IntN(5) > 0 {
		h.dels = slices.Delete(h.dels, i, i+1)
	} else {
		h.count("DEL repeated")
	}
	if h.suffers(troubleDels) && h.random.IntN(12) == 0 {
		h.count("DEL never sent")
		return
	}
	h.del(a, d)
}

func (h *sim) del(a *simAgent, d simDel) {
	q := &cni.DelRequest{Attachment: d.request.Attachment}
	var op *simOp
	op = h.begin(a.process, "DEL "+q.ContainerID+" "+q.Interface, func(ctx context.Context) error {
		return a.Del(ctx, q)
	}, func(err error) {
		h.checkReleaseSucceeds(err)
		if op != nil && op.cost.Load() > 0 {
			h.fail("a DEL made %d requests to the API server", op.cost.Load())
		}
	})
}

// checkReleaseSucceeds fails if an agent has answered a DEL or a GC with an error. No fault of its disk is a reason.
func (h *sim) checkReleaseSucceeds(err error) {
	if err != nil {
		h.fail("a sandbox cannot end: %v", err)
	}
}

// giveUp is a runtime that waits no longer for an ADD.
func (h *sim) giveUp() {
	if p := h.some(func(p *simPod) bool { return p.adding != nil }); p != nil {
		h.abandon(p)
	}
}

func (h *sim) abandon(p *simPod) {
	op := p.adding
	h.addFailed(p)
	if op != nil {
		h.logf("%s #%03d is given up", op.process.name, op.n)
		h.count("ADD given up")
		op.cancel()
		h.director.Reap()
	}
}

// addAgain repeats an ADD of a sandbox that runs: it gets the same answer, unless
// the Node was recreated since. Its agent begins with an empty journal, and knows
// of such a sandbox what status and endpoint tell, which may be nothing yet. An
// agent that has heard of its Node lately makes no request.
func (h *sim) addAgain() {
	p := h.some(func(p *simPod) bool {
		return p.sandbox.whole(p) && p.adding == nil && !p.node.off && !p.fromBefore && len(p.interfaces) > 0
	})
	if p == nil || p.node.agent == nil || !p.node.agent.serving || p.node.agent.process.paused {
		return
	}
	s, ifname := p.sandbox, p.interfaces[h.random.IntN(len(p.interfaces))]
	h.count("ADD repeated")
	// The agent of a later Node has to take the address over.
	trusted := p.node.agent.Lessee.Ready() == nil && s.nodeUID == p.node.agent.Node.UID
	var mine *simOp
	op := h.add(p, withNetns(p.node.agent, h.request(p, s.container, ifname)), func(got *cni.AddResult, err error) {
		if p.adding == mine {
			p.adding = nil
		}
		if err != nil || p.sandbox != s || p.hostile() {
			return
		}
		addrs := addressesIn(got)
		if !slices.Equal(addrs, s.addrs[ifname]) && s.nodeUID == p.node.uid(h) && !h.mayLose(p) {
			h.failOrCount("interface %s of %s had %v and is told %v", ifname, s.container, s.addrs[ifname], addrs)
		}
		if trusted && mine != nil && mine.cost.Load() > 0 && !h.allows(machineNeedsTheAPIServer, p.machine != nil) {
			h.failOrCount("the ADD of %s, which has its address, waited for %d requests", p.name, mine.cost.Load())
		}
	})
	if mine = op; !op.Ended() {
		p.adding = op
	}
}

// lateAdd is an ADD of a sandbox that is long dead. The runtime ignores its answer.
func (h *sim) lateAdd() {
	if len(h.past) == 0 {
		return
	}
	d := h.past[h.random.IntN(len(h.past))]
	a := d.node.agent
	if a == nil || !a.serving || a.process.paused || d.node.off {
		return
	}
	h.count("ADD of a dead sandbox")
	q := d.request
	withNetns(a, &q)
	h.begin(a.process, "late ADD "+q.ContainerID+" "+q.Interface, func(ctx context.Context) error {
		_, err := a.Add(metrics.WithRequestCause(ctx, "add"), &q)
		return err
	}, func(error) { h.dels = append(h.dels, d) })
}

// validate is CNI GC: the runtime names the sandboxes there are, while it has
// no ADD under way.
func (h *sim) validate(n *simNode) {
	q := &cni.GCRequest{Network: oneOf(h, simNet(), simStorage()).name, Valid: h.validLeft(n)}
	for _, name := range h.names() {
		p := h.pods[name]
		if p.node != n {
			continue
		}
		if p.adding != nil {
			return
		}
		if p.sandbox != nil {
			for _, ifname := range p.interfaces {
				q.Valid = append(q.Valid, cni.ValidAttachment{ContainerID: p.sandbox.container, Interface: ifname})
			}
		}
	}
	h.alone(n, "GC", func(ctx context.Context, a *simAgent) error {
		return a.GC(ctx, q)
	}, h.checkReleaseSucceeds)
}

func addressesIn(r *cni.AddResult) []netip.Addr {
	var addrs []netip.Addr
	for _, a := range r.Addresses {
		addrs = append(addrs, a.Prefix.Addr())
	}
	return addrs
}
