//go:build linux

package ifacer

import (
	"cmp"
	"context"
	"net/netip"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/internal/uplink"
)

// guardUplink refuses a pod whose main plugin would attach it to a link that leads nowhere, and keeps the MTU
// of the main plugin's bridge. Before the main plugin, a refusal changes nothing on the node.
func (c *networkConfig) guardUplink(ctx context.Context, args *skel.CmdArgs) error {
	ctx, cancel := context.WithTimeout(ctx, cni.AddTimeout)
	defer cancel()
	network := uplink.Describe(args.StdinData, args.Netns, args.IfName)
	// The pod's gateway is not known here, so any address of the node on the bridge may be that gateway.
	mayBeGateway := func(netip.Addr) bool { return true }
	if fault := network.Check(ctx, func() bool { return c.isLinkDetectionEnabled(ctx) }, mayBeGateway); fault != nil {
		return types.NewError(types.ErrTryAgainLater, fault.Problem, fault.Remedy)
	}
	if err := network.KeepBridgeMTU(ctx); err != nil {
		return types.NewError(types.ErrInternal, err.Error(), "the request is retried")
	}
	return nil
}

// isLinkDetectionEnabled fetches the setting enableLinkDetection from the agent. If no agent answers, the
// setting's default applies.
func (c *networkConfig) isLinkDetectionEnabled(ctx context.Context) bool {
	agent := cni.Client{Socket: cmp.Or(c.Socket, cni.DefaultSocket), Patience: cni.AddPatience}
	status, err := agent.Status(ctx)
	return err != nil || status.LinkDetection
}
