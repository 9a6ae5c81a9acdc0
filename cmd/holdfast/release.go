package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"

	"github.com/urfave/cli/v2"

	"github.com/holdfast-ipam/holdfast/cni"
)

func releaseAddressCommand() *cli.Command {
	return &cli.Command{
		Name:      "release",
		Usage:     "release an address that this node leases, unless a pod or a sandbox needs it",
		ArgsUsage: "ADDRESS",
		Description: "Flags come before the address. `kubectl holdfast release` finds the node of an address, and also\n" +
			"looks for a StatefulSet that needs it. All addresses of a pod that is gone are released together, and named.",
		Flags:  append(socketAndOutputFlags(), &cli.BoolFlag{Name: "dry-run", Usage: "only say whether the address would be released"}),
		Action: runReleaseAddress,
	}
}

func runReleaseAddress(c *cli.Context) error {
	format := c.String("output")
	if format != "table" && format != "json" {
		return fmt.Errorf("--output is %q: want table or json", format)
	}
	addr, err := netip.ParseAddr(c.Args().First())
	if err != nil || c.NArg() != 1 {
		return fmt.Errorf("want one address, as in: holdfast release --dry-run 10.6.168.101")
	}
	client := cni.Client{Socket: c.String("socket")}
	result, err := client.Release(c.Context, cni.ReleaseRequest{Address: addr, DryRun: c.Bool("dry-run")})
	if err != nil {
		return err
	}
	if format == "json" {
		return json.NewEncoder(c.App.Writer).Encode(result)
	}
	if !result.Released {
		return errors.New(addr.String() + " is not released: " + result.Reason)
	}
	fmt.Fprintf(c.App.Writer, "%s is released: %s\n", addr, result.Reason)
	return nil
}
