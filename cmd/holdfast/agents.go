package main

import (
	"context"
	"fmt"

	"github.com/urfave/cli/v2"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/holdfast-ipam/holdfast/internal/install"
)

// exitUnauthorized is the exit code on which the chart's job fails without starting another pod.
const exitUnauthorized = 3

func awaitAgentsCommand() *cli.Command {
	return &cli.Command{
		Name:  "await-agents",
		Usage: "wait until every node that is up runs this release",
		Description: "It waits for new pods of all DaemonSets of the release, and names the nodes that are down.\n" +
			"The chart runs this at the end of each installation, upgrade and rollback.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "namespace", Required: true, EnvVars: []string{"POD_NAMESPACE"}, Usage: "`name` of the release's namespace"},
			&cli.DurationFlag{Name: "timeout", Usage: "`time` after which it fails; by default it waits without end"},
			&cli.StringFlag{Name: "kubeconfig", Usage: "`path` of a kubeconfig; by default that of kubectl, or the pod's service account"},
			&cli.StringFlag{Name: "context", Usage: "`name` of a context in the kubeconfig"},
		},
		Action: runAwaitAgents,
	}
}

func runAwaitAgents(c *cli.Context) error {
	api, err := loadKubeconfig(c.String("kubeconfig"), c.String("context"))
	if err != nil {
		return err
	}
	ctx := c.Context
	if limit := c.Duration("timeout"); limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	down, err := install.AwaitAgents(ctx, api, c.String("namespace"), func(reason string) {
		fmt.Fprintln(c.App.Writer, reason)
	})
	if apierrors.IsUnauthorized(err) {
		return cli.Exit(fmt.Sprintf("holdfast: %v: a later upgrade or rollback may have deleted this job's service account", err), exitUnauthorized)
	}
	if err != nil {
		return err
	}
	for _, node := range down {
		fmt.Fprintf(c.App.Writer, "%s does not answer, or is not ready: it gets its new agent when it is back\n", node)
	}
	fmt.Fprintln(c.App.Writer, "all nodes that are up work with this release")
	return nil
}
