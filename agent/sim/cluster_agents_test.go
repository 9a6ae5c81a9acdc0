package sim

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/tools/record"
	"k8s.io/client-go/util/workqueue"

	"github.com/holdfast-ipam/holdfast/agent"
	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

// simNode is a machine: its disk outlives the agents, its sandboxes outlive
// all but the machine's power.
type simNode struct {
	name string
	// number is its number for pools with parts.
	number int
	disk   *leasetest.Disk
	// isFull is set while the disk takes no writes.
	isFull      atomic.Bool
	quarantines simQuarantines
	// diskOf is the UID of the node that the journal on the disk is of, empty
	// for none.
	diskOf string
	// fresh is set while the journal may not know of earlier assignments.
	fresh bool
	// off is set while the machine has no power.
	off bool
	// clock is how fast its clock runs, and by how much it is wrong.
	rate   float64
	offset time.Duration
	boots  int
	// registered is when its Node was created.
	registered time.Time
	// address is its own address in a pool, or the zero value.
	address netip.Addr
	agent   *simAgent
	// netns is the runtime's directory of network namespaces.
	netns string
	// memory is the agents' record of the API server's past, and replayed is set while the API server
	// knows all that the journal has.
	memory   restore.State
	replayed atomic.Bool
	token    simToken
	// hasBlocksLeft is set if the replay has had to wait for another node.
	hasBlocksLeft atomic.Bool
	// assignments is what the agents have logged about addresses.
	assignments simAssignments
	// running is the agent's process for the disk, which is another
	// goroutine's.
	running atomic.Pointer[simProcess]
}

// simAgent is a running agent.
type simAgent struct {
	*agent.Stepped
	// netns is the directory of network namespaces that it sees.
	netns    string
	process  *simProcess
	watchers []simWatcher
	pods     *simCache[*corev1.Pod]
	pools    *simCache[*v2beta1.SpiderIPPool]
	reserved *simCache[*v2beta1.SpiderReservedIP]
	writes   *simQueue
	// serving is set when the socket answers, started when the agent has
	// learned its leases.
	serving, started bool
	booted           time.Time
	// heard is when its last heartbeat before an outage began.
	heard time.Time
	// deaf is set when etcd is restored: its watches end. restored is set when the
	// agent has noticed.
	deaf     bool
	restored atomic.Bool
	busy     map[string]bool // what runs once at a time
}

// simQueue is a workqueue that the simulation takes keys from.
type simQueue struct {
	workqueue.TypedRateLimitingInterface[string] // nil
	mu                                           sync.Mutex
	keys                                         []string
}

func (q *simQueue) Add(key string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !slices.Contains(q.keys, key) {
		q.keys = append(q.keys, key)
	}
}

func (q *simQueue) AddAfter(key string, _ time.Duration) { q.Add(key) }

func (q *simQueue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.keys)
}

// take removes the i-th key.
func (q *simQueue) take(i int) string {
	q.mu.Lock()
	defer q.mu.Unlock()
	key := q.keys[i]
	q.keys = slices.Delete(q.keys, i, i+1)
	return key
}

func (h *sim) addNode(name string) *simNode {
	n := &simNode{
		name: name, number: len(h.nodes), rate: []float64{0.8, 1, 1, 1.25}[h.random.IntN(4)],
		offset: time.Duration(h.random.IntN(600)-300) * time.Second,
	}
	n.disk = leasetest.NewDisk(func(w leasetest.DiskWrite) leasetest.DiskFault {
		p := n.running.Load()
		if p.dead.Load() {
			return leasetest.CrashUnsynced
		}
		if n.isFull.Load() {
			return leasetest.Unsynced
		}
		n.quarantines.note(w)
		return h.director.Wait(fmt.Sprintf("%s disk %d", p.name, w.N), simCall{who: p, stage: stageDisk}).disk
	})
	h.nodes = append(h.nodes, n)
	h.emptyNetns(n)
	h.register(n)
	return n
}

