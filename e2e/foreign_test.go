//go:build e2e

//scenario:covers cni/detect/ cni/conflictprobe.go cni/coordinator/probe.go lease/lessee/ipconflict.go agent/conflict.go agent/guard.go internal/network/nodenet/keeper/guard.go
//scenario:takes 70s

package e2e

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/e2e/cluster"
)

func TestPodsLeaveTheAddressesOfOtherHostsAlone(t *testing.T) {
	s := begin(t, "foreign")
	printer, machine, client := s.wiredHost("10.6.182.1"), s.wiredHost("10.6.182.11"), s.wiredHost("10.6.182.201")
	printerAddr, machineAddr := netip.MustParseAddr("10.6.182.1"), netip.MustParseAddr("10.6.182.11")
	client.believes(printerAddr, printer.mac, grace)
	client.believes(machineAddr, machine.mac, grace)
	node := s.workers()[0]

	// A pod that may have another address gets one. A pod that names the machine's address waits.
	counts := []func() time.Duration{client.countHolders(printerAddr), client.countHolders(machineAddr)}
	s.statefulSet("cache", 1, template("cache", s.wholePool("any", "10.6.182.1-10.6.182.9"), onNode(node)))
	s.statefulSet("db", 1, template("db", s.wholePool("moved", "10.6.182.11-10.6.182.19"), func(t *corev1.PodTemplateSpec) {
		t.Annotations["holdfast.dev/addresses"] = `{"eth0": ["10.6.182.11"]}`
	}))
	cache := s.ready("cache", 1)
	s.within("10.6.182.2", "10.6.182.9", cache)
	s.complains(&cache[0], "10.6.182.1 is used by another host, with MAC address "+printer.mac)
	waiting, err := s.cluster.Pods(s.ctx, s.namespace, "app=db")
	s.must(err)
	s.complains(&waiting[0], "10.6.182.11 is used by another host, with MAC address "+machine.mac, "starts by itself")
	for _, stop := range counts {
		if doubled := stop(); doubled > 0 {
			t.Errorf("an address had two holders for %s", doubled)
		}
	}
	client.believes(printerAddr, printer.mac, time.Second)
	client.believes(machineAddr, machine.mac, time.Second)

	machine.Run(t, "ip", "address", "flush", "dev", "eth0")
	db := s.ready("db", 1)
	s.within("10.6.182.11", "10.6.182.11", db)
	client.believes(machineAddr, s.macOf(&db[0]), time.Second)

	// A host that comes later, and announces nothing, is noticed.
	addr := cluster.Address(&cache[0])
	conflicts := func(want float64) {
		s.await(2*grace, fmt.Sprintf("the metric counts %v conflicts", want), func(context.Context) error {
			if got := s.metric(node, "holdfast_addresses_in_conflict"); got != want {
				return fmt.Errorf("it is %v", got)
			}
			return nil
		})
	}
	machine.Up(t, "eth0", netip.PrefixFrom(addr, 16))
	conflicts(1)
	s.complains(&cache[0], addr.String()+", with which this pod runs", machine.mac)
	s.prints("check", 1, s.namespace+"/cache-0 has "+addr.String()+".*"+machine.mac)
	client.Run(t, "ip", "neighbour", "replace", addr.String(), "lladdr", machine.mac, "nud", "reachable", "dev", "eth0")
	machine.Run(t, "ip", "address", "flush", "dev", "eth0")
	conflicts(0)
	client.believes(addr, s.macOf(&cache[0]), time.Second)
}
