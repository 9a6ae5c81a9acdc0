package standalone

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"path/filepath"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/cni"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/network/nodenet"
)

// routedNode is a node whose agent makes routes to the pods of the network "net".
type routedNode struct {
	*node
	address netip.Addr

	mu     sync.Mutex
	routes map[netip.Prefix]netip.Addr
	// settings are those for running pods.
	settings *cni.Coordination
}

// addRoutedNode creates a Node with the address 172.18.0.number, and starts its agent and the end
// of the connection that lays routes.
func (c *cluster) addRoutedNode(t *testing.T, name string, number byte) *routedNode {
	t.Helper()
	n := &routedNode{node: c.newNode(t, name), address: netip.AddrFrom4([4]byte{172, 18, 0, number})}
	created, err := c.kube.CoreV1().Nodes().Create(t.Context(), &corev1.Node{Name: name}, metav1.CreateOptions{})
	if err == nil {
		created.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: name}, {Type: corev1.NodeInternalIP, Address: n.address.String()}}
		_, err = c.kube.CoreV1().Nodes().UpdateStatus(t.Context(), created, metav1.UpdateOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	n.config.RoutedNetwork, n.network = "net", filepath.Join(n.dir, "n")
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := nodenet.Serve(ctx, n.network, n.apply); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
	n.start(t)
	n.ready(t)
	return n
}

func (n *routedNode) apply(change nodenet.DesiredStateChange) nodenet.ProblemReport {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.settings = cmp.Or(change.Cluster, n.settings)
	if change.Whole {
		n.routes = map[netip.Prefix]netip.Addr{}
	}
	for _, r := range change.Put {
		n.routes[r.Destination] = r.Via
	}
	for _, destination := range change.Remove {
		delete(n.routes, destination)
	}
	return nodenet.ProblemReport{}
}

// via returns where the longest route to an address leads.
func (n *routedNode) via(addr netip.Addr) (via netip.Addr, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	longest := -1
	for destination, to := range n.routes {
		if destination.Contains(addr) && destination.Bits() > longest {
			longest, via = destination.Bits(), to
		}
	}
	return via, longest >= 0
}

// reach waits until all nodes send packets for the address to the node, and returns how long that
// took.
func reach(t *testing.T, nodes []*routedNode, prefix string, on *routedNode) time.Duration {
	t.Helper()
	begun, addr := time.Now(), netip.MustParsePrefix(prefix).Addr()
	eventually(t, fmt.Sprintf("each node reaches %s on %s", addr, on.name), func() bool {
		for _, n := range nodes {
			want := on.address
			if n == on {
				want = netip.Addr{} // its own routes to pods are longer, or win
			}
			if via, ok := n.via(addr); !ok || via != want {
				return false
			}
		}
		return true
	})
	return time.Since(begun)
}

func TestNodesHaveRoutesToThePodsOfOneNetwork(t *testing.T) {
	c := newCluster(t)
	c.createPool(t, "lan", v2beta1.IPPoolSpec{Subnet: "10.7.0.0/16", IPs: v2beta1.Ranges{"10.7.0.10-10.7.0.99"}})
	nodes := []*routedNode{c.addRoutedNode(t, "a", 1), c.addRoutedNode(t, "b", 2), c.addRoutedNode(t, "c", 3)}
	for i, on := range nodes {
		for j := range 3 {
			name := fmt.Sprint("pod-", i, "-", j)
			reach(t, nodes, on.add(t, c.pod(t, name, on.name, ""), name), on)
		}
	}

	// A pod of another network has an address in a pool of its own, and one in the pool of the first.
	for pool, ifname := range map[string]string{"lan": "net1", "wide": "net2"} {
		c.annotation = fmt.Sprintf(`{"ipv4":[%q]}`, pool)
		pod := c.pod(t, "underlay-"+pool, "a", "")
		at := attachment(pod, pod.Name)
		at.Interface = ifname
		result, err := nodes[0].client.Add(t.Context(), cni.AddRequest{Attachment: at, Network: "lan"})
		if err != nil {
			t.Fatal(err)
		}
		addr := result.Addresses[0].Prefix.Addr()
		c.annotation = ""
		reach(t, nodes, nodes[0].add(t, c.pod(t, "after-"+pool, "a", ""), "after-"+pool), nodes[0])
		eventually(t, fmt.Sprintf("no node has a route to %s of another network", addr), func() bool {
			for _, n := range nodes {
				if _, ok := n.via(addr); ok {
					return false
				}
			}
			return true
		})
	}
}

func TestRoutesFollowAPodThatMoves(t *testing.T) {
	c := newCluster(t)
	nodes := []*routedNode{c.addRoutedNode(t, "a", 1), c.addRoutedNode(t, "b", 2), c.addRoutedNode(t, "c", 3)}
	web := nodes[0].add(t, c.pod(t, "web-0", "a", "web"), "first")
	reach(t, nodes, web, nodes[0])
	from := nodes[0]
	for i, to := range []*routedNode{nodes[1], nodes[2], nodes[0]} {
		c.deletePod(t, "web-0")
		container := fmt.Sprint("moved-", i)
		if again := to.add(t, c.pod(t, "web-0", to.name, "web"), container); again != web {
			t.Fatalf("web-0 had %s and gets %s", web, again)
		}
		t.Logf("reached on node %s %s after its ADD", to.name, reach(t, nodes, web, to))
		from = to
	}

	// While an agent is away, its routes stay. Those that are wrong by then go when it is back.
	if err := nodes[1].stop(); err != nil {
		t.Fatal(err)
	}
	if via, ok := nodes[1].via(netip.MustParsePrefix(web).Addr()); !ok || via != from.address {
		t.Errorf("without its agent, node b sends packets for %s to %s", web, via)
	}
	c.deletePod(t, "web-0")
	nodes[2].add(t, c.pod(t, "web-0", "c", "web"), "last")
	nodes[1].start(t)
	reach(t, nodes, web, nodes[2])

	// Without a routed network, the agent removes the routes of its predecessor.
	if err := nodes[1].stop(); err != nil {
		t.Fatal(err)
	}
	nodes[1].config.RoutedNetwork = ""
	nodes[1].start(t)
	eventually(t, "node b has no routes", func() bool { _, ok := nodes[1].via(netip.MustParsePrefix(web).Addr()); return !ok })
}
