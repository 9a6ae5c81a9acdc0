// Command kubectl-holdfast is the plugin `kubectl holdfast`, for operators with a kubeconfig. Its commands
// use the operator's own permissions, and reach agents only through `kubectl exec`. The commands that run on
// a node are in command holdfast.
package main

import (
	"context"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"k8s.io/cli-runtime/pkg/genericiooptions"
	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/command"
	"github.com/holdfast-ipam/holdfast/internal/base/buildversion"
)

// version is set when the program is linked. It is empty after `go install`.
var version string

func main() {
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // The flag -v logs through the commands' context.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := command.Run(ctx, buildversion.Version(version), os.Args[1:], genericiooptions.IOStreams{In: os.Stdin, Out: os.Stdout, ErrOut: os.Stderr})
	stop()
	os.Exit(code)
}
