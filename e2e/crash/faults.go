package main

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"sync"
	"syscall"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func isThere(err error) bool { return apierrors.IsAlreadyExists(err) }

// fault is one kind of failure. do returns when the failure is over, which is
// soon after ctx has ended.
type fault struct {
	weight int
	do     func(ctx context.Context, w *world, dice *rand.Rand)
}

func faults() []fault {
	return []fault{
		{11, onProgram(kill)},
		{4, onProgram(terminate)},
		{7, onProgram(stopBriefly)},
		{1, onProgram(stopForLong)},
		{3, onElected(kill)},
		{1, onElected(stopForLong)},
		{1, killEverything},
		{4, onLine("line cut", cut)},
		{3, onLine("line lossy", lossy)},
		{2, onLine("line silent", silent)},
		{10, delayRequests},
		{3, pauseServer},
		{1, killServer},
	}
}

// breakThings starts one fault after another until ctx ends, and returns when
// all of them are over.
func (w *world) breakThings(ctx context.Context) {
	dice := w.dice("faults")
	var total int
	for _, f := range faults() {
		total += f.weight
	}
	var broken sync.WaitGroup
	defer broken.Wait()
	for apitest.Pause(ctx, between(dice, 100*time.Millisecond, 4*time.Second)) {
		n, own := dice.IntN(total), rand.New(rand.NewPCG(dice.Uint64(), 0))
		for _, f := range faults() {
			if n -= f.weight; n < 0 {
				broken.Go(func() { f.do(ctx, w, own) })
				break
			}
		}
	}
}

// programFault is a failure of one program.
type programFault func(context.Context, *program, *rand.Rand)

// programs returns all agents and controllers.
func (w *world) programs() (all []*program) {
	for _, n := range w.nodes {
		all = append(all, n.programs...)
	}
	return all
}

// onProgram applies a fault to one agent or controller.
func onProgram(do programFault) func(context.Context, *world, *rand.Rand) {
	return func(ctx context.Context, w *world, dice *rand.Rand) {
		all := w.programs()
		suffer(ctx, all[dice.IntN(len(all))], dice, do)
	}
}

// suffer applies a fault to a program, unless another fault is active on its node.
func suffer(ctx context.Context, p *program, dice *rand.Rand, do programFault) {
	if p.node.fault.TryLock() {
		defer p.node.fault.Unlock()
		do(ctx, p, dice)
	}
}

// onElected applies a fault to the elected controller.
func onElected(do programFault) func(context.Context, *world, *rand.Rand) {
	return func(ctx context.Context, w *world, dice *rand.Rand) {
		asking, cancel := context.WithTimeout(ctx, attemptLimit)
		defer cancel()
		lease, err := w.api.kube.CoordinationV1().Leases(systemNamespace).Get(asking, "holdfast", metav1.GetOptions{})
		if err != nil || lease.Spec.HolderIdentity == nil {
			return // No controller is elected at the moment.
		}
		for _, p := range w.programs() {
			if p.String() == *lease.Spec.HolderIdentity {
				w.tally.fault("faults of the elected controller")
				suffer(ctx, p, dice, do)
			}
		}
	}
}

// kill kills a program with SIGKILL. Most programs are restarted at once.
func kill(ctx context.Context, p *program, dice *rand.Rand) {
	p.node.world.tally.fault("kill -9")
	p.node.world.ledger.remark(p.node.name, "kill -9 of %s", p)
	p.stop(syscall.SIGKILL)
	p.comeBack(ctx, dice)
}

// terminate ends a program with SIGTERM, as an upgrade does.
func terminate(ctx context.Context, p *program, dice *rand.Rand) {
	p.node.world.tally.fault("SIGTERM")
	p.node.world.ledger.remark(p.node.name, "SIGTERM for %s", p)
	p.stop(syscall.SIGTERM)
	p.comeBack(ctx, dice)
}

// killing is a request to kill a node's agent after a delay, aimed at the ADD that the agent is serving.
type killing struct {
	node  *node
	after time.Duration
}

// killInTheAct kills agents during an ADD or just after it. By then, every
// answered address must be in the journal on disk.
func (w *world) killInTheAct(ctx context.Context) {
	dice := w.dice("killed in the act")
	var broken sync.WaitGroup
	defer broken.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case k := <-w.killings:
			own := rand.New(rand.NewPCG(dice.Uint64(), 0))
			broken.Go(func() {
				if apitest.Pause(ctx, k.after) {
					w.tally.fault("kill -9 during or after an ADD")
					suffer(ctx, k.node.agent, own, kill)
				}
			})
		}
	}
}

// inTheAct requests that the node's agent be killed after a delay, if faults are being injected.
func (n *node) inTheAct(after time.Duration) {
	select {
	case n.world.killings <- killing{n, after}:
	default:
	}
}

func (p *program) comeBack(ctx context.Context, dice *rand.Rand) {
	if dice.IntN(3) == 0 {
		apitest.Pause(ctx, between(dice, 0, 15*time.Second))
	}
	p.node.world.ledger.remark(p.node.name, "%s is started", p)
	p.restart()
}

