// Command parts runs the checks of this repository. A part is one call of make, and a plan is a list of parts.
// A part that fails keeps no other from its turn, and one summary ends the run.
//
//	parts test                        the checks for every commit (make test)
//	parts [-base REV] ci              those, the linters, and more for what differs from REV (make ci)
//	parts [-for 2h] soak [PART...]    each part of the soak that has not passed on this commit (make soak)
//	parts status                      which parts of the soak have passed on this commit (make soak-status)
//	parts list                        the names of the soak's parts, as a JSON array
//
// The command runs at the top of the tree. Each part leaves its output and results in build/test/PART.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	base := flag.String("base", "", "the `revision` before the change, by default the one before the last commit that changed more than pages")
	limit := flag.Duration("for", 0, "begin no further part of the soak after this `time`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, flag.Args(), *base, *limit)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "parts:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, base string, limit time.Duration) error {
	if len(args) == 0 || len(args) > 1 && args[0] != "soak" {
		return errors.New("want test, ci, status, list, or soak with the names of parts")
	}
	r := &runner{dir: ".", out: os.Stdout}
	switch args[0] {
	case "test":
		return r.runPlan(ctx, testPlan())
	case "ci":
		c, err := readChange(ctx, r.dir, base)
		if err != nil {
			return err
		}
		return r.runPlan(ctx, ciPlan(c))
	case "list":
		return json.NewEncoder(r.out).Encode(namesOf(soakParts(0)))
	case "soak", "status":
		ledger, err := defaultLedger()
		if err != nil {
			return err
		}
		s := &soak{runner: r, ledger: ledger, parts: soakParts}
		if args[0] == "status" {
			return s.status(ctx)
		}
		return s.run(ctx, args[1:], limit)
	}
	return fmt.Errorf("%q is none of test, ci, soak, status and list", args[0])
}
