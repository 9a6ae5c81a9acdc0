package main

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/probe"
)

func describeNodeCommand() *cli.Command {
	return &cli.Command{
		Name: "describe-node", Usage: "print this node's links, routes and CNI files as JSON, without credentials",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "links", Usage: "print only the links"},
			&cli.StringFlag{Name: "conf-dir", Value: "/host/etc/cni/net.d", Usage: "`directory` of the node's configurations"},
			&cli.StringFlag{Name: "bin-dir", Value: "/host/opt/cni/bin", Usage: "`directory` of the node's plugins"},
		},
		Action: func(c *cli.Context) error {
			links, err := nodeinfo.ReadLinks()
			if err != nil {
				return err
			}
			node := nodeinfo.Node{Links: links}
			if !c.Bool("links") {
				node.AddRoutes()
				node.AddCNIFiles(c.String("conf-dir"), c.String("bin-dir"))
			}
			out := json.NewEncoder(c.App.Writer)
			out.SetIndent("", "  ")
			return out.Encode(node)
		},
	}
}

func probeCommand() *cli.Command {
	return &cli.Command{
		Name: "probe", Usage: "send the packets of kubectl holdfast try, and print what came back",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "plan", Required: true, Usage: "`JSON` with the targets"},
			&cli.StringFlag{Name: "to", Usage: "`path` of a file for the result, in place of the standard output"},
		},
		Action: func(c *cli.Context) error {
			var plan probe.Plan
			if err := json.Unmarshal([]byte(c.String("plan")), &plan); err != nil {
				return fmt.Errorf("read --plan: %w", err)
			}
			text, err := json.Marshal(probe.Run(c.Context, plan))
			if err != nil {
				return err
			}
			if path := c.String("to"); path != "" {
				return os.WriteFile(path, text, 0o600)
			}
			_, err = c.App.Writer.Write(text)
			return err
		},
	}
}

func probeServerCommand() *cli.Command {
	return &cli.Command{
		Name: "probe-server", Usage: "answer the packets of kubectl holdfast try",
		Flags: []cli.Flag{&cli.StringFlag{Name: "token", Required: true, Usage: "`text` with which each packet begins"}},
		Action: func(c *cli.Context) error {
			links, err := nodeinfo.ReadLinks()
			if err != nil {
				return err
			}
			var addresses []netip.Addr
			for _, link := range links {
				for _, p := range link.Addresses {
					addresses = append(addresses, p.Addr())
				}
			}
			server, err := probe.Listen(c.Context, c.String("token"), addresses)
			if err != nil {
				return err
			}
			return server.Serve(c.Context)
		},
	}
}
