package reader

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
)

// SubnetRecords holds the records of subnets, and of the leased or pinned addresses in one of them.
type SubnetRecords struct {
	*AddressRecords
	View *subnetview.Cluster
}

// RecordsOfSubnet returns the records of a subnet and its addresses. If the name is empty, the result has all
// subnets and no addresses. Workloads are read only if withApplications is set.
func (r *Reader) RecordsOfSubnet(ctx context.Context, name string, withApplications bool) (*SubnetRecords, error) {
	subnets, err := r.listSubnets(ctx)
	if err != nil {
		return nil, err
	}
	if name != "" && subnets[name] == nil {
		return nil, &NotFoundError{"subnet " + name}
	}
	l := newAddressRecordsLoader(r)
	settings := decodeSettings(defaultAgentNamespace, nil)
	if withApplications {
		settings = l.loadSettings(ctx)
	}
	v := settings.newSubnetView()
	v.Subnets = subnets
	if err := runParallel(func() error { return l.loadPoolsAndBlocks(ctx) }, func() error { return l.loadUseOfSubnets(ctx, v, withApplications) }); err != nil {
		return nil, err
	}
	if l.found.Pools == nil || l.found.Blocks == nil {
		return nil, &forbiddenError{"SpiderIPPools and IPBlocks, which have the addresses of subnets"}
	}
	v.Pools = byName(l.found.StoredPools)
	if name == "" {
		return &SubnetRecords{&l.found, v}, nil
	}
	if _, err := subnets[name].Spec.AsPool().Addresses(); err != nil {
		l.addWarning(fmt.Errorf("subnet %s gives no addresses: %w", name, err))
	} else if subnets[name].DeletionTimestamp != nil {
		l.addWarning(fmt.Errorf("subnet %s is being deleted: no pool gets an address of it", name))
	}
	l.found.Addresses = l.found.LeasedOrPinnedAddresses(v.Divide(name).All.IPSet())
	return &SubnetRecords{&l.found, v}, l.loadAddressOwners(ctx, false)
}

// FindSubnetOfAddress returns the name of the subnet that has an address. It returns "" if there is none, or if
// subnets cannot be read.
func (r *Reader) FindSubnetOfAddress(ctx context.Context, addr netip.Addr) string {
	subnets, _ := r.listSubnets(ctx) // The name only makes an error message more precise.
	for _, name := range slices.Sorted(maps.Keys(subnets)) {
		if subnets[name].Spec.AsPool().Has(addr) {
			return name
		}
	}
	return ""
}

// HasSubnet reports whether a subnet exists and can be read.
func (r *Reader) HasSubnet(ctx context.Context, name string) bool {
	subnets, _ := r.listSubnets(ctx) // The caller then reports that no object has the name.
	return subnets[name] != nil
}
