// Command holdfast-cni contains all parts of Holdfast that change the network of a node or a pod, in one
// static binary: the CNI plugins, and the subcommand node-network (nodenetwork.go).
//
// The name by which it is called selects the plugin: "spiderpool", the IPAM
// plugin (package cni), "coordinator", which connects pods with their node
// (package cni/coordinator), "ifacer", which creates VLAN interfaces and
// bonds on the node (package cni/ifacer), or "holdfast-quiet", which configures
// an interface on a bridge (package cni/quiet).
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/coordinator"
	"github.com/holdfast-ipam/holdfast/cni/ifacer"
	"github.com/holdfast-ipam/holdfast/cni/quiet"
	"github.com/holdfast-ipam/holdfast/internal/base/buildversion"
)

// version is set by the linker: -ldflags "-X main.version=v1.2.3". It is empty after `go install`.
var version string

const help = `holdfast-cni contains the CNI plugins of Holdfast. The container runtime starts it
from its plugin directory (usually /opt/cni/bin), by the name of a plugin:

    spiderpool     assigns addresses: {"ipam": {"type": "spiderpool"}}
    coordinator    connects pods with their node: {"type": "coordinator"}
    ifacer         creates VLAN interfaces and bonds on the node, and checks links: {"type": "ifacer"}
    holdfast-quiet configures an interface on a bridge, silently for a virtual machine

Holdfast's DaemonSet installs it on every node ("holdfast install-cni"). To install
it manually:

    install holdfast-cni /opt/cni/bin/spiderpool
    install holdfast-cni /opt/cni/bin/coordinator
    install holdfast-cni /opt/cni/bin/ifacer
    install holdfast-cni /opt/cni/bin/holdfast-quiet

"holdfast-cni node-network" restores what other programs on the node remove of the
network of running pods. It runs in a container of the DaemonSet: see its --help.
`

func main() {
	growStack(0)
	os.Exit(run(os.Args))
}

// growStack grows the main goroutine's stack, in one step, to the size that an ADD needs. Otherwise the Go
// runtime would double the stack several times, deep in the call chain, and each time page in the stack maps
// of all active functions. That costs 3 % of a plugin's run time.
//
//go:noinline
func growStack(i int) byte {
	var frame [20 << 10]byte
	return frame[i]
}

// run runs the plugin that args[0] names and returns the exit code.
func run(args []string) int {
	role := filepath.Base(args[0])
	calledAsPlugin := os.Getenv("CNI_COMMAND") != ""
	if !calledAsPlugin && len(args) > 1 && args[1] == "--version" {
		fmt.Println("holdfast-cni", buildversion.Version(version))
		return 0
	}
	if !calledAsPlugin && len(args) > 1 && args[1] == nodeNetworkCommand {
		return runNodeNetwork(args[2:])
	}
	ipam := skel.CNIFuncs{Add: withContext(cni.Add), Del: withContext(cni.Del), Check: withContext(cni.Check), GC: withContext(cni.GC), Status: withContext(cni.Ready)}
	switch role {
	case "spiderpool":
		return runCNICommand(role, ipam)
	case "holdfast-quiet":
		ipam.Add = withContext(quiet.Add)
		return runCNICommand(role, ipam)
	case "coordinator":
		return runCNICommand(role, skel.CNIFuncs{
			Add: withContext(coordinator.Add), Del: coordinator.Del, Check: withContext(coordinator.Check), GC: coordinator.GC, Status: withContext(coordinator.Ready),
		})
	case "ifacer":
		return runCNICommand(role, skel.CNIFuncs{Add: ifacer.Add, Del: ifacer.Del, Check: ifacer.Check, GC: ifacer.GC, Status: ifacer.Ready})
	}
	if calledAsPlugin {
		return printError(types.NewError(types.ErrInvalidNetworkConfig, fmt.Sprintf("Holdfast has no CNI plugin %q", role),
			"set the type in the network configuration to spiderpool (for ipam), coordinator or ifacer (in a chain), and install the plugin under that name"))
	}
	if len(args) > 1 && (args[1] == "--help" || args[1] == "-h") {
		fmt.Print(help)
		return 0
	}
	fmt.Fprint(os.Stderr, help)
	return 2
}

// withContext adapts the handler of a CNI command to package skel, which passes no context.
func withContext(verb func(context.Context, *skel.CmdArgs) error) func(*skel.CmdArgs) error {
	return func(args *skel.CmdArgs) error { return verb(context.Background(), args) }
}

// runCNICommand runs the handler for the CNI command in CNI_COMMAND, and returns the exit code. The network
// configuration is read from stdin.
func runCNICommand(role string, verbs skel.CNIFuncs) int {
	about := fmt.Sprintf("CNI plugin %s of Holdfast %s", role, buildversion.Version(version))
	if err := skel.PluginMainFuncsWithError(verbs, cni.Versions(), about); err != nil {
		return printError(err)
	}
	return 0
}

// printError prints a CNI error result on stdout (CNI spec, section 5 "Error"), and returns the exit code.
func printError(err *types.Error) int {
	if printErr := err.Print(); printErr != nil {
		fmt.Fprintln(os.Stderr, "print the error result:", printErr)
	}
	return 1
}
