package main

import (
	"fmt"
	"log/slog"

	"github.com/urfave/cli/v2"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/jobs/install"
)

func multusConfigCommand() *cli.Command {
	return &cli.Command{
		Name:  "multus-config",
		Usage: "keep the configuration of Multus on this node until Multus is uninstalled",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "from", Required: true, Usage: "`directory` in which Multus' entry point writes the configuration"},
			&cli.StringFlag{Name: "conf-dir", Required: true, Usage: "`directory` of the node's configurations"},
			&cli.StringFlag{Name: "bin-dir", EnvVars: []string{"HOLDFAST_BIN_DIR"}, Usage: "`directory` of the node's plugins, to add portmap and bandwidth to the default network if it has them"},
			&cli.StringFlag{Name: "mesh-bin-dir", EnvVars: []string{"HOLDFAST_MESH_BIN_DIR"}, Usage: "`directory` of the node's plugins, to notice that a service mesh was uninstalled"},
			&cli.StringFlag{Name: "kubeconfig", Required: true, Usage: "`path` of the plugin's kubeconfig"},
			&cli.StringFlag{Name: "namespace", Required: true, Usage: "`name` of the namespace of the DaemonSet"},
			&cli.StringFlag{Name: "daemonset", Required: true, Usage: "`name` of the DaemonSet that installs Multus"},
			&cli.StringFlag{Name: "account", Required: true, Usage: "`name` of the plugin's service account"},
			&cli.BoolFlag{Name: "keep", EnvVars: []string{"HOLDFAST_KEEP_MULTUS"}, Usage: "leave the configuration on the node when Multus is uninstalled"},
			&cli.StringFlag{Name: "node", Required: true, EnvVars: []string{"NODE_NAME"}, Usage: "`name` of this node"},
		},
		Action: runMultusConfig,
	}
}

func runMultusConfig(c *cli.Context) error {
	api, err := rest.InClusterConfig()
	if err != nil {
		return fmt.Errorf("find the API server: %w", err)
	}
	install.MaintainMultusConf(c.Context, install.MultusOptions{
		API: api, From: c.String("from"), BinDir: c.String("bin-dir"), ConfDir: c.String("conf-dir"), Kubeconfig: c.String("kubeconfig"),
		Namespace: c.String("namespace"), DaemonSet: c.String("daemonset"), Account: c.String("account"),
		Node: c.String("node"), Keep: c.Bool("keep"), MeshBinDir: c.String("mesh-bin-dir"),
		Log: slog.New(slog.NewJSONHandler(c.App.ErrWriter, nil)),
	})
	return nil
}
