package coordinator

import (
	"context"
	"errors"
	"net/netip"

	"github.com/containernetworking/cni/pkg/skel"
	current "github.com/containernetworking/cni/pkg/types/100"
	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/cni/detect"
	"github.com/holdfast-ipam/holdfast/cni/internal/announce"
)

// endProbe ends the probe that the IPAM may have begun for the interface ([detect.Begin]). If another host has the
// address, it takes that from the pod, tells the agent, and returns an error. The later it runs, the slower a host it
// finds. But it has to precede the announcement and a change of the MAC address, which draw that host's traffic here.
func (c *networkConfig) endProbe(ctx context.Context, args *skel.CmdArgs, result *current.Result) error {
	var own []netip.Prefix
	for ip := range announce.ConfigurationsOf(result, args.IfName) {
		if prefix, ok := netipx.FromStdIPNet(&ip.Address); ok {
			own = append(own, prefix)
		}
	}
	if len(own) != 1 || !own[0].Addr().Is4() {
		return nil
	}
	var found []detect.Finding
	suspect, err := detect.Answered(args.Netns, args.IfName, own[0].Addr())
	if suspect != nil {
		found, err = detect.Probe(ctx, args.Netns, args.IfName, []detect.Target{{Prefix: own[0], Effort: detect.Quick, Suspect: suspect}})
	}
	if detect.IsOffLink(err) {
		return nil
	}
	if len(found) == 0 || found[0].UsedBy == nil {
		return err
	}
	pod, err := cni.ParsePod(args.Args)
	if err := errors.Join(err, Withdraw(args.Netns, args.IfName, found[0].Addr)); err != nil {
		return err
	}
	agent := &cni.Client{Socket: c.Socket, Patience: cni.AddPatience}
	return agent.FailForConflict(ctx, cni.Attachment{ContainerID: args.ContainerID, Interface: args.IfName, Pod: pod},
		cni.Conflict{Address: found[0].Addr, MAC: found[0].UsedBy.String()})
}
