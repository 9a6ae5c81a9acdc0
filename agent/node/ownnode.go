package node

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"time"

	"go4.org/netipx"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/daemon"
	"github.com/holdfast-ipam/holdfast/internal/host"
	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// ownPeriod is how often the agent looks at the addresses of its node's interfaces. A look reads
// them from the kernel, and costs nothing else unless one of them is in a pool.
const ownPeriod = 2 * time.Second

// keepOwn keeps the addresses that this node's interfaces have from pods, until ctx ends.
func (a *Agent) keepOwn(ctx context.Context) error {
	said := ""
	return daemon.Every(ctx, ownPeriod, a.Log, "read the addresses of this node", func(ctx context.Context) error {
		own, err := a.ownAddresses()
		if err != nil {
			return err
		}
		text := ""
		if err := a.lessee.KeepOut(ctx, own); err != nil {
			text = err.Error()
		}
		if text != said && text != "" && ctx.Err() == nil {
			a.Log.Warn("keep the addresses of this node from pods", "outcome", "error", "err", text)
		}
		said = text
		return nil
	})
}

// ownAddresses returns the addresses of this node that are in a pool, with their interfaces.
func (a *Agent) ownAddresses() (map[netip.Addr]string, error) {
	all, err := host.Addresses()
	if err != nil {
		return nil, err
	}
	subnets, err := a.pools.subnets()
	if err != nil || !slices.ContainsFunc(all, func(p netip.Prefix) bool { return a.inPool(subnets, p.Addr()) }) {
		return nil, err
	}
	interfaces, err := host.Interfaces()
	if err != nil {
		return nil, err
	}
	own := map[netip.Addr]string{}
	for _, i := range interfaces {
		for _, p := range i.Addrs {
			if a.inPool(subnets, p.Addr()) {
				own[p.Addr()] = i.Name
			}
		}
	}
	return own, nil
}

// subnets returns the networks of all pools. A node may have thousands of addresses, as with
// kube-proxy's mode ipvs, and there may be thousands of pools.
func (p *pools) subnets() (*netipx.IPSet, error) {
	var b netipx.IPSetBuilder
	for _, pool := range p.List() {
		if subnet, err := pool.Spec.Prefix(); err == nil {
			b.AddPrefix(subnet)
		}
	}
	return b.IPSet()
}

// inPool reports whether pods could get an address of an interface from a pool.
func (a *Agent) inPool(subnets *netipx.IPSet, addr netip.Addr) bool {
	return addr.IsGlobalUnicast() && subnets.Contains(addr) && a.pools.detailOf(addr) != nil
}

// settingsPeriod is how often the agent looks at the kernel settings of its node, and repeats the
// event about a setting that loses packets.
const settingsPeriod = 10 * time.Minute

// reviewSettings writes events about kernel settings of this node with which pods lose packets,
// until ctx ends.
func (a *Agent) reviewSettings(ctx context.Context) error {
	return daemon.Every(ctx, settingsPeriod, a.Log, "look at the kernel settings of this node", func(ctx context.Context) error {
		interfaces, err := host.Interfaces()
		if err != nil {
			return err
		}
		subnets, err := a.pools.subnets()
		if err != nil {
			return err
		}
		for _, f := range host.Look(os.DirFS("/proc"), interfaces, func(n netip.Prefix) bool { return subnets.OverlapsPrefix(n) }) {
			a.Events.Event(a.nodeReference(), corev1.EventTypeWarning, f.Reason, f.Message)
		}
		return nil
	})
}

// nodeReference returns the reference to this agent's Node, for events.
func (a *Agent) nodeReference() *corev1.ObjectReference {
	return kube.NodeReference(a.node.Name, a.node.UID)
}
