// Command demo runs statefulset.md on the kind cluster of `make kind-up`: it
// types every command of the document, prints what the document prints, and
// fails when an address changes that should not. Then it goes beyond the
// document and moves pods between nodes.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	installed := flag.Bool("installed", false, "use the Holdfast that the cluster has, whoever has installed it")
	flag.Parse()
	d, err := newDemo(os.Stdout)
	if err == nil {
		err = d.run(ctx, *installed)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "\n!!! The demo failed: %v\n", err)
		os.Exit(1)
	}
}
