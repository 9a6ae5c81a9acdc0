package agent

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/base/host"
)

// nodeAddressCheckPeriod is how often the agent reads the addresses of its node's interfaces from the kernel.
// Further work is needed only if one of the addresses is in a pool.
const nodeAddressCheckPeriod = 2 * time.Second

// keepNodeAddressesFromPods prevents pods from getting addresses that this node's own interfaces use, until ctx ends.
func (a *Agent) keepNodeAddressesFromPods(ctx context.Context) error {
	poolChanged := make(chan struct{}, 1)
	err := a.pools.informer.On(func(was, is *v2beta1.SpiderIPPool) {
		if was == nil || was.Generation != is.Generation {
			clock.Wake(poolChanged) // Pods may be waiting for the pool.
		}
	}, nil)
	if err != nil {
		return err
	}
	for lastLogged := ""; ; {
		own, err := a.nodeAddressesInPools()
		if err == nil {
			err = a.lessee.KeepOut(ctx, own)
		}
		if err != nil && err.Error() != lastLogged && ctx.Err() == nil {
			a.Log.Warn("keep the addresses of this node from pods", "outcome", "error", "err", err)
		}
		lastLogged = fmt.Sprint(err)
		const least = nodeAddressCheckPeriod / 10
		if !clock.Sleep(ctx, least, nil) || !clock.Sleep(ctx, nodeAddressCheckPeriod-least, poolChanged) {
			return nil
		}
	}
}

// nodeAddressesInPools returns this node's own addresses that are in a pool, each with the name of its interface.
func (a *Agent) nodeAddressesInPools() (map[netip.Addr]string, error) {
	all, err := host.Addresses()
	if err != nil {
		return nil, err
	}
	subnets, err := a.pools.subnets()
	isInPool := func(p netip.Prefix) bool {
		return p.Addr().IsGlobalUnicast() && subnets.Contains(p.Addr()) && a.pools.encodedGatewayAndRoutes(p.Addr()) != nil
	}
	if err != nil || !slices.ContainsFunc(all, isInPool) {
		return nil, err
	}
	interfaces, err := host.Interfaces()
	if err != nil {
		return nil, err
	}
	own := map[netip.Addr]string{}
	for _, i := range interfaces {
		for _, p := range i.Addrs {
			if isInPool(p) {
				own[p.Addr()] = i.Name
			}
		}
	}
	return own, nil
}

// subnets returns the subnets of all pools as one set, for fast lookups: a node may have thousands of
// addresses, as with kube-proxy in IPVS mode, and there may be thousands of pools.
func (p *poolCache) subnets() (*netipx.IPSet, error) {
	var b netipx.IPSetBuilder
	for _, pool := range p.List() {
		if subnet, err := pool.Spec.Prefix(); err == nil {
			b.AddPrefix(subnet)
		}
	}
	return b.IPSet()
}
