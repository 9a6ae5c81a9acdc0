// Command holdfast-agent leases addresses for its node and assigns them to pods.
//
// The agent links neither the controller, nor text/template, nor client-go's clientset: the mapped pages of
// the binary are more than half of an agent's memory, and every node runs an agent.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/spf13/pflag"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/agent/node"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
)

// version is set when the program is linked. It is empty after `go install`.
var version string

func main() {
	f := pflag.NewFlagSet("holdfast-agent", pflag.ContinueOnError)
	f.SortFlags = false
	var o node.Options
	o.Flags(f)
	role := f.String("role", cmp.Or(os.Getenv("HOLDFAST_ROLE"), "all"), "`part` of the work: node. Manifests of the first releases also have cluster, for the controller, and all, for both in one process [$HOLDFAST_ROLE]")
	f.String("webhook-address", "", "`address` of the controller's webhook, for a role that has it")
	os.Exit(daemon.Main(f, version, os.Args[1:], &o.Options, func(ctx context.Context, rc *rest.Config, c daemon.Config, log *slog.Logger) error {
		if *role != "node" {
			return execController()
		}
		return node.Run(ctx, rc, o, c, log)
	}))
}

// execController replaces this process with the controller from the same directory, and passes the arguments on.
func execController() error {
	const name = "holdfast-controller"
	self, err := os.Executable()
	if err == nil {
		err = syscall.Exec(filepath.Join(filepath.Dir(self), name), append([]string{name, "agent"}, os.Args[1:]...), os.Environ())
	}
	return fmt.Errorf("start %s, which has the other roles: %w", name, err)
}