// register creates the Node object, as a kubelet does.
func (h *sim) register(n *simNode) {
	node := &corev1.Node{
		Name: n.name, Labels: n.labels(), CreationTimestamp: metav1.NewTime(time.Now()),
		Status: corev1.NodeStatus{
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
			Addresses: []corev1.NodeAddress{
				{Type: corev1.NodeInternalIP, Address: "172.18.0.1"}, {Type: corev1.NodeInternalIP, Address: "fd18::1"},
			},
		},
	}
	if n.registered = time.Now(); n.boots > 0 {
		h.loseDecoys(n)
	}
	h.logf("Node %s is registered with UID %s", n.name, h.api.Put("nodes", node).GetUID())
	n.token = simToken{} // the agent's pod went with the Node before
}

func (h *sim) nodeNamed(name string) *simNode { return h.nodes[name[0]-'a'] }

// object is the Node, nil without one.
func (n *simNode) object(h *sim) *corev1.Node {
	return memapi.Get[*corev1.Node](h.api, "nodes", n.name)
}

func (n *simNode) uid(h *sim) string {
	if node := n.object(h); node != nil {
		return string(node.UID)
	}
	return ""
}

// fit reports whether pods may be bound to the node.
func (n *simNode) fit(h *sim) bool {
	node := n.object(h)
	return node != nil && len(node.Spec.Taints) == 0 && !n.off
}

func (n *simNode) cut() bool { return n.running.Load() != nil && n.running.Load().cut.Load() }

// boot starts an agent. It reads its Node and begins to serve.
func (h *sim) boot(n *simNode) {
	n.boots++
	p := newSimProcess(h.simWorld, fmt.Sprintf("%s%d", n.name, n.boots))
	p.cut.Store(n.cut())
	n.running.Store(p)
	h.renewTokens()
	now := func() time.Time {
		return h.began.Add(n.offset + time.Duration(float64(time.Since(h.began))*n.rate)).Round(0)
	}
	a := &simAgent{process: p, writes: &simQueue{}, busy: map[string]bool{}, booted: time.Now()}
	a.netns = h.seenNetns(n)
	a.Stepped = agent.Step(h.newAgent(n, a, now), h.surround(n, a))
	p.history = a.History
	go func() { a.restored.Store(a.History.Run(p.ctx) != nil) }()
	n.agent = a
	h.begin(p, "meet", func(ctx context.Context) error {
		return h.meet(ctx, n, a)
	}, func(err error) {
		if err != nil {
			h.crash(n) // and it tries again
			return
		}
		a.serving = true
		h.fill(n, a)
		h.begin(p, "start", func(ctx context.Context) error {
			return a.Start(p.ctx)
		}, func(err error) {
			if err != nil {
				h.crash(n)
				return
			}
			a.started = true
		})
	})
}

// newAgent makes an agent as its program does, with the clock and the clients of the simulation.
func (h *sim) newAgent(n *simNode, a *simAgent, now func() time.Time) *agent.Agent {
	d := &daemon.Daemon{
		NodeName: n.name, Namespace: "kube-system",
		Log: h.followAssignments(n, a), Now: now, Kube: h.clients.kube, Events: &record.FakeRecorder{},
		History: restore.New(n.memory, func(m restore.State) error { n.memory = m; return nil }),
		Metrics: &metrics.Program{Registry: prometheus.NewRegistry()},
	}
	var err error
	if d.Cluster, err = cluster.New(h.clients.config, h.clients.http); err != nil {
		h.t.Fatal(err)
	}
	if d.Metadata, err = metadata.NewForConfigAndClient(h.clients.config, h.clients.http); err != nil {
		h.t.Fatal(err)
	}
	d.Kinds = d.Cluster.Kinds()
	config := h.config
	config.RoutedNetwork = cmp.Or(h.routedNetwork(), config.RoutedNetwork)
	return agent.New(d, agent.Options{Options: d.Options, Journal: filepath.Join(h.dir, n.name), NetnsDir: a.netns}, config)
}

