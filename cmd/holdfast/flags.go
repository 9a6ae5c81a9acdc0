package main

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/holdfast-ipam/holdfast/cni"
)

func socketFlag() cli.Flag {
	return &cli.StringFlag{Name: "socket", Value: cni.DefaultSocket, Usage: "`path` of the unix socket between plugin and agent"}
}

func outputFlag() cli.Flag {
	return &cli.StringFlag{Name: "output", Aliases: []string{"o"}, Value: "table", Usage: "`format`: table or json"}
}

// withOutput returns an action that first checks [outputFlag].
func withOutput(action func(c *cli.Context, asJSON bool) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		format := c.String("output")
		if format != "table" && format != "json" {
			return fmt.Errorf("--output is %q: want table or json", format)
		}
		return action(c, format == "json")
	}
}

func kubeconfigFlag() cli.Flag {
	return &cli.StringFlag{Name: "kubeconfig", Usage: "`path` of a kubeconfig; by default that of kubectl, or the pod's service account"}
}

func contextFlag() cli.Flag {
	return &cli.StringFlag{Name: "context", Usage: "`name` of a context in the kubeconfig"}
}

// loadKubeconfig loads the client configuration as kubectl does, by [kubeconfigFlag] and [contextFlag].
func loadKubeconfig(c *cli.Context) (*rest.Config, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = c.String("kubeconfig")
	config, err := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{CurrentContext: c.String("context")}).ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("find the API server: %w", err)
	}
	return config, nil
}

func retryTimeoutFlag() cli.Flag {
	return &cli.DurationFlag{Name: "timeout", Value: 2 * time.Minute, Usage: "`time` for which failed attempts are repeated"}
}

// asJob returns an action that reaches the API server, and whose context ends after [retryTimeoutFlag].
func asJob(action func(ctx context.Context, c *cli.Context, api *rest.Config) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		api, err := loadKubeconfig(c)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(c.Context, c.Duration("timeout"))
		defer cancel()
		return action(ctx, c, api)
	}
}
