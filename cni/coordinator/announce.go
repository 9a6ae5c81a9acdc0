package coordinator

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/containernetworking/cni/pkg/skel"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/vishvananda/netlink"

	"github.com/holdfast-ipam/holdfast/cni/internal/announce"
	"github.com/holdfast-ipam/holdfast/cni/internal/netns"
)

// announceIfDisabledByCluster announces the interface's addresses if only the SpiderCoordinator has turned the plugin
// off. The network's IPAM cannot know that, and has left the announcement and the end of its probe to this plugin.
func (c *networkConfig) announceIfDisabledByCluster(ctx context.Context, args *skel.CmdArgs) error {
	if c.Mode == modeDisabled {
		return nil
	}
	result, err := current.NewResultFromResult(c.PrevResult)
	if err != nil {
		return fmt.Errorf("decode prevResult: %w", err)
	}
	if err := c.endProbe(ctx, args, result); err != nil {
		return err
	}
	return announce.Result(ctx, args, result)
}

// hostsThatAsked returns the neighbours of an interface whose MAC address the pod knows. Each may have asked
// for the pod's address, and has cached the interface's present MAC address then.
func hostsThatAsked(pod *netnsHandle, nic netlink.Link) (hosts []netip.Addr, err error) {
	all, err := netns.Dump(func() ([]netlink.Neigh, error) { return pod.NeighList(nic.Attrs().Index, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list the neighbours of %s: %w", nic.Attrs().Name, err)
	}
	for _, n := range all {
		if addr := addrFromNetIP(n.IP); addr.IsValid() && n.State&(netlink.NUD_STALE|netlink.NUD_DELAY|netlink.NUD_PROBE|netlink.NUD_REACHABLE) != 0 {
			hosts = append(hosts, addr)
		}
	}
	return hosts, nil
}
