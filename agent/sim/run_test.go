package sim

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/ipam/ipamkeys"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/internal/testing/policytest"
	"github.com/holdfast-ipam/holdfast/lease"
	"github.com/holdfast-ipam/holdfast/lease/leasetest"
)

// Size of a run.
const (
	simSteps      = 1500
	simNodes      = 3
	simStateless  = 5
	simReplicas   = 3
	simOperations = 10
	simNamespace  = "default"
)

// simClients reach the API server of whatever run a request belongs to.
type simClients struct {
	config *rest.Config
	http   *http.Client
	kube   *kube.Clients
	// policies and webhooks are the chart's.
	policies policytest.Policies
	webhooks []policytest.Webhook
	schemas  memapi.Schemas
	// seedsRepeat is set if the test is linked by tools/fixed-runtime.
	seedsRepeat bool
}

// simFeatures are the features that a run plays beside StatefulSets, stateless pods and static addresses.
type simFeatures struct {
	networks, group, machines, claims, parts, nics, deletions, tenant, exports, renumbers, subnets, racks, names, duties, hosts bool
}

// drawFeatures chooses the features of a run. The pools are small, so a run with all of them would mostly wait.
func (h *sim) drawFeatures() {
	draw := func(oneIn int) bool { return h.random.IntN(oneIn) == 0 }
	h.plays = simFeatures{
		networks: draw(3), group: draw(8), machines: draw(3), claims: draw(2), parts: draw(5), nics: draw(5), deletions: draw(3), tenant: draw(3),
		exports: h.seed%3 == 2, renumbers: h.seed%5 == 1, subnets: h.seed%4 == 2,
		racks: draw(3), names: draw(2), duties: draw(3), hosts: draw(3),
	}
	if draw(4) {
		h.config.StatefulSetPoolChange = daemon.PoolChangeSwitchesAddress
	}
	// A resync would hide a missed event. Only the owners that the controller does not watch depend on it.
	if hasOperator := h.seed%4 == 1; !hasOperator && !h.plays.machines && !h.plays.tenant {
		h.config.GC.Interval.Duration = 24 * time.Hour
	}
	h.logf("the run plays %+v in the mode %s, and statefulSetPoolChange is %s", h.plays, h.mode, h.config.StatefulSetPoolChange)
}

func newSimClients(t *testing.T) *simClients {
	c := &simClients{http: &http.Client{Transport: simLink{}}, seedsRepeat: isRuntimeFixed(t)}
	c.config = cluster.NewRESTConfig(&rest.Config{Host: "http://api"}, "simulation")
	var err error
	if c.kube, err = kube.New(c.config, c.http); err != nil {
		t.Fatal(err)
	}
	if c.policies, err = policytest.Chart(); err != nil {
		t.Fatal(err)
	}
	if c.webhooks, err = policytest.ChartWebhooks(); err != nil {
		t.Fatal(err)
	}
	if c.schemas, err = memapi.LoadSchemas(); err != nil {
		t.Fatal(err)
	}
	return c
}

