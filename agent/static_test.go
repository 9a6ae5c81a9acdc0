package agent

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

func chooses(pool, addr string) map[string]string {
	return map[string]string{
		selection.PoolAnnotation:      fmt.Sprintf(`{"ipv4":[%q]}`, pool),
		selection.AddressesAnnotation: fmt.Sprintf(`{"eth0":[%q]}`, addr),
	}
}

// One node leases addresses of the pool ahead of need, and a pod of another node asks for one of
// these.
func TestPodGetsItsChosenAddressFromTheReserveOfAnotherNode(t *testing.T) {
	s := startServer(t)
	rich, a := s.readyAgent(t, "reserves-it"), s.readyAgent(t, "asks-for-it")
	if err := rich.blocks.watch(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.pool(t, rich, "reserved-ahead", v2beta1.IPPoolSpec{Subnet: "10.130.0.0/16", IPs: v2beta1.Ranges{"10.130.1.0-10.130.2.255"}})
	eventually(t, func() bool { _, ok := a.pools.Get("reserved-ahead"); return ok }, "the other agent sees the pool")
	any := s.podWith(t, "reserves-it", "any-address", map[string]string{selection.PoolAnnotation: `{"ipv4":["reserved-ahead"]}`})
	if _, err := attempt(t.Context(), rich, any, "any", "eth0"); err != nil {
		t.Fatal(err)
	}
	free := rich.lessee.Free()
	if len(free) == 0 {
		t.Fatal("the node has no reserve")
	}
	pod := s.podWith(t, "asks-for-it", "chooses", chooses("reserved-ahead", free[0].String()))
	done := make(chan struct{})
	go func() {
		defer close(done)
		got, err := attempt(t.Context(), a, pod, "c", "eth0")
		if err != nil || got["eth0"].Addresses[0].Prefix.Addr() != free[0] {
			t.Errorf("asked for %s and got %+v, %v", free[0], got["eth0"], err)
		}
	}()
	eventually(t, func() bool {
		if err := rich.leaseLoop.reconcile(t.Context()); err != nil {
			t.Error(err)
		}
		select {
		case <-done:
			return true
		default:
			return false
		}
	}, "the ADD is answered")
}

func TestPodWhoseChosenAddressIsTakenIsToldByWhom(t *testing.T) {
	s := startServer(t)
	a, b := s.readyAgent(t, "has-the-first"), s.readyAgent(t, "has-the-third")
	s.pool(t, a, "firewalled", v2beta1.IPPoolSpec{Subnet: "10.141.0.0/16", IPs: v2beta1.Ranges{"10.141.0.1-10.141.0.9"}})
	eventually(t, func() bool { _, ok := b.pools.Get("firewalled"); return ok }, "the other agent sees the pool")
	first := s.podWith(t, "has-the-first", "gateway-1", chooses("firewalled", "10.141.0.7"))
	if got, err := attempt(t.Context(), a, first, "first", "eth0"); err != nil || got["eth0"].Addresses[0].Prefix.String() != "10.141.0.7/16" {
		t.Fatalf("got %+v, %v", got["eth0"], err)
	}
	pool, err := a.Kinds.IPPools().Get(t.Context(), "firewalled", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	pool.Status.AllocatedIPs, err = v2beta1.EncodeAllocations(map[netip.Addr]v2beta1.Allocation{
		netip.MustParseAddr("10.141.0.7"): {Pod: "default/gateway-1", PodUID: string(first.UID)},
	})
	if err == nil {
		_, err = a.Kinds.IPPools().UpdateStatus(t.Context(), pool, metav1.UpdateOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	for node, agent := range map[string]*Agent{"has-the-first": a, "has-the-third": b} {
		pod := s.podWith(t, node, "next-on-"+node, chooses("firewalled", "10.141.0.7"))
		_, err := attemptBriefly(t, agent, pod, "next", "eth0")
		if err == nil || !strings.Contains(err.Error(), "10.141.0.7 is taken") || !strings.Contains(err.Error(), "pod default/gateway-1 has it") {
			t.Errorf("on %s, the error is %v", node, err)
		}
	}
}

// The old pod ends when the new one runs, and that waits for the address of the old one.
func TestRollingUpdateThatWaitsForItselfIsNamedWithTheWayOut(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "rolls")
	s.pool(t, a, "rolled", v2beta1.IPPoolSpec{Subnet: "10.143.0.0/16", IPs: v2beta1.Ranges{"10.143.0.1-10.143.0.9"}})
	for _, name := range []string{"gw-5f6d8c7b9-x2k4p", "gw-79c8d5f66-q8w7z", "other-5f6d8c7b9-a1b2c"} {
		pod := s.podWith(t, "rolls", name, chooses("rolled", "10.143.0.7"))
		set := name[:strings.LastIndex(name, "-")]
		pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: set, UID: "u", Controller: new(true)}}
		pod.Labels = map[string]string{"pod-template-hash": set[strings.LastIndex(set, "-")+1:]}
		if _, err := a.Kube.Pods(pod.Namespace).Update(t.Context(), pod, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		eventually(t, func() bool { now, ok := a.pods.Cached(pod.Namespace, name); return ok && len(now.OwnerReferences) > 0 }, "the agent sees the owner")
		_, err := attemptBriefly(t, a, pod, name, "eth0")
		if name == "gw-5f6d8c7b9-x2k4p" {
			if err != nil {
				t.Fatal(err)
			}
			continue
		}
		if named := err != nil && strings.Contains(err.Error(), "a rolling update of Deployment gw ends the old pod only when the new one runs: set its spec.strategy.type to Recreate"); named != strings.HasPrefix(name, "gw-") {
			t.Errorf("pod %s: the error is %v", name, err)
		}
	}
}

func TestAddressOfTheNetworksAnnotationIsNotIgnored(t *testing.T) {
	s := startServer(t)
	a := s.readyAgent(t, "reads-ips")
	s.pool(t, a, "with-ips", v2beta1.IPPoolSpec{Subnet: "10.142.0.0/16", IPs: v2beta1.Ranges{"10.142.0.1-10.142.0.99"}})
	pod := s.podWith(t, "reads-ips", "gateway-2", map[string]string{
		"k8s.v1.cni.cncf.io/networks": `[{"name":"macvlan","ips":["10.142.0.77/16"]}]`,
		selection.PoolListAnnotation:  `[{"interface":"eth0","ipv4":["with-ips"]},{"interface":"net1","ipv4":["with-ips"]}]`,
	})
	got, err := attempt(t.Context(), a, pod, "c", "eth0", "net1")
	if err != nil || got["net1"].Addresses[0].Prefix.String() != "10.142.0.77/16" {
		t.Errorf("got %+v, %v", got["net1"], err)
	}
	outside := s.podWith(t, "reads-ips", "gateway-3", chooses("with-ips", "10.142.1.1"))
	_, err = attempt(t.Context(), a, outside, "o", "eth0")
	if err == nil || !strings.Contains(err.Error(), "asks for 10.142.1.1, which is in no pool that the pod may use: pool with-ips does not have it") {
		t.Errorf("the error is %v", err)
	}
	// CNI_ARGS and runtimeConfig come with the request.
	passed := s.podWith(t, "reads-ips", "gateway-4", map[string]string{selection.PoolAnnotation: `{"ipv4":["with-ips"]}`})
	answer, err := a.handleCNIAdd(t.Context(), addOf(passed, "p", netip.MustParseAddr("10.142.0.78")))
	if err != nil || answer.Addresses[0].Prefix.String() != "10.142.0.78/16" {
		t.Errorf("got %+v, %v", answer, err)
	}
}

// addOf is the ADD of a pod's first interface with the addresses that the runtime asks for.
func addOf(pod *corev1.Pod, container string, static ...netip.Addr) *cni.AddRequest {
	return &cni.AddRequest{Network: "lan", Chosen: static,
		ContainerID: container, Interface: "eth0", Pod: cni.Pod{Namespace: pod.Namespace, Name: pod.Name, UID: string(pod.UID)}}
}
