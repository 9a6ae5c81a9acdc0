package poolstatus

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/lease"
)

func TestUsedOutPoolNamesItsHoldersAndARemedy(t *testing.T) {
	w := unreleasedAddressCounts{owners: map[string]int{}, retained: map[string]int{}}
	for i := range 5 {
		w.countPinnedAddress(lease.Identity{Namespace: "shop", Pod: fmt.Sprintf("db-%d", i)}.Holder(), false)
	}
	w.countPinnedAddress(lease.Identity{Namespace: "shop", Pod: "db-5"}.Holder(), true)
	w.countPinnedAddress(lease.Identity{Namespace: "shop", Pod: "vm", Kind: "VirtualMachineInstance"}.Holder(), false)
	w.countPinnedAddress(lease.Identity{Namespace: "shop", Pod: "old", Kind: lease.KindPod}.Holder(), false)
	w.countPinnedAddress(lease.Identity{Namespace: "node", Pod: "worker", Interface: "ens192", Kind: lease.KindNode}.Holder(), false)
	many := map[string]int{}
	for i := range 1000 {
		many[fmt.Sprintf("node-%03d", i)] = 1 + i/999
	}
	for _, test := range []struct {
		withheld unreleasedAddressCounts
		want     string
	}{
		{unreleasedAddressCounts{}, ""},
		{unreleasedAddressCounts{unresponsiveNodes: map[string]int{"a": 3}}, "3 on node a, which does not answer: once you are sure that it is off, delete the Node or taint it with node.kubernetes.io/out-of-service"},
		{unreleasedAddressCounts{unresponsiveNodes: many}, "1001 on nodes that do not answer, node-999 (2), node-000 (1), node-001 (1) and 997 more: once you are sure that they are off, delete the Nodes or taint them with node.kubernetes.io/out-of-service"},
		{unreleasedAddressCounts{externalHosts: []string{"A", "B", "C", "D", "E"}}, "A; B; C; 2 more are used by such machines"},
		{unreleasedAddressCounts{owners: map[string]int{"Cluster shop/pg": 3}, mayBeAbandoned: true},
			"3 kept by Cluster shop/pg (3): kubectl holdfast renumber --pool moves them to another pool (delete the SpiderEndpoint of a pod that will not return)"},
		{w, "6 kept by StatefulSet shop/db (5), VirtualMachineInstance shop/vm (1): kubectl holdfast renumber --pool moves them to another pool; 1 retained without a pod, for StatefulSet shop/db (1): kubectl holdfast release ADDRESS releases one; 1 kept for single pods, which had them from another IPAM or ask for them by name (see status.allocatedIPs)"},
	} {
		if got := test.withheld.String(); got != test.want {
			t.Errorf("the message is\n%s\nwant\n%s", got, strings.TrimSpace(test.want))
		}
	}
}