// sim is one run.
type sim struct {
	*simWorld
	t       *testing.T
	seed    uint64
	mode    simMode
	random  *rand.Rand
	clients *simClients
	config  daemon.Config
	observe *cluster.Client

	// dir has the directories of the machines' network namespaces.
	dir         string
	left        []*simLeft
	wire        simWire
	nodes       []*simNode
	controllers []*simController
	// pace is the most calls of controllers that go on before one step.
	pace     int
	sets     []*simSet
	plays    simFeatures
	machines []*simMachine
	// plugins has the main plugin of each network whose ADDs name one.
	plugins map[string]string
	// subnets is nil unless the run plays subnets.
	subnets *simSubnets
	// claimed has the claim that has an address.
	claimed map[netip.Addr]simClaim
	// named has the workload for which each free address is kept, and formers the identities that were released.
	named   map[netip.Addr]lease.Workload
	formers map[netip.Addr]simFormer
	// uninjected is the name of a pod that the webhook will miss.
	uninjected string
	// undone is set if the last deletion of the pool storage was taken back. undoneInTerm counts the
	// leaders that had ended by then, and undoneAfterMisses the writes that the webhook had missed.
	undone                          bool
	undoneInTerm, undoneAfterMisses int
	// strangers are the pods that have an address from before Holdfast.
	strangers []*simStranger
	// founded is the first version in which the namespaces and pools are there.
	founded uint64
	pods    map[string]*simPod
	created int
	// home is the address of each identity and family that was answered to
	// it, as long as its StatefulSet has wanted it ever since.
	home map[simPlace]simHome
	// lastNetworks are the networks of an identity's last pod. rehomed is set if they have ever changed, and visited has
	// each identity with each network that it was in.
	lastNetworks     map[string]simTemplate
	rehomed, visited map[string]bool
	// untold is the UID of the pod whose endpoint a user has deleted last, by
	// its name.
	untold map[string]string
	// orphaned has the identity of each address whose endpoint went with its owner, until an endpoint names it again.
	orphaned map[netip.Addr]string
	// lastAnswers are those to pods of identities.
	lastAnswers map[netip.Addr]simAnswered
	// ranges are the keys of a former IPAM in all networks.
	ranges ipamkeys.Ranges
	// linkless has the identity of each address whose record lacks the link, or of which a restore has left only the pin.
	linkless map[netip.Addr]string
	// lastRecords has what an endpoint has said last of each of its addresses.
	lastRecords map[simRecorded][]byte
	// noted is the last retention that the endpoint of an identity had, by its name.
	noted map[string]simNote
	// retained are the identities that keep their addresses, until they have them again.
	retained map[string]bool
	promised map[netip.Addr]simPromise
	// awaited has the version of the endpoint that awaits each pinned address. fromBackup has the UIDs of Velero's pods.
	awaited    map[netip.Addr]string
	fromBackup map[string]bool
	// requested has the earlier addresses that exports and backups name, as long as they are free.
	requested map[simPlace]simHome
	// renumbered has the identity that may give up each address, until it has done so. From then on, replaced has it.
	renumbered, replaced map[netip.Addr]string
	dels                 []simDel
	past                 []simDel // attachments of sandboxes that are no more
	ops                  []*simOp
	// opsBegun and sandboxes count.
	opsBegun, sandboxes int

	// rate is how many of a hundred calls meet a fault, if they are of a kind that suffers.
	rate int
	// trouble is the lasting fault of the mode one, and victim the node that a fault of one node strikes.
	trouble simTrouble
	victim  *simNode
	touched simTouched
	// moving has the rack that an identity's next pod avoids. misspelt is the name of a pod that will have an invalid annotation.
	moving   map[string]string
	misspelt string
	// upgrades has the nodes whose agents are yet to be replaced.
	upgrades []*simNode
	// leader is the controller that has led without a hindrance since ledSince.
	leader   *simProcess
	ledSince time.Time
	calm     bool
	// inOrder is set when nothing is broken any more.
	inOrder bool
	acts    []simAction
	moods   map[string]int

	// every has all pods that there ever were, by UID. The others are for [sim.restoreEtcd].
	every      map[string]*simPod
	orphans    []*simPod
	setBacks   int
	restoredAt time.Time
	blocks     map[string]lease.Block // by name@version
	history    []simEvent
	checked    simMoment
	failed     bool
}

// simMoment is how much had changed of objects, and of what sandboxes have.
type simMoment struct {
	version uint64
	events  int
}

// simOp is a call of an agent that is under way.
type simOp struct {
	*leasetest.Operation
	n       int
	process *simProcess
	cancel  context.CancelFunc
	cost    *atomic.Int64
}

