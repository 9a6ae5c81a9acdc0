package selection

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// ParentInterface is the node interface on which the pod's interface is created.
type ParentInterface struct {
	Name string
	// Addresses lists the addresses that are configured on this interface of the node.
	Addresses []netip.Prefix
}

// parentInterfaceMismatchReason returns a reason for refusing the pool if the master (the node's parent
// interface of the pod's interface) has no address in the pool's subnet. The master is then on another
// network, or on another rail (parallel fabric) of the same network.
func (in *Input) parentInterfaceMismatchReason(pool *v2beta1.SpiderIPPool) string {
	if in.Master == nil {
		return ""
	}
	subnet, err := pool.Spec.Prefix()
	if err != nil {
		return fmt.Sprintf("has no usable subnet (spec.subnet is %q)", pool.Spec.Subnet)
	}
	var has []string
	for _, a := range in.Master.Addresses {
		if subnet.Contains(a.Addr()) {
			return ""
		}
		has = append(has, a.String())
	}
	if len(has) == 0 {
		has = []string{"no address"}
	}
	return fmt.Sprintf("is not for master %s, which has %s and nothing in spec.subnet %s (match_master_subnet of the network's configuration)",
		in.Master.Name, strings.Join(has, ", "), subnet)
}
