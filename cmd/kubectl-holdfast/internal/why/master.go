package why

import (
	"fmt"

	"github.com/holdfast-ipam/holdfast/internal/diagnose/nodeinfo"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/refusal"
)

// NodesThatNeedMasters returns the nodes on which the interface would be attached to a master. It returns none for an
// interface that has an error already, or whose pod runs.
func (a *InterfacePoolChoice) NodesThatNeedMasters() (names []string) {
	if a.Error != "" || len(a.masters) == 0 || a.input == nil || a.input.Pod.Status.PodIP != "" {
		return nil
	}
	for _, node := range a.candidates {
		names = append(names, node.Name)
	}
	return names
}

// SetErrorIfMasterIsMissing sets the field Error if one of the interface's nodes lacks a master of its network. A node
// without an entry in links is not judged.
func (a *InterfacePoolChoice) SetErrorIfMasterIsMissing(links map[string]nodeinfo.Links) {
	var lacking []string
	var first refusal.Refusal
	for _, node := range a.NodesThatNeedMasters() {
		for _, master := range a.masters {
			if _, has := links[node].Find(master); has || links[node] == nil {
				continue
			}
			if lacking = append(lacking, node); len(lacking) == 1 {
				first = refusal.MissingMaster(a.Network, master, node, links[node].DescribeNICs())
			}
			break
		}
	}
	if len(lacking) > 0 {
		a.fail("%s", first.String())
	}
	if len(lacking) > 1 {
		a.Error += fmt.Sprintf(". %d of the pod's %d nodes lack it", len(lacking), len(a.candidates))
	}
}
