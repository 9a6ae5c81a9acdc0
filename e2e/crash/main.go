// Command crash tests the promises of Holdfast with real components: an API server and etcd, eight agents
// with journals on disk, and three controllers. The command simulates the StatefulSet controller, scheduler,
// kubelet and garbage collector, and asks the agents over their sockets for the addresses of a hundred pods
// that come and go. Meanwhile it kills (SIGKILL) and pauses (SIGSTOP) agents and controllers, breaks and
// delays their requests to the API server, pauses and kills the API server, and removes nodes (faults.go,
// lost.go).
//
// With -earlier, every second node begins with the programs of an earlier release, and each restart of a program is an
// upgrade or a rollback.
//
// The run makes these checks (check.go):
//
//   - The ledger checks the agents' answers alone (ledger.go). No two running sandboxes share an address, a
//     repeated request gets the same answer, a StatefulSet's pod keeps its address while its ordinal is
//     wanted, a pod gets an address of each requested pool, and an address cools down between two pods.
//   - During the run, journal and block must record every address in use (audit.go).
//   - After the run, porcupine checks that the recorded history of each address and each identity is
//     linearizable (linearizable.go).
//   - Finally, when every component is up again, every address must be accounted for, pods must be able to
//     use every pool to its last address, and deleted objects must leave no records (account.go).
//
// The run does not cover disks that lose synced data (agents are killed, but the kernel is not), pod
// networking (sandboxes are not network namespaces), clock skew (there is one clock), forced deletion, pods
// with several interfaces, or fencing by the out-of-service taint.
//
// The seed decides the faults, their order and the pauses between them.
// Durations are real, so a seed does not repeat a run exactly.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/e2e/testevent"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// options are the command's flags.
type options struct {
	minutes float64
	seed    uint64
	// agent and controller are the paths of the programs.
	agent, controller string
	// earlier is a directory with both programs of an earlier release, or empty.
	earlier string
	json    string
}

// parse reads the command line.
func parse() (options, error) {
	var o options
	flag.Float64Var(&o.minutes, "minutes", 2, "for how long faults are made, in `minutes`, such as 0.75; the accounting comes on top")
	flag.Uint64Var(&o.seed, "seed", 1, "`number` that decides the faults and their order")
	flag.StringVar(&o.agent, "agent", filepath.Join(apitest.BinDir(), "holdfast-agent"), "`path` of the agent under test")
	flag.StringVar(&o.controller, "controller", filepath.Join(apitest.BinDir(), "holdfast-controller"), "`path` of the controller under test")
	flag.StringVar(&o.json, "json", "", "`file` for the result of each check, as `go test -json` writes it")
	flag.StringVar(&o.earlier, "earlier", "", "`directory` with agent and controller of an earlier release, which run beside those under test")
	flag.Parse()
	if flag.NArg() > 0 || o.minutes <= 0 {
		return o, errors.New("there are only flags, and -minutes is more than 0: see -help")
	}
	for _, path := range []*string{&o.agent, &o.controller, &o.earlier} {
		if *path == "" {
			continue
		}
		var err error
		if *path, err = filepath.Abs(*path); err != nil { // Programs start in their own directories.
			return o, err
		}
	}
	return o, nil
}

func main() {
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // The run provokes failures on purpose.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	context.AfterFunc(ctx, stop) // A second signal ends the program at once.
	o, err := parse()
	clean := false
	if err == nil {
		clean, err = run(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "crash:", err)
	}
	if err != nil || !clean {
		os.Exit(1)
	}
}

// run does one run, from the first process to the last line of the report. It
// reports whether no promise was broken.
func run(ctx context.Context, o options) (clean bool, err error) {
	if err := apitest.Installed(); err != nil {
		return false, err
	}
	for _, path := range []string{o.agent, o.controller} {
		if _, err := os.Stat(path); err != nil {
			return false, fmt.Errorf("a program is missing, run `make build`: %w", err)
		}
	}
	results, err := testevent.Create(o.json, "crash")
	if err != nil {
		return false, err
	}
	defer func() { err = results.Close(err) }()
	dir, err := os.MkdirTemp("", "crash") // The name is short, because a socket's path has at most 107 bytes.
	if err != nil {
		return false, err
	}
	w := newWorld(ctx, o, dir)
	w.results = results
	if err = w.open(ctx); err == nil {
		err = w.play(ctx)
	}
	w.close()
	if ctx.Err() != nil {
		return false, errors.Join(errors.New("interrupted"), os.RemoveAll(dir))
	}
	w.ledger.expect(playable, err == nil, netip.Addr{}, "", "%v", err)
	clean, err = w.report(), nil // The report includes the error.
	if clean {
		err = os.RemoveAll(dir)
	}
	return clean, err
}

// play injects faults under load, and then accounts for every address. It ends early when a promise is
// broken.
func (w *world) play(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(w.ledger.broken, func() { cancel(errBroken) })
	defer stop()
	w.say("seed %d: breaking things for %s", w.options.seed, w.duration())
	err := w.trouble(ctx)
	if err == nil {
		w.say("everything is up again: waiting until every address is accounted for")
		err = w.account(ctx)
	}
	if errors.Is(err, errBroken) || context.Cause(ctx) == errBroken {
		return nil // The report includes the violation.
	}
	return err
}

func (w *world) duration() time.Duration {
	return time.Duration(w.options.minutes * float64(time.Minute))
}
