package main

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/holdfast-ipam/holdfast/internal/feature/takeover"
	"github.com/holdfast-ipam/holdfast/internal/install"
)

func installCRDsCommand() *cli.Command {
	return &cli.Command{
		Name:  "install-crds",
		Usage: "create or update the CustomResourceDefinitions of this release",
		Description: "A CRD of a later release stays as it is: its objects may have fields that this one lacks.\n" +
			"The chart runs this before each installation and upgrade.",
		Flags: []cli.Flag{
			&cli.DurationFlag{Name: "timeout", Value: 2 * time.Minute, Usage: "`time` for which failed attempts are repeated"},
			&cli.BoolFlag{Name: "refuse-losses", EnvVars: []string{"HOLDFAST_REFUSE_LOSSES"}, Usage: "change nothing if a stored object would lose a field"},
			&cli.StringFlag{Name: "kubeconfig", Usage: "`path` of a kubeconfig; by default that of kubectl, or the pod's service account"},
			&cli.StringFlag{Name: "context", Usage: "`name` of a context in the kubeconfig"},
		},
		Action: runInstallCRDs,
	}
}

func runInstallCRDs(c *cli.Context) error {
	api, err := loadKubeconfig(c.String("kubeconfig"), c.String("context"))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
	defer cancel()
	var mayReplace func([]byte) error
	if c.Bool("refuse-losses") {
		mayReplace = func(installed []byte) error { return takeover.CheckReplacement(ctx, api, installed) }
	}
	later, err := install.ApplyCRDs(ctx, api, mayReplace)
	if err != nil {
		return err
	}
	for _, name := range later {
		fmt.Fprintf(c.App.Writer, "%s is of a later release and stays\n", name)
	}
	fmt.Fprintln(c.App.Writer, "the CustomResourceDefinitions have all that this release needs")
	return nil
}
