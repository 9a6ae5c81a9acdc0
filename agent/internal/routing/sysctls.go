package routing

import (
	"context"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/host"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
)

// sysctlCheckPeriod is how often the agent reads the kernel settings that can make pods lose packets.
const sysctlCheckPeriod = 5 * time.Second

// reportSysctls records an event on the Node for each kernel setting that makes pods lose packets, until ctx
// ends. It does not need the nodenet container. proc is the directory /proc.
func (n *NodeNetworkReconciler) reportSysctls(ctx context.Context, proc fs.FS) error {
	var pacer eventPacer
	var addrs []netip.Prefix
	var interfaces []host.Interface
	return daemon.RunPeriodically(ctx, sysctlCheckPeriod, n.Log, "look at the kernel settings of this node", func(context.Context) error {
		now, err := host.Addresses()
		if err != nil {
			return err
		}
		// Listing the interfaces costs a request for each of them, so the list is kept while no address changes.
		if !slices.Equal(now, addrs) {
			if interfaces, err = host.Interfaces(); err != nil {
				return err
			}
			addrs = now
		}
		subnets, err := n.Subnets()
		if err != nil {
			return fmt.Errorf("find the subnets of the pools: %w", err)
		}
		for _, p := range host.FindSysctlProblems(proc, interfaces, subnets.OverlapsPrefix) {
			if pacer.isDue(p.Setting) {
				n.Events.Event(kube.NodeReference(n.Node.Name, n.Node.UID), corev1.EventTypeWarning, p.Reason, p.Message)
			}
		}
		pacer.endCheck()
		return nil
	})
}
