package feature

import (
	"github.com/holdfast-ipam/holdfast/internal/feature/rails/dranet"
	"github.com/holdfast-ipam/holdfast/internal/feature/renumber"
	"github.com/holdfast-ipam/holdfast/internal/feature/subnets/subnetdemand"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// PoolSources lists the features that name pools for an interface. Agent, controller and kubectl plugin ask them in
// this order, and before the pod's annotations ippools and ippool.
func PoolSources() []selection.Source {
	return []selection.Source{
		dranet.PoolsOfProfile,
		subnetdemand.AutomaticPools,
	}
}

// Replacers lists the features that take a kept address away, for whoever has to foresee that before the CNI ADD.
func Replacers() []selection.Replacer {
	return []selection.Replacer{
		renumber.Replace,
	}
}
