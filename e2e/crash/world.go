package main

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

const (
	// namespace is the namespace of every pod.
	namespace = "default"
	// nodeCount is the number of nodes, each with its agent.
	nodeCount = 8
	// controllerCount is the number of nodes with a controller.
	controllerCount = 3
	// holdDown is the shortest hold-down that an agent accepts, so that lost nodes lose their leases within a
	// run.
	holdDown = time.Minute
	// coolDown is how long an address stays unused between two pods.
	coolDown = 5 * time.Second
)

// errBroken ends a run early.
var errBroken = errors.New("a promise was broken")

// world is the state of a run.
type world struct {
	options options
	dir     string
	began   time.Time
	server  *apitest.Server
	api     *api
	nodes   []*node
	ledger  *ledger
	tally   *tally
	record  *record
	results *testevent.File
	// serverFault is locked while a fault is active on the API server, so that faults do not overlap.
	serverFault sync.Mutex
	// killings carries requests to the goroutine that injects faults: see killInTheAct.
	killings chan killing

	// ctx ends when the world is closed. going tracks the goroutines that run until then: pods, late DELs and
	// the recorder.
	ctx   context.Context
	end   context.CancelFunc
	going sync.WaitGroup

	mu     sync.Mutex
	serial int
	sets   []*statefulSet
	// pods holds every pod that may have an object, by serial.
	pods map[int]*pod
	// calm is closed when the creation and deletion of pods must stop.
	calm chan struct{}
}

// newWorld returns an empty world. Everything that is added to it ends with ctx
// or [world.close], whichever comes first.
func newWorld(ctx context.Context, o options, dir string) *world {
	w := &world{
		options: o, dir: dir, began: time.Now(), tally: newTally(),
		pods: map[int]*pod{}, calm: make(chan struct{}), killings: make(chan killing),
	}
	w.ledger = newLedger(ctx, w.began)
	w.record = newRecord(w.began)
	w.ctx, w.end = context.WithCancel(ctx)
	return w
}

// open starts the API server, creates pools and nodes, and returns when every
// agent is ready.
func (w *world) open(ctx context.Context) error {
	w.say("starting etcd, kube-apiserver, %d agents and %d controllers (usually 15 s)", nodeCount, controllerCount)
	if err := w.serve(ctx); err != nil {
		return err
	}
	if err := w.createPools(ctx); err != nil {
		return err
	}
	return w.createNodes(ctx)
}

// serve starts the API server, the recorder and the garbage collector, and
// writes the agents' configuration.
func (w *world) serve(ctx context.Context) error {
	var err error
	if w.server, err = apitest.Open(ctx, w.dir); err != nil {
		return err
	}
	w.api = &api{}
	if w.api.kube, w.api.crds, err = w.server.Clients(); err != nil {
		return err
	}
	w.going.Go(func() { w.record.watch(w.ctx, w.api) })
	w.going.Go(func() { w.collectGarbage(w.ctx) })
	return w.writeConfig()
}

// writeConfig writes the agents' conf.yml.
func (w *world) writeConfig() error {
	return os.WriteFile(w.path("conf.yml"), fmt.Appendf(nil, "holdDown: %s\ncoolDown: %s\n", holdDown, coolDown), 0o600)
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

func (w *world) createNodes(ctx context.Context) error {
	var starting errgroup.Group
	for i := range nodeCount {
		n := newNode(w, fmt.Sprintf("node-%d", i), i < controllerCount)
		for _, p := range n.programs {
			p.isEarlierNext = i%2 == 1
		}
		w.nodes = append(w.nodes, n)
		starting.Go(func() error { return n.begin(ctx) })
	}
	return starting.Wait()
}

// close ends every process and goroutine of the run.
func (w *world) close() {
	w.end()
	for _, n := range w.nodes {
		n.close()
	}
	w.going.Wait()
	if w.server != nil {
		w.server.Close()
	}
}

// dice returns the random number generator of one actor. Its output depends only on the seed and the actor's
// name.
func (w *world) dice(name string) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // A hash.Hash never fails.
	return rand.New(rand.NewPCG(w.options.seed, h.Sum64()))
}

// say prints a line with the time since the beginning.
func (w *world) say(format string, args ...any) {
	fmt.Printf("%7.1fs  %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

// isCalm reports whether the creation and deletion of pods must stop.
func (w *world) isCalm() bool {
	select {
	case <-w.calm:
		return true
	default:
		return false
	}
}

// between returns a random duration in [low, high), with a bias towards short durations.
func between(dice *rand.Rand, low, high time.Duration) time.Duration {
	f := dice.Float64()
	return low + time.Duration(f*f*float64(high-low))
}