// surround gives an agent its caches, and its view into the sandboxes.
func (h *sim) surround(n *simNode, a *simAgent) agent.Surroundings {
	a.pods = newSimCache("pods", func(p *corev1.Pod) bool { return p.Spec.NodeName == n.name })
	own := newSimCache("nodes", func(o *corev1.Node) bool { return o.Name == n.name })
	a.pools = newSimCache("spiderippools", func(*v2beta1.SpiderIPPool) bool { return true })
	a.pods.slim, own.slim, a.pools.slim, a.pools.indexers = agentapi.SlimPod, agentapi.SlimNode, agent.SlimPool, agent.PoolIndexers()
	a.reserved = newSimCache("spiderreservedips", func(*v2beta1.SpiderReservedIP) bool { return true })
	spaces := newSimCache("namespaces", func(*metav1.PartialObjectMetadata) bool { return true })
	a.watchers = []simWatcher{a.pods, own, a.pools, a.reserved, spaces}
	return agent.Surroundings{
		Pods: a.pods.informer(), Node: own.informer(), Pools: a.pools.informer(), ReservedIPs: a.reserved.informer(), Namespaces: spaces.informer(),
		Coordinators:    newSimCache("spidercoordinators", func(*v2beta1.SpiderCoordinator) bool { return true }).informer(),
		FindInSandboxes: func(_ context.Context, addrs []netip.Addr) ([]netip.Addr, error) { return h.findOn(n, addrs), nil },
		WithdrawAddress: func(_ context.Context, at nodenet.Attachment) error { return h.withdrawOn(n, a, at) },
		Boot:            filepath.Base(n.netns),
	}
}

// meet finds out which node this is, and opens the journal, as the agent's method Run does.
func (h *sim) meet(ctx context.Context, n *simNode, a *simAgent) error {
	object, err := a.ReadNode(ctx)
	switch {
	case err == nil:
		a.Node = lease.Node{Name: object.Name, UID: string(object.UID)}
	case n.diskOf != "" && !apierrors.IsNotFound(err):
		a.Node = lease.Node{Name: n.name, UID: n.diskOf}
	default:
		return err
	}
	if n.diskOf != a.Node.UID {
		n.fresh, n.diskOf = true, a.Node.UID
		n.disk.Replace()
	}
	a.process.authenticate(n)
	return a.Open(a.Node, n.disk.Open(), n.fresh, func() error { n.fresh = false; return nil }, a.writes)
}

// fill makes the watches know some state of not long ago.
func (h *sim) fill(n *simNode, a *simAgent) {
	selector := v1alpha1.LesseeLabelPrefix + a.Node.UID
	mine := newSimCache("ipblocks", func(b *v1alpha1.IPBlock) bool { _, ok := b.Labels[selector]; return ok })
	a.WatchBlocks(mine.informer())
	a.watchers = append(a.watchers, mine)
	for _, w := range a.watchers {
		version := h.api.Version()
		if !h.calm && h.suffers(troubleCaches) {
			version -= min(version, uint64(h.random.IntN(8)))
		}
		w.begin(h.api, max(version, h.founded))
	}
}

// crash ends an agent. What it has sent may still come in.
func (h *sim) crash(n *simNode) {
	if n.agent == nil {
		return
	}
	p := n.agent.process
	h.saveOrLoseHistory(n)
	h.logf("%s is no more", p.name)
	n.agent = nil
	p.dead.Store(true)
	p.end()
	for _, g := range h.director.Waiting() {
		if g.Call.who == p && g.Call.stage == stageDisk {
			h.pass(g)
		}
	}
	n.disk.Crash()
	h.director.Reap()
	for _, name := range h.names() {
		if pod := h.pods[name]; pod.adding != nil && pod.adding.process == p {
			h.addFailed(pod)
		}
	}
}

// alone runs something on an agent that runs once at a time.
func (h *sim) alone(n *simNode, what string, run func(context.Context, *simAgent) error, finish func(error)) {
	a := n.agent
	if a == nil || !a.serving || a.process.paused || a.busy[what] {
		return
	}
	a.busy[what] = true
	h.begin(a.process, what, func(ctx context.Context) error { return run(ctx, a) }, func(err error) {
		a.busy[what] = false
		if finish != nil {
			finish(err)
		}
	})
}

// beat is a heartbeat; an agent whose node is another one ends.
func (h *sim) beat(n *simNode) {
	h.alone(n, "heartbeat", func(ctx context.Context, a *simAgent) error {
		return a.Beat(ctx)
	}, func(err error) {
		if err != nil {
			h.crash(n)
		}
	})
}

