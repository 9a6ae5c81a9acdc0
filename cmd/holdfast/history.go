package main

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/urfave/cli/v2"

	"github.com/holdfast-ipam/holdfast/agent/inspect"
)

func addressHistoryCommand() *cli.Command {
	return &cli.Command{
		Name:        "history",
		Usage:       "list the pods of this node that had an address",
		ArgsUsage:   "ADDRESS",
		Description: "Flags come before the address. `kubectl holdfast show` merges the answers of all nodes.",
		Flags:       socketAndOutputFlags(),
		Action:      printAddressHistory,
	}
}

func printAddressHistory(c *cli.Context) error {
	format := c.String("output")
	if format != "table" && format != "json" {
		return fmt.Errorf("--output is %q: want table or json", format)
	}
	addr, err := netip.ParseAddr(c.Args().First())
	if err != nil || c.NArg() != 1 {
		return errors.New("want one address, as in: holdfast history 10.6.168.101")
	}
	return inspect.History(c.Context, c.String("socket"), addr, format == "json", c.App.Writer)
}
