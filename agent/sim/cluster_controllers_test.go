package sim

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/manager"
	"github.com/holdfast-ipam/holdfast/internal/testing/memapi"
	"github.com/holdfast-ipam/holdfast/internal/testing/policytest"
)

// Two controllers run as the program starts them, with their election, informers, queues and webhooks. They crash, are
// stopped and paused, and lead at the same time. Their watches lag, break and expire.

const (
	simLeaseKey = policytest.Namespace + "/" + restore.ElectionLeaseName
	// simControllerDelay exceeds the delays with which a leader queues its work.
	simControllerDelay = 10 * time.Second
	// simTermEnded counts the leaders that have lost their memory.
	simTermEnded = "term of a leader ended"
)

// simController is a pod of the controller.
type simController struct {
	name    string
	starts  int
	process *simProcess
	// stop is SIGTERM.
	stop context.CancelFunc

	webhook atomic.Pointer[http.Handler]
	// transport is the one that would open the connections to the API server.
	transport atomic.Pointer[http.RoundTripper]
}

// foundControllers starts the controllers. In most runs, they have surveyed the pools before the first pod comes.
func (h *sim) foundControllers() {
	h.controllers = []*simController{{name: "x"}, {name: "y"}}
	for _, c := range h.controllers {
		h.startController(c)
	}
	if h.random.IntN(4) > 0 {
		h.flow(time.Second)
	}
}

func (h *sim) someController() *simController { return oneOf(h, h.controllers...) }

// startController starts a controller that does not run.
func (h *sim) startController(c *simController) {
	if c.process != nil && !c.process.dead.Load() {
		return
	}
	c.starts++
	p := newSimProcess(h.simWorld, fmt.Sprint(c.name, c.starts))
	ctx, stop := context.WithCancel(manager.WithWebhookServer(p.ctx, c.serveWebhook))
	p.isController, c.process, c.stop = true, p, stop
	config := &rest.Config{
		Host:          "http://memory.invalid",
		Dial:          func(context.Context, string, string) (net.Conn, error) { near, _ := net.Pipe(); return near, nil },
		WrapTransport: func(unused http.RoundTripper) http.RoundTripper { c.transport.Store(&unused); return p },
	}
	options := manager.Options{
		Namespace: policytest.Namespace, PodName: c.name, History: filepath.Join(h.dir, c.name),
		EndpointSlices: true, ReplacePods: true, WatchWorkloads: true, WebhookAddress: "memory",
	}
	h.logf("%s starts", p.name)
	go func() {
		if err := manager.Run(ctx, config, options, h.config, slog.New(simControllerLog{slog.DiscardHandler, p})); err != nil && ctx.Err() == nil {
			h.complain("%s has ended: %v", p.name, err)
		}
		p.dead.Store(true)
		p.end()
	}()
	synctest.Wait()
}

func (c *simController) serveWebhook(ctx context.Context, handler http.Handler) error {
	c.webhook.Store(&handler)
	<-ctx.Done()
	c.webhook.CompareAndSwap(&handler, nil)
	return nil
}

// crashController ends a controller at once. What it has sent may still come in.
func (h *sim) crashController(c *simController) {
	if !c.process.dead.Swap(true) {
		h.logf("%s is no more", c.process.name)
	}
	c.process.end()
	synctest.Wait()
}

// stopController lets a controller end as in a rollout.
func (h *sim) stopController(c *simController) {
	h.logf("%s has to end", c.process.name)
	c.stop()
	synctest.Wait()
}

// keepOneController ends the controller that does not lead, whose polling would take much of a run's time. The leader
// stays, because a new one would find what it has missed.
func (h *sim) keepOneController() {
	if h.controllers[1].process.leads.Load() {
		slices.Reverse(h.controllers)
	}
	h.stopController(h.controllers[1])
	h.pause(simControllerDelay)
	h.startController(h.controllers[0])
	// A new controller may have to wait for the replay after a restore, and then for the end of another's Lease.
	for began := time.Now(); !h.controllers[0].process.leads.Load() && !h.failed; h.pause(simControllerDelay) {
		if time.Since(began) > 2*restore.JournalReplayWait {
			h.fail("the only controller does not become the leader")
		}
	}
}

