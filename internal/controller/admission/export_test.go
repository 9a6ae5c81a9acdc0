package admission

import (
	"context"
	"net/netip"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// PodsUsingPool returns the names of the pods that keep a deleted pool. others are the other pools of its subnet.
func PodsUsingPool(ctx context.Context, kinds *crds.Clients, pool *v2beta1.SpiderIPPool, others []v2beta1.SpiderIPPool) (map[netip.Addr]string, error) {
	all, err := apiReader{kinds}.usersOfPool(ctx, pool, others)
	names := map[netip.Addr]string{}
	for addr, c := range all {
		names[addr] = c.HolderName()
	}
	return names, err
}
