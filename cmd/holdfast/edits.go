package main

import (
	"context"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/install"
)

// editsCommand returns a command that the chart runs before or after Helm 4 applies its objects. The help
// omits the command, because only the chart has its input.
func editsCommand(name string, run func(ctx context.Context, api *rest.Config, manifests []byte) error) *cli.Command {
	return &cli.Command{
		Name: name, Hidden: true,
		Usage: "preserve edits of the chart's pools, SpiderCoordinator and default network",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "objects", EnvVars: []string{"HOLDFAST_CHART_OBJECTS"}, Required: true, Usage: "JSON `list` of the objects that Helm applies"},
			&cli.DurationFlag{Name: "timeout", Value: 2 * time.Minute, Usage: "`time` for which failed attempts are repeated"},
			&cli.StringFlag{Name: "kubeconfig", Usage: "`path` of a kubeconfig; by default that of kubectl, or the pod's service account"},
		},
		Action: func(c *cli.Context) error {
			api, err := loadKubeconfig(c.String("kubeconfig"), "")
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
			defer cancel()
			return run(ctx, api, []byte(c.String("objects")))
		},
	}
}

func saveEditsCommand() *cli.Command { return editsCommand("save-edits", install.SaveEdits) }

func restoreEditsCommand() *cli.Command { return editsCommand("restore-edits", install.RestoreEdits) }