func (h *sim) upkeep(n *simNode) {
	h.checkDisk(n)
	if n.agent != nil && n.agent.started {
		h.alone(n, "upkeep", func(ctx context.Context, a *simAgent) error { return a.ReconcileLeases(ctx) }, nil)
	}
}

func (h *sim) findLeaks(n *simNode) {
	if n.agent != nil && n.agent.started {
		h.alone(n, "leaks", func(ctx context.Context, a *simAgent) error { return a.FindLeaks(ctx) }, nil)
	}
}

func (h *sim) findLost(n *simNode) {
	if n.agent != nil && n.agent.started {
		h.alone(n, "lost blocks", func(ctx context.Context, a *simAgent) error { return a.ResyncBlocks(ctx) }, nil)
	}
}

func (h *sim) mendEndpoints(n *simNode) {
	if n.agent != nil && n.agent.started {
		h.alone(n, "endpoints", func(_ context.Context, a *simAgent) error { a.Endpoints.EnqueueOutdated(); return nil }, nil)
	}
}

// listEndpoints has an agent list its endpoints soon, as it does every hour or two.
func (h *sim) listEndpoints(n *simNode) {
	if !h.calm && h.suffers(troubleCaches) {
		h.api.FallBehind(uint64(h.random.IntN(8)))
	}
	if n.agent != nil && n.agent.Endpoints != nil {
		n.agent.Endpoints.EnqueueRelist()
	}
}

// writeEndpoint writes one endpoint that is due, and again after an error.
func (h *sim) writeEndpoint(n *simNode) {
	a := n.agent
	if a == nil || !a.started || a.process.paused || a.writes.Len() == 0 || a.busy["endpoint"] || h.trouble == troubleWrites && n == h.victim {
		return
	}
	next := 0 // in order after the faults, so that one that fails again and again starves no other
	if !h.inOrder {
		next = h.random.IntN(a.writes.Len())
	}
	key := a.writes.take(next)
	h.alone(n, "endpoint", func(ctx context.Context, a *simAgent) error { return a.Endpoints.Write(ctx, key) }, func(err error) {
		if err != nil {
			a.writes.Add(key)
		}
	})
}

// hear lets one of an agent's watches go on, of those that are behind.
func (h *sim) hear(n *simNode) {
	a := n.agent
	if a == nil || !a.serving || a.process.paused || a.deaf {
		return
	}
	var of []simWatcher
	for _, w := range a.watchers {
		if w.waits() || w.behind(h.api) > 0 && !n.cut() && !h.away.Load() {
			of = append(of, w)
		}
	}
	if len(of) == 0 {
		return
	}
	w := of[h.random.IntN(len(of))]
	if behind := w.behind(h.api); behind > 0 && !n.cut() && !h.away.Load() {
		w.hear(h.api, 1+h.random.IntN(behind))
	}
	h.notify(n, w)
}

// relist begins one of an agent's watches again.
func (h *sim) relist(n *simNode) {
	a := n.agent
	if a == nil || !a.serving || n.cut() || h.away.Load() || a.deaf {
		return
	}
	w := a.watchers[h.random.IntN(len(a.watchers))]
	h.logf("%s lists %s anew", a.process.name, w.name())
	h.count("relist")
	w.relist(h.api)
	h.notify(n, w)
}

// notify lets the handlers of a watch hear what they have not heard of, one
// thing after the other.
func (h *sim) notify(n *simNode, w simWatcher) {
	if !w.waits() {
		return
	}
	h.alone(n, "notice of "+w.name(), func(context.Context, *simAgent) error {
		for notice := w.next(); notice != nil; notice = w.next() {
			notice()
		}
		return nil
	}, nil)
}

// add is an ADD for an interface of a sandbox.
func (h *sim) add(p *simPod, q *cni.AddRequest, finish func(*cni.AddResult, error)) *simOp {
	var got *cni.AddResult
	a := p.node.agent
	return h.begin(a.process, fmt.Sprintf("ADD %s %s of %s", q.ContainerID, q.Interface, q.Pod.Name), func(ctx context.Context) (err error) {
		got, err = a.Add(metrics.WithRequestCause(ctx, "add"), q)
		return err
	}, func(err error) { finish(got, err) })
}