// stopBriefly pauses a process at any point of its work, for a moment or for longer than pods wait.
func stopBriefly(ctx context.Context, p *program, dice *rand.Rand) {
	p.stopFor(ctx, between(dice, 50*time.Millisecond, 20*time.Second))
}

// stopForLong pauses a process for longer than the leader's term, or than an agent may work without the API
// server. A controller wakes up and still considers itself elected.
func stopForLong(ctx context.Context, p *program, dice *rand.Rand) {
	p.stopFor(ctx, between(dice, 17*time.Second, 40*time.Second))
}

func (p *program) stopFor(ctx context.Context, d time.Duration) {
	if !p.freeze() {
		return
	}
	w := p.node.world
	w.tally.fault("SIGSTOP")
	w.ledger.remark(p.node.name, "SIGSTOP of %s for %s", p, d)
	apitest.Pause(ctx, d)
	p.thaw()
	w.ledger.remark(p.node.name, "SIGCONT")
}

// killEverything simulates a power cut: it kills every program and the API server
// at once.
func killEverything(ctx context.Context, w *world, dice *rand.Rand) {
	w.tally.fault("power cuts")
	w.ledger.remark("", "everything is killed at once")
	var all sync.WaitGroup
	defer all.Wait()
	servers := rand.New(rand.NewPCG(dice.Uint64(), 0))
	all.Go(func() { killServer(ctx, w, servers) })
	for _, n := range w.nodes {
		own := rand.New(rand.NewPCG(dice.Uint64(), 0))
		all.Go(func() { suffer(ctx, n.agent, own, killNeighbours) })
	}
}

// killNeighbours kills a program and all others on its node.
func killNeighbours(ctx context.Context, p *program, dice *rand.Rand) {
	p.node.kill()
	for _, each := range p.node.programs {
		each.comeBack(ctx, dice)
	}
}

// onLine breaks one node's connection to the API server, mostly for a moment,
// at times for longer than an agent may go on without the API server.
func onLine(what string, state lineState) func(context.Context, *world, *rand.Rand) {
	return func(ctx context.Context, w *world, dice *rand.Rand) {
		n := w.nodes[dice.IntN(len(w.nodes))]
		if !n.line.fault.TryLock() {
			return
		}
		defer n.line.fault.Unlock()
		d := between(dice, 50*time.Millisecond, 10*time.Second)
		if dice.IntN(6) == 0 {
			d = between(dice, 10*time.Second, 50*time.Second)
		}
		w.tally.fault(what)
		w.ledger.remark(n.name, "%s for %s", what, d)
		n.line.become(state)
		apitest.Pause(ctx, d)
		n.line.become(whole)
		w.ledger.remark(n.name, "the line is whole again")
	}
}

// delayRequests delays the requests that one node sends within a moment. The
// API server gets them long after the agent has lost the connection and has
// repeated them, so updates land late.
func delayRequests(ctx context.Context, w *world, dice *rand.Rand) {
	n := w.nodes[dice.IntN(len(w.nodes))]
	if !n.line.fault.TryLock() {
		return
	}
	defer n.line.fault.Unlock()
	moment, delay := between(dice, 50*time.Millisecond, 3*time.Second), between(dice, 100*time.Millisecond, 10*time.Second)
	w.tally.fault("line late")
	w.ledger.remark(n.name, "its requests within %s arrive %s late", moment, delay)
	n.line.becomeFor(late, delay)
	apitest.Pause(ctx, moment)
	n.line.become(whole)
	w.ledger.remark(n.name, "the line is whole again")
}

// pauseServer pauses the API server, so that requests hang.
func pauseServer(ctx context.Context, w *world, dice *rand.Rand) {
	if !w.serverFault.TryLock() {
		return
	}
	defer w.serverFault.Unlock()
	d := between(dice, 100*time.Millisecond, 8*time.Second)
	if dice.IntN(8) == 0 {
		d = between(dice, 12*time.Second, 40*time.Second)
	}
	w.tally.fault("API server paused")
	w.ledger.remark("", "the API server is paused for %s", d)
	if err := w.server.Pause(); err != nil {
		w.ledger.violate(playable, netip.Addr{}, "", "cannot pause the API server: %v", err)
		return
	}
	apitest.Pause(ctx, d)
	if err := w.server.Resume(); err != nil {
		w.ledger.violate(playable, netip.Addr{}, "", "cannot resume the API server: %v", err)
	}
	w.ledger.remark("", "the API server goes on")
}

// killServer kills the API server: the answers to pending requests are lost,
// and every watch breaks.
func killServer(ctx context.Context, w *world, dice *rand.Rand) {
	if !w.serverFault.TryLock() {
		return
	}
	defer w.serverFault.Unlock()
	w.tally.fault("API server restarted")
	w.ledger.remark("", "the API server is killed")
	w.server.Kill()
	apitest.Pause(ctx, between(dice, 0, 8*time.Second))
	if err := w.server.Restart(w.ctx); err != nil && w.ctx.Err() == nil {
		w.ledger.violate(playable, netip.Addr{}, "", "cannot restart the API server: %v", err)
	}
	w.ledger.remark("", "the API server is ready again")
}
