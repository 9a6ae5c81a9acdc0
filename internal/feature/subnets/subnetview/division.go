package subnetview

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"go4.org/netipx"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// Division says how the addresses of a subnet are divided.
type Division struct {
	// Pools lists the subnet's pools, ordered by name.
	Pools []*v2beta1.SpiderIPPool
	// All holds the subnet's addresses, and InPools holds those that pools have.
	All, InPools subnetplan.Set
	// OfNodes holds the addresses of nodes that are in no pool.
	OfNodes subnetplan.Set
	// Free holds the addresses that a new pool could get.
	Free subnetplan.Set
}

// Divide returns the division of an existing subnet. An invalid subnet has no addresses.
func (c *Cluster) Divide(name string) Division {
	subnet := c.Subnets[name]
	d := Division{All: addressesOf(subnet.Spec.AsPool()).Without(parseAddress(subnet.Spec.Gateway)), Pools: c.poolsOf(subnet)}
	var inPools, ofNodes []netipx.IPRange
	routers := subnetplan.RoutersOf(subnet.Spec.AsPool())
	for _, pool := range d.Pools {
		inPools, routers = append(inPools, addressesOf(&pool.Spec)...), append(routers, subnetplan.RoutersOf(&pool.Spec)...)
	}
	for _, node := range c.Records.Nodes {
		for _, a := range node.Status.Addresses {
			ofNodes = append(ofNodes, parseAddress(a.Address)...)
		}
	}
	d.InPools = subnetplan.Union(inPools).Within(d.All)
	d.OfNodes = subnetplan.Union(ofNodes).Within(d.All).Without(d.InPools)
	d.Free = d.All.Without(subnetplan.Union(d.InPools, d.OfNodes, routers, subnetplan.ReservedBy(c.Records.Reserved), c.addressUsage().Taken))
	return d
}

// poolsOf returns the subnet's automatic pools, and all other pools in its network.
func (c *Cluster) poolsOf(subnet *v2beta1.SpiderSubnet) []*v2beta1.SpiderIPPool {
	network, _ := subnet.Spec.AsPool().Prefix() // An invalid prefix overlaps nothing.
	return slices.DeleteFunc(view.InOrder(c.Pools), func(pool *v2beta1.SpiderIPPool) bool {
		ofPool, _ := pool.Spec.Prefix()
		isTakenFromSubnet := application.IsAutomatic(pool) && pool.Labels[application.LabelSubnet] == subnet.Name
		return !isTakenFromSubnet && !network.Overlaps(ofPool)
	})
}

// addressesOf returns the addresses of a pool or a subnet, or none if the spec is invalid.
func addressesOf(spec *v2beta1.IPPoolSpec) subnetplan.Set {
	addrs, _ := spec.Addresses()
	return subnetplan.SetOf(addrs)
}

// parseAddress returns the set of one address, or the empty set if the text is no address.
func parseAddress(text string) subnetplan.Set {
	addr, err := netip.ParseAddr(text)
	if err != nil || addr.Zone() != "" {
		return nil
	}
	return subnetplan.Set{netipx.IPRangeFrom(addr, addr)}
}

// Parties names the objects of a conflict. Pool and OtherSubnet are both empty for an invalid subnet.
type Parties struct{ Subnet, OtherSubnet, Pool string }

// Conflicts describes the invalid subnets, the subnets that overlap, and the pools with addresses outside their
// subnet. Objects that are being deleted do not count.
func (c *Cluster) Conflicts() map[Parties]string {
	conflicts := map[Parties]string{}
	networks := map[string]netip.Prefix{}
	for _, name := range slices.Sorted(maps.Keys(c.Subnets)) {
		subnet := c.Subnets[name]
		if subnet.DeletionTimestamp != nil {
			continue
		}
		addrs, err := subnet.Spec.AsPool().Addresses()
		if err != nil {
			conflicts[Parties{Subnet: name}] = fmt.Sprintf("SpiderSubnet %s gives no addresses: %v", name, err)
			continue
		}
		network, _ := subnet.Spec.AsPool().Prefix() // Addresses has parsed it.
		for other, ofOther := range networks {
			if network.Overlaps(ofOther) {
				conflicts[Parties{Subnet: name, OtherSubnet: other}] = fmt.Sprintf("SpiderSubnet %s (%s) overlaps SpiderSubnet %s (%s)", name, network, other, ofOther)
			}
		}
		networks[name] = network
		inSubnet := subnetplan.SetOf(addrs)
		for _, pool := range c.poolsOf(subnet) {
			outside := addressesOf(&pool.Spec).Without(inSubnet)
			if pool.Spec.PerNode.Count(outside.IPSet()) > 0 && pool.DeletionTimestamp == nil {
				conflicts[Parties{Subnet: name, Pool: pool.Name}] = fmt.Sprintf("pool %s has %s, which SpiderSubnet %s lacks", pool.Name, FormatSet(outside), name)
			}
		}
	}
	return conflicts
}
