// Package features is the place where the optional features join the agent. Each has a package onnode in its folder.
package features

import (
	"github.com/holdfast-ipam/holdfast/internal/agentapi"
	"github.com/holdfast-ipam/holdfast/internal/feature"
	backups "github.com/holdfast-ipam/holdfast/internal/feature/backups/onnode"
	machines "github.com/holdfast-ipam/holdfast/internal/feature/machines/onnode"
	netpolicy "github.com/holdfast-ipam/holdfast/internal/feature/netpolicy/onnode"
	pernode "github.com/holdfast-ipam/holdfast/internal/feature/pernode/onnode"
	rails "github.com/holdfast-ipam/holdfast/internal/feature/rails/onnode"
	renumber "github.com/holdfast-ipam/holdfast/internal/feature/renumber/onnode"
)

// All returns the features.
func All(dranetSocket string) agentapi.Features {
	return agentapi.Features{PoolSources: feature.PoolSources(), New: func(parts *agentapi.Parts) []agentapi.Feature {
		return []agentapi.Feature{
			rails.New(parts, dranetSocket),
			machines.New(parts),
			backups.New(parts),
			renumber.New(parts),
			pernode.New(parts),
			netpolicy.New(parts),
		}
	}}
}
