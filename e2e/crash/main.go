// Command crash tests the promises of Holdfast with real parts: a real API
// server and etcd, eight real agents with journals on a real disk, and three controllers. It
// plays StatefulSet controller, scheduler, kubelet and garbage collector
// itself, asks the agents over their sockets for the addresses of a hundred
// pods that come and go, and all the while kills agents and controllers (kill -9), stops them
// (SIGSTOP), breaks and delays their requests to the API server, pauses and kills
// the API server, and takes nodes away (faults.go, lost.go).
//
// The checks (check.go):
//
//   - by the answers of the sockets alone (ledger.go): no address in two
//     sandboxes that live, the same answer to the same question, the same
//     address for a StatefulSet's pod as long as its ordinal is wanted, an
//     address of each requested pool, and a rest between two pods;
//   - during the run (audit.go): journal and block have every address in use;
//   - after the run, from the recorded events (linearizable.go), by porcupine:
//     the history of each address and of each identity is linearizable;
//   - in the end, when every component is up again (account.go): every address
//     is accounted for, pods can use every pool to its last address, and deleted
//     objects leave no records behind.
//
// Not checked are disks that lose synced data (an agent is killed, its
// kernel is not), networks and kernels of pods (no sandbox is a network
// namespace), clocks that disagree (there is one), deletion by force, pods of
// several interfaces, and fencing by the out-of-service taint.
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
	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
)

// options are the command's flags.
type options struct {
	minutes float64
	seed    uint64
	// agent and controller are the paths of the programs.
	agent, controller string
	json              string
}

// parse reads the command line.
func parse() (options, error) {
	var o options
	flag.Float64Var(&o.minutes, "minutes", 2, "for how long faults are made, in `minutes`, such as 0.75; the accounting comes on top")
	flag.Uint64Var(&o.seed, "seed", 1, "`number` that decides the faults and their order")
	flag.StringVar(&o.agent, "agent", filepath.Join(apitest.BinDir(), "holdfast-agent"), "`path` of the agent under test")
	flag.StringVar(&o.controller, "controller", filepath.Join(apitest.BinDir(), "holdfast-controller"), "`path` of the controller under test")
	flag.StringVar(&o.json, "json", "", "`file` for the result of each check, as `go test -json` writes it")
	flag.Parse()
	if flag.NArg() > 0 || o.minutes <= 0 {
		return o, errors.New("there are only flags, and -minutes is more than 0: see -help")
	}
	for _, path := range []*string{&o.agent, &o.controller} {
		var err error
		if *path, err = filepath.Abs(*path); err != nil { // programs start in directories of their own
			return o, err
		}
	}
	return o, nil
}

func main() {
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // failures are on purpose here
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends it at once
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
	dir, err := os.MkdirTemp("", "crash") // short: a socket's path has at most 107 bytes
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
	clean, err = w.report(), nil // the report has the error
	if clean {
		err = os.RemoveAll(dir)
	}
	return clean, err
}

// play makes faults under load, and then accounts for every address. It ends
// early when a promise is broken.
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
		return nil // the report has the violation
	}
	return err
}

func (w *world) duration() time.Duration {
	return time.Duration(w.options.minutes * float64(time.Minute))
}
