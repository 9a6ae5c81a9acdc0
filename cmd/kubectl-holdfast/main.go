// Command kubectl-holdfast is the plugin `kubectl holdfast`, for operators with a kubeconfig. Its commands
// use the operator's own permissions, and reach agents only through `kubectl exec`. The commands that run on
// a node are in command holdfast.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"k8s.io/cli-runtime/pkg/genericiooptions"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/command"
	"github.com/holdfast-ipam/holdfast/internal/built"
)

// version is set when the program is linked. It is empty after `go install`.
var version string

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := command.Run(ctx, built.Version(version), os.Args[1:], genericiooptions.IOStreams{In: os.Stdin, Out: os.Stdout, ErrOut: os.Stderr})
	stop()
	os.Exit(code)
}
