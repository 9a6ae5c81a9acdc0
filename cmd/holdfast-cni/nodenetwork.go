package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/coordinator"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/firewall"
	"github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/rules"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet/keeper"
)

// nodeNetworkCommand is the subcommand that keeps the network of a node and its pods in the desired state. It
// is part of this binary because it shares code with the plugins, and because the binaries with a Kubernetes
// client would need several times as much memory on every node.
const nodeNetworkCommand = "node-network"

// hostProcDir has the node's /proc/sys/net as sys/net, if the chart mounts it. The container's own /proc/sys is read-only.
const hostProcDir = "/host/proc"

// runNodeNetwork runs the node-network subcommand until SIGINT or SIGTERM, and returns the exit code.
func runNodeNetwork(args []string) int {
	o := keeper.Options{Print: func(line string) { fmt.Fprintln(os.Stderr, time.Now().UTC().Format(time.RFC3339), line) }}
	f := flag.NewFlagSet("holdfast-cni "+nodeNetworkCommand, flag.ContinueOnError)
	f.StringVar(&o.Socket, "socket", "/run/holdfast/node-network.sock", "`path` of the unix socket for the agent")
	f.StringVar(&o.NetnsDir, "netns-dir", "/var/run/netns", "`directory` of the runtime's network namespaces, with the mounts of the node")
	f.StringVar(&o.RequestsDir, "requests-dir", coordinator.RequestsDir(cni.DefaultSocket), "`directory` in which the plugin coordinator leaves its requests, beside the agent's socket")
	f.StringVar(&o.ConfDir, "conf-dir", "/host/etc/cni/net.d", "`directory` of the node's network configurations")
	f.BoolVar(&o.TuneSysctls, "tune-sysctls", false, "keep the kernel settings that holdfast tune-node makes")
	if err := f.Parse(args); errors.Is(err, flag.ErrHelp) {
		return 0
	} else if err != nil {
		return 2
	}
	o.ProcDir = "/proc"
	if _, err := os.Stat(hostProcDir + "/sys/net"); err == nil {
		o.ProcDir = hostProcDir
	}
	// Memory matters more than CPU here: the process runs on every node and is mostly idle.
	debug.SetGCPercent(30)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	k, err := keeper.New(o)
	if err == nil {
		policies := &firewall.Firewall{NodeNetns: "/proc/thread-self/ns/net", NetnsDir: o.NetnsDir, Print: o.Print}
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() error { return k.Run(ctx) })
		group.Go(func() error { return policies.Run(ctx, rules.Socket(o.Socket)) })
		err = group.Wait()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "holdfast-cni:", err)
		return 1
	}
	return 0
}