// newSim returns a run without a cluster.
func newSim(t *testing.T, seed uint64, clients *simClients) *sim {
	h := &sim{
		simWorld: &simWorld{director: &simDirector{}, api: memapi.New(clients.schemas), began: time.Now(), faults: map[string]int{}},
		t:        t, dir: t.TempDir(), seed: seed, random: rand.New(rand.NewPCG(seed, 1)), clients: clients,
		config: daemon.DefaultConfig(),
		pods:   map[string]*simPod{}, home: map[simPlace]simHome{}, untold: map[string]string{}, orphaned: map[netip.Addr]string{}, linkless: map[netip.Addr]string{},
		lastAnswers: map[netip.Addr]simAnswered{}, noted: map[string]simNote{}, retained: map[string]bool{}, moods: map[string]int{},
		blocks: map[string]lease.Block{}, every: map[string]*simPod{}, lastRecords: map[simRecorded][]byte{},
		claimed: map[netip.Addr]simClaim{}, lastNetworks: map[string]simTemplate{}, rehomed: map[string]bool{}, visited: map[string]bool{},
	}
	h.fromBackup, h.renumbered, h.replaced = map[string]bool{}, map[netip.Addr]string{}, map[netip.Addr]string{}
	h.named, h.formers = map[netip.Addr]lease.Workload{}, map[netip.Addr]simFormer{}
	h.requested, h.promised = map[simPlace]simHome{}, map[netip.Addr]simPromise{}
	h.touched, h.moving, h.wire = newSimTouched(), map[string]string{}, newSimWire()
	h.config.StableOwners = &identity.StablePodOwnerKinds{simOwner()}
	h.api.Define(simOwner().Resource, memapi.Kind{APIVersion: simOwner().APIVersion, Kind: simOwner().Kind, Empty: &appsv1.StatefulSet{}})
	h.api.Mutate, h.api.Validate, h.api.NoStreamingLists = h.mutate, h.admit, h.random.IntN(3) == 0
	h.api.KeepsDeletedPods = true
	h.pace = oneOf(h, 2, 6, 20)
	var err error
	if h.observe, err = cluster.New(clients.config, clients.http); err != nil {
		t.Fatal(err)
	}
	return h
}

// drawMoods chooses what happens often in a run: see Groce and others, "Swarm Testing" (ISSTA 2012).
func (h *sim) drawMoods() {
	if h.rate = oneOf(h, 0, 3, 10, 25); h.mode == modeOne {
		h.rate = oneOf(h, 10, 25)
	}
	h.drawFeatures()
	h.acts = slices.Concat(h.actions(), h.diskActions(), h.everydayActions(), h.featureActions())
	for _, a := range h.acts {
		h.moods[a.name] = []int{0, 0, 1, 1, 3}[h.random.IntN(5)]
		if a.featured {
			h.moods[a.name] = max(h.moods[a.name], 1)
		}
		if a.needed {
			h.moods[a.name] = 1
		}
		if h.mode == modeOne && a.fault {
			h.moods[a.name] = 0
		}
	}
}

// fail notes a violation of what holds under any faults. The run ends with it.
func (h *sim) fail(format string, args ...any) {
	if h.failed {
		return
	}
	h.failed = true
	h.t.Errorf("seed %d: %s", h.seed, fmt.Sprintf(format, args...))
	h.logf("VIOLATION: "+format, args...)
	h.logf("the state is:\n%s", h)
}

// begin starts an operation; finish hears of its end in the director's turn.
func (h *sim) begin(p *simProcess, name string, run func(ctx context.Context) error, finish func(error)) *simOp {
	h.opsBegun++
	h.tick()
	op := &simOp{n: h.opsBegun, process: p, cost: &atomic.Int64{}}
	ctx := context.WithValue(p.ctx, simCost{}, op.cost)
	ctx, op.cancel = context.WithCancel(ctx)
	h.ops = append(h.ops, op)
	h.logf("%s #%03d begins: %s", p.name, op.n, name)
	op.Operation = h.director.Begin(func() (end func()) {
		deepStack(-1)
		err := run(ctx)
		return func() {
			op.cancel()
			h.ops = slices.DeleteFunc(h.ops, func(o *simOp) bool { return o == op })
			if p.dead.Load() {
				return // no agent hears of it
			}
			h.logf("%s #%03d ends: %s: %v", p.name, op.n, name, err)
			finish(err)
		}
	})
	h.director.Reap()
	return op
}

