package main

import (
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/install/sandboxes"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

func restartSandboxesCommand() *cli.Command {
	return &cli.Command{
		Name:  "restart-sandboxes",
		Usage: "give a new sandbox to each pod of this node that names a network and has started without Multus",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "conf-dir", Required: true, Usage: "`directory` of the node's configurations"},
			&cli.StringFlag{Name: "cache-dir", Required: true, Usage: "`directory` in whose folder results the runtime records its CNI calls"},
			&cli.StringFlag{Name: "run-dir", Value: "/run", Usage: "`directory` in which the usual runtimes have their sockets"},
			&cli.StringFlag{Name: "socket", Usage: "`name` of the runtime's socket in --run-dir, if it is no usual one"},
			&cli.StringFlag{Name: "namespace", Required: true, Usage: "`name` of the namespace of the DaemonSet"},
			&cli.StringFlag{Name: "daemonset", Required: true, Usage: "`name` of the agents' DaemonSet. Older sandboxes stay"},
			&cli.StringFlag{Name: "node", Required: true, EnvVars: []string{"NODE_NAME"}, Usage: "`name` of this node"},
		},
		Action: runRestartSandboxes,
	}
}

func runRestartSandboxes(c *cli.Context) error {
	api, err := rest.InClusterConfig()
	if err != nil {
		return fmt.Errorf("find the API server: %w", err)
	}
	httpClient, err := rest.HTTPClientFor(api)
	if err != nil {
		return err
	}
	clients, err := kube.New(api, httpClient)
	if err != nil {
		return err
	}
	sockets := sandboxes.UsualSockets()
	if name := c.String("socket"); name != "" {
		sockets = []string{name}
	}
	for i, name := range sockets {
		sockets[i] = filepath.Join(c.String("run-dir"), name)
	}
	sandboxes.Run(c.Context, sandboxes.Options{
		Kube: clients, Events: kube.NewEventRecorder(c.Context, clients, c.String("node")),
		Namespace: c.String("namespace"), DaemonSet: c.String("daemonset"),
		ConfDir: c.String("conf-dir"), CacheDir: c.String("cache-dir"), Sockets: sockets,
		Log: slog.New(slog.NewJSONHandler(c.App.ErrWriter, nil)),
	})
	return nil
}
