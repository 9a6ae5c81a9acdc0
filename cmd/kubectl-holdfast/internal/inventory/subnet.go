package inventory

import (
	"net/netip"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetplan"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// InPool is the state of a subnet's address that a pool has, whether or not a pod uses it.
const InPool AddressState = "pooled"

// SubnetSummary counts the addresses of a subnet.
type SubnetSummary struct {
	Subnet  string `json:"subnet"`
	Network string `json:"network"`
	Size    int64  `json:"size"`
	// InPools is the number of addresses that pools have.
	InPools int64 `json:"inPools"`
	// Free is the number of addresses that a new pool could get, and FreeRanges lists them.
	Free       int64    `json:"free"`
	FreeRanges []string `json:"freeRanges"`
}

// SummarizeSubnet counts the addresses of an existing subnet.
func SummarizeSubnet(v *subnetview.Cluster, name string) SubnetSummary {
	d := v.Divide(name)
	return SubnetSummary{
		Subnet: name, Network: v.Subnets[name].Spec.Subnet, Size: d.All.Count(), InPools: d.InPools.Count(),
		Free: d.Free.Count(), FreeRanges: append([]string{}, v2beta1.FormatRanges(d.Free.IPSet())...),
	}
}

// SubnetDescription lists the pools of a subnet, and the applications that lack addresses.
type SubnetDescription struct {
	SubnetSummary
	Pools     []PoolInSubnet        `json:"pools"`
	Shortages []subnetview.Shortage `json:"shortages,omitempty"`
}

// PoolInSubnet describes a pool of a subnet.
type PoolInSubnet struct {
	Name        string   `json:"name"`
	Application string   `json:"application,omitempty"`
	Ranges      []string `json:"ranges"`
	Size        int64    `json:"size"`
	// Used is the number of addresses that pods have, or that are kept for pods.
	Used int64 `json:"used"`
	// Note says why the pool is invalid, or why an automatic pool stays although its application is not served.
	Note string `json:"note,omitempty"`
}

// DescribeSubnet describes an existing subnet. taken lists its leased or pinned addresses.
func (r *Records) DescribeSubnet(v *subnetview.Cluster, name string, taken []netip.Addr) SubnetDescription {
	used := map[string]int64{}
	for _, a := range r.DescribeAddresses(taken...) {
		if a.State.HasPod() || a.State == KeptForOwnersNextPod || a.Wanted {
			for _, pool := range a.Pools {
				used[pool]++
			}
		}
	}
	d := SubnetDescription{SubnetSummary: SummarizeSubnet(v, name), Pools: []PoolInSubnet{}, Shortages: v.ShortagesIn(name)}
	for _, stored := range v.Divide(name).Pools {
		pool, err := view.NewPool(stored)
		p := PoolInSubnet{Name: pool.Name, Application: pool.Application, Ranges: []string{}, Used: used[pool.Name]}
		if application.IsAutomatic(stored) {
			p.Note, _ = v.ExplainOrphan(stored)
		}
		if err != nil {
			p.Note = "it is invalid: " + err.Error()
		} else {
			p.Ranges, p.Size = append(p.Ranges, v2beta1.FormatRanges(pool.Addresses)...), pool.Parts.Count(pool.Addresses)
		}
		d.Pools = append(d.Pools, p)
	}
	return d
}

// UsageOfSubnet counts the addresses of a subnet by state, and lists up to count that are free and in no pool.
func (r *Records) UsageOfSubnet(d *subnetview.Division, count int) PoolUsage {
	usage := r.UsageOfPool(view.Pool{Addresses: d.All.Without(subnetplan.Union(d.InPools, d.OfNodes)).IPSet()}, count)
	for _, u := range []AddressCountInState{{State: UsedByNodeInterface, Count: d.OfNodes.Count()}, {State: InPool, Count: d.InPools.Count()}} {
		if u.Count > 0 {
			usage.Uses = append(usage.Uses, u)
		}
	}
	return usage
}