// deepStack makes a goroutine's stack as deep as requests and their decoders
// need it, for which it is enough to be called. Grown little by little it took a
// tenth of the time.
//
//go:noinline
func deepStack(i int) byte {
	if i < 0 {
		return 0
	}
	var deep [24 << 10]byte
	return deep[i]
}

// ready returns the gates that may be opened now, either of the controllers or of the agents. A request whose sender
// has given up counts as an agent's, so that it may be very late.
func (h *sim) ready(ofControllers bool) []*simGate {
	return slices.DeleteFunc(h.director.Waiting(), func(g *simGate) bool {
		isAbandoned := g.Call.stage == stageLate || g.Call.who.dead.Load() && g.Call.write
		return g.Call.isHeld() || (g.Call.who.isController && !isAbandoned) != ofControllers
	})
}

// step lets a call go on, or begins something new.
func (h *sim) step() {
	h.moveControllers()
	h.followDeletions()
	h.steps++
	h.restartAgents()
	h.noteLeader()
	gates := h.ready(false)
	if len(gates) > 0 && (h.director.Running() >= simOperations || h.random.IntN(4) > 0) {
		g := gates[h.random.IntN(len(gates))]
		if (g.Call.stage == stageLate || g.Call.who.dead.Load()) && h.random.IntN(6) > 0 {
			g = gates[h.random.IntN(len(gates))] // most that is late is very late
		}
		h.pass(g)
		return
	}
	h.act()
}

// pass lets a call go on, with a fault now and then.
func (h *sim) pass(g *simGate) {
	v := simVerdict{}
	switch {
	case h.calm:
	case g.Call.stage == stageDisk && g.Call.who.dead.Load():
		v.disk = []leasetest.DiskFault{leasetest.CrashUnsynced, leasetest.CrashSynced}[h.random.IntN(2)]
	case g.Call.stage == stageEvents:
		if v.oneEvent = h.random.IntN(3) == 0; h.random.IntN(500) < h.rateOf(g.Call) {
			v.fault = oneOf(h, faultBroken, faultExpired)
			h.count(v.fault.String())
		}
	case h.random.IntN(100) >= h.rateOf(g.Call):
	case g.Call.stage == stageDisk:
		v.disk = []leasetest.DiskFault{leasetest.Unsynced, leasetest.SyncedFailed}[h.random.IntN(2)]
		h.count([]string{"", "disk write failed", "disk write stored and failed"}[v.disk])
	case g.Call.stage == stageRequest:
		v.fault = []simFault{
			faultConflict, fault429, fault500, fault504, faultLost, faultAnswerLost, faultLate, faultLate,
		}[h.random.IntN(8)]
		if !g.Call.write && (v.fault == faultConflict || v.fault == faultLate) {
			v.fault = faultLost
		}
		h.count(v.fault.String())
	}
	h.open(g, v)
	h.director.Reap()
}

func (h *sim) open(g *simGate, v simVerdict) {
	if note := faultNote(v); note != "" || g.Call.isWorthALine() {
		h.logf("    %s%s", g.Key, note)
	}
	h.tick()
	h.director.Pass(g, v)
}

// tick makes every timer that is set from now on differ from those set before:
// in which order timers of one moment fire, the testing clock leaves to chance.
func (h *sim) tick() {
	time.Sleep(time.Nanosecond)
	synctest.Wait()
}

func faultNote(v simVerdict) string {
	switch {
	case v.fault != faultNone:
		return ", fault: " + v.fault.String()
	case v.disk != leasetest.Synced:
		return fmt.Sprintf(", fault: disk %d", v.disk)
	}
	return ""
}

// simPatience is how many seconds calls may go on after the faults have ended. The token of an agent whose Node was
// replaced follows within ten minutes.
const simPatience = 700

// simMostCalls is how many calls may go on before the simulation's next move.
const simMostCalls = 100 * simPatience