// disconnectControllers ends a connection of each controller, as the end of an API server does.
func (h *sim) disconnectControllers() {
	for _, c := range h.controllers {
		dial, err := utilnet.DialerFor(*c.transport.Load())
		if err != nil {
			h.t.Fatal(err)
		}
		connection, err := dial(c.process.ctx, "tcp", "memory")
		if err != nil || connection.Close() != nil {
			h.t.Fatalf("%s has no connection: %v", c.name, err)
		}
	}
}

func (h *sim) electionLease() *coordinationv1.Lease {
	return memapi.Get[*coordinationv1.Lease](h.api, "leases", simLeaseKey)
}

// expireLeaseEarly lets the other controller take over before the leader notices, as a clock that runs fast would.
func (h *sim) expireLeaseEarly() {
	if l := h.electionLease().DeepCopy(); l != nil {
		h.logf("the Lease of the election seems expired")
		l.Spec.HolderIdentity = nil
		h.api.Put("leases", l)
	}
}

// holdWatch lets the controllers' caches of one kind fall behind the others.
func (h *sim) holdWatch() {
	h.heldWatch = oneOf(h, "ipblocks", "ipblocks", "spiderendpoints", "spiderendpoints", "statefulsets", "statefulsets", "spiderippools", "nodes", "deployments", "ipamclaims", "endpointslices")
	h.logf("the watches of %s lag", h.heldWatch)
	h.count("watch lagging")
}

// moveControllers lets some calls of the controllers go on, in any order.
func (h *sim) moveControllers() {
	for range 1 + h.random.IntN(h.pace) {
		gates := h.ready(true)
		if len(gates) == 0 {
			return
		}
		g := oneOf(h, gates...)
		if g.Call.write && h.controllers[0].process.leads.Load() && h.controllers[1].process.leads.Load() {
			h.count("write while two controllers lead")
		}
		h.pass(g)
		h.check()
	}
}

// noteLeader notes since when one controller has led without a hindrance.
func (h *sim) noteLeader() {
	var leaders []*simProcess
	for _, c := range h.controllers {
		if p := c.process; p != nil && p.leads.Load() && !p.dead.Load() {
			leaders = append(leaders, p)
		}
	}
	isHindered := h.away.Load() || h.heldWatch != "" || h.suffers(troubleRequests) && !h.calm || h.isRecovering()
	switch {
	case isHindered || len(leaders) != 1 || leaders[0].paused:
		h.leader = nil
	case h.leader != leaders[0]:
		h.leader, h.ledSince = leaders[0], time.Now()
	}
}

// flow lets time pass in which the controllers' calls meet no delay.
func (h *sim) flow(d time.Duration) {
	if d == 0 {
		return
	}
	defer collectGarbageAtRest()
	h.vanishWithin(d)
	defer h.checkSlicesCatchUp(d)()
	h.whileFlowing(func() {
		for _, g := range h.ready(true) {
			h.open(g, simVerdict{})
		}
		time.Sleep(d)
	})
}

func (h *sim) whileFlowing(do func()) {
	synctest.Wait()
	h.flowing.Store(true)
	do()
	synctest.Wait()
	h.flowing.Store(false)
}

// simControllerLog copies the log of a controller into the history. An error fails the run.
type simControllerLog struct {
	slog.Handler
	process *simProcess
}

func (simControllerLog) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo
}

func (l simControllerLog) WithAttrs([]slog.Attr) slog.Handler { return l }

func (l simControllerLog) Handle(_ context.Context, r slog.Record) error {
	w, text := l.process.world, r.Message
	for a := range r.Attrs {
		text += " " + a.String()
	}
	w.logf("%s logs %s", l.process.name, text)
	switch {
	case r.Level >= slog.LevelError:
		w.complain("%s logs an error: %s", l.process.name, text)
	case r.Message == "elected":
		l.process.leads.Store(true)
	case r.Message == "no longer elected":
		l.process.leads.Store(false)
		w.count(simTermEnded)
	}
	return nil
}
