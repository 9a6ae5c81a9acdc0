// Command holdfast-controller works for the whole cluster: it gives back the addresses of pods that their
// owners no longer want, ends the leases of nodes that are gone, keeps the status of pools, renders networks
// for Multus, and serves the admission webhook. No pod start waits for it.
package main

import (
	"cmp"
	"context"
	"log/slog"
	"os"

	"github.com/spf13/pflag"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/agent"
	"github.com/holdfast-ipam/holdfast/agent/node"
	"github.com/holdfast-ipam/holdfast/internal/controller"
	"github.com/holdfast-ipam/holdfast/internal/daemon"
)

// version is set when the program is linked. It is empty after `go install`.
var version string

func main() {
	if len(os.Args) > 1 && os.Args[1] == "agent" {
		os.Exit(inAgent(os.Args[2:]))
	}
	f := pflag.NewFlagSet("holdfast-controller", pflag.ContinueOnError)
	f.SortFlags = false
	var o controller.Options
	f.StringVar(&o.WebhookAddress, "webhook-address", "", "`address` for the webhook that validates pools and networks; empty for none")
	f.StringVar(&o.History, "history", "/var/lib/holdfast/controller.history", "`path` of a file that outlives the pod: the controller needs it to notice a restore of etcd")
	os.Exit(daemon.Main(f, version, os.Args[1:], &o.Options, func(ctx context.Context, rc *rest.Config, c daemon.Config, log *slog.Logger) error {
		return controller.Run(ctx, rc, o, c, log)
	}))
}

// inAgent is the program holdfast-agent of the first releases, which has the controller in it. It is here so
// that the agents of today do without the controller's memory.
func inAgent(args []string) int {
	f := pflag.NewFlagSet("holdfast-agent", pflag.ContinueOnError)
	var o agent.Options
	var of node.Options
	of.Flags(f)
	f.StringVar((*string)(&o.Role), "role", cmp.Or(os.Getenv("HOLDFAST_ROLE"), string(agent.RoleAll)), "`part` of the work: cluster or all [$HOLDFAST_ROLE]")
	f.StringVar(&o.WebhookAddress, "webhook-address", "", "`address` for the webhook; empty for none")
	return daemon.Main(f, version, args, &of.Options, func(ctx context.Context, rc *rest.Config, c daemon.Config, log *slog.Logger) error {
		o.NodeName, o.Namespace, o.PodName, o.Version = of.NodeName, of.Namespace, of.PodName, of.Version
		o.Socket, o.Journal, o.NetnsDir, o.NodeNetwork = of.Socket, of.Journal, of.NetnsDir, of.NodeNetwork
		o.HTTPAddress, o.MetricsAddress = of.HTTPAddress, of.MetricsAddress
		return agent.Run(ctx, rc, o, c, log)
	})
}
