package integration

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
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
	*sceneNode
	address netip.Addr

	mu     sync.Mutex
	routes map[netip.Prefix]netip.Addr
	// settings are those for running pods.
	settings *cni.Coordination
}

// routedNode creates a Node with the address 172.18.0.number, and starts its agent and the end
// of the connection that lays routes.
func (r *scene) routedNode(name string, number byte) *routedNode {
	r.Helper()
	n := &routedNode{sceneNode: r.nodeWithoutAgent(name), address: netip.AddrFrom4([4]byte{172, 18, 0, number})}
	n.object.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: name}, {Type: corev1.NodeInternalIP, Address: n.address.String()}}
	r.did(r.kube.CoreV1().Nodes().UpdateStatus(r.Context(), n.object, metav1.UpdateOptions{}))
	r.settings.RoutedNetwork, n.options.NodeNetwork = "net", filepath.Join(filepath.Dir(n.Socket), "n")
	r.run("the network of "+name, func(ctx context.Context, _ *slog.Logger) error {
		return nodenet.Serve(ctx, n.options.NodeNetwork, n.apply)
	})
	r.start(n.sceneNode)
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
func (r *scene) reach(nodes []*routedNode, addr netip.Addr, on *routedNode) time.Duration {
	r.Helper()
	begun := time.Now()
	r.await(fmt.Sprintf("each node reaches %s on %s", addr, on.object.Name), func() bool {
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
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	r.surveyedPool("lan", v2beta1.IPPoolSpec{Subnet: "10.7.0.0/16", IPs: v2beta1.Ranges{"10.7.0.10-10.7.0.99"}})
	nodes := []*routedNode{r.routedNode("a", 1), r.routedNode("b", 2), r.routedNode("c", 3)}
	for i, on := range nodes {
		for j := range 3 {
			name := fmt.Sprint("pod-", i, "-", j)
			r.reach(nodes, r.add(on.sceneNode, r.netPod(on.sceneNode, name), name), on)
		}
	}

	// A pod of another network has an address in a pool of its own, and one in the pool of the first.
	for pool, ifname := range map[string]string{"lan": "net1", "wide": "net2"} {
		pod := r.netPod(nodes[0].sceneNode, "underlay-"+pool, ofPool(pool))
		addr := r.gets(nodes[0].sceneNode, pod, ifname)
		r.reach(nodes, r.add(nodes[0].sceneNode, r.netPod(nodes[0].sceneNode, "after-"+pool), "after-"+pool), nodes[0])
		r.await(fmt.Sprintf("no node has a route to %s of another network", addr), func() bool {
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
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	nodes := []*routedNode{r.routedNode("a", 1), r.routedNode("b", 2), r.routedNode("c", 3)}
	pod := r.netPod(nodes[0].sceneNode, "web-0", ofSet)
	web := r.add(nodes[0].sceneNode, pod, "first")
	r.reach(nodes, web, nodes[0])
	from := nodes[0]
	for i, to := range []*routedNode{nodes[1], nodes[2], nodes[0]} {
		r.deletePod(pod)
		container := fmt.Sprint("moved-", i)
		pod = r.netPod(to.sceneNode, "web-0", ofSet)
		if again := r.add(to.sceneNode, pod, container); again != web {
			t.Fatalf("web-0 had %s and gets %s", web, again)
		}
		t.Logf("reached on node %s %s after its ADD", to.object.Name, r.reach(nodes, web, to))
		from = to
	}

	// While an agent is away, its routes stay. Those that are wrong by then go when it is back.
	nodes[1].end()
	if via, ok := nodes[1].via(web); !ok || via != from.address {
		t.Errorf("without its agent, node b sends packets for %s to %s", web, via)
	}
	r.deletePod(pod)
	r.add(nodes[2].sceneNode, r.netPod(nodes[2].sceneNode, "web-0", ofSet), "last")
	r.launch(nodes[1].sceneNode)
	r.reach(nodes, web, nodes[2])

	// Without a routed network, the agent removes the routes of its predecessor.
	nodes[1].end()
	r.settings.RoutedNetwork = ""
	r.launch(nodes[1].sceneNode)
	r.await("node b has no routes", func() bool { _, ok := nodes[1].via(web); return !ok })
}