// drain lets everything that is under way come to its end. If the calls do not end, the run fails, and its
// processes are ended.
func (h *sim) drain() {
	h.calm = true
	for seconds, calls := 0, 0; ; {
		if seconds > simPatience || calls > simMostCalls {
			h.fail("calls do not come to an end")
			h.endProcesses()
		}
		isHeldByScenario := func(g *simGate) bool { return h.inOrder && g.Call.isHeld() }
		if gates := slices.DeleteFunc(h.director.Waiting(), isHeldByScenario); len(gates) > 0 {
			h.pass(gates[0])
			calls++
			continue
		}
		h.director.Reap()
		if h.director.Running() == 0 {
			return
		}
		h.flow(time.Second) // a goroutine waits for a timer
		h.renewTokens()
		if seconds++; h.inOrder {
			h.goOn()
		}
	}
}

// endProcesses ends all agents and controllers.
func (h *sim) endProcesses() {
	for _, n := range h.nodes {
		h.crash(n)
	}
	for _, c := range h.controllers {
		h.crashController(c)
	}
}

// goOn is what goes on by itself every second: agents start anew after a restore, watches catch up, and agents
// give up what they do not use.
func (h *sim) goOn() {
	h.restartAgents()
	for _, n := range h.nodes {
		if a := n.agent; a != nil && a.serving {
			for _, w := range a.watchers {
				w.hear(h.api, math.MaxInt)
				h.notify(n, w)
			}
			h.upkeep(n)
			if a.Node.UID != n.uid(h) {
				h.beat(n) // The heartbeat ends the agent of a replaced Node, because the API server refuses its writes.
			}
		}
	}
}

// pause lets time pass: synctest's. The controllers work meanwhile. While there are faults, their calls of the last
// seconds wait, and so meet those of the agents.
func (h *sim) pause(d time.Duration) {
	h.vanishWithin(d)
	h.endOrphans(d)
	var last time.Duration
	if !h.calm {
		last = min(d, oneOf(h, time.Second, 4*time.Second))
	}
	h.flow(d - last)
	time.Sleep(last)
	h.renewTokens()
	h.director.Reap()
	h.followDeletions()
	h.kubelets()
}

// String is the state of everything.
func (h *sim) String() string {
	var s strings.Builder
	for _, b := range h.storedBlocks() {
		fmt.Fprintf(&s, "%s@%s leases %v pins %v named %v former %v\n", b.Name(), b.Version, b.Leases, b.Pins, b.Namings, b.Formers)
	}
	for _, e := range h.storedEndpoints() {
		fmt.Fprintf(&s, "endpoint %s@%s of uid %s on %s sticky %t: %v\n", e.Pod, e.Version, e.PodUID, e.Node, e.Sticky, describe(e.Addresses))
	}
	for _, n := range h.nodes {
		fmt.Fprintf(&s, "node %s uid %s off %t\n", n.name, n.uid(h), n.off)
		for _, e := range n.disk.Entries() {
			fmt.Fprintf(&s, "  %s %s of %s uid %s %s sandbox %q sticky %t\n",
				e.Addr, e.State, e.Pod, e.Owner.PodUID, e.Owner.Interface, e.Container, e.Sticky)
		}
	}
	for _, name := range h.names() {
		p := h.pods[name]
		fmt.Fprintf(&s, "pod %s uid %s on %s leaving %t sandbox %v networks %s\n", name, p.uid, p.nodeName(), p.leaving, p.sandbox, p.networks)
	}
	return s.String()
}

func (h *sim) names() []string {
	var names []string
	for name := range h.pods {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// some returns a random pod that ok accepts, or nil.
func (h *sim) some(ok func(*simPod) bool) *simPod {
	var of []*simPod
	for _, name := range h.names() {
		if ok(h.pods[name]) {
			of = append(of, h.pods[name])
		}
	}
	if len(of) == 0 {
		return nil
	}
	return of[h.random.IntN(len(of))]
}

func describe(addresses []lease.EndpointAddress) (each []string) {
	for _, a := range addresses {
		each = append(each, a.Interface+" "+string(a.Detail))
	}
	return each
}
