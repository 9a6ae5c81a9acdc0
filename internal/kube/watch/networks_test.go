package watch

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	corev1 "k8s.io/api/core/v1"
)

// drawnSubnet draws from few networks of many lengths, so that most overlap
// some and many are equal.
func drawnSubnet(random *rand.Rand) netip.Prefix {
	if random.IntN(2) == 0 {
		var addr [4]byte
		binary.BigEndian.PutUint32(addr[:], 10<<24|random.Uint32N(1<<10)<<4)
		return netip.PrefixFrom(netip.AddrFrom4(addr), random.IntN(33)).Masked()
	}
	addr := [16]byte{0: 0xfd, 6: byte(random.IntN(3)), 15: byte(random.IntN(8))}
	return netip.PrefixFrom(netip.AddrFrom16(addr), random.IntN(129)).Masked()
}

// newNodeCache returns a cache that finds a Node by the networks of its pods.
func newNodeCache(looked *int) Informer[*corev1.Node] {
	return New[*corev1.Node, *corev1.NodeList](nil, &corev1.Node{}, Options[*corev1.Node]{Networks: func(n *corev1.Node) (networks []netip.Prefix) {
		*looked++
		for _, text := range n.Spec.PodCIDRs {
			network, _ := netip.ParsePrefix(text)
			networks = append(networks, network)
		}
		return networks
	}})
}

func nodeWith(name string, networks ...netip.Prefix) *corev1.Node {
	node := &corev1.Node{Name: name}
	for _, network := range networks {
		node.Spec.PodCIDRs = append(node.Spec.PodCIDRs, network.String())
	}
	return node
}

func TestObjectsAreFoundByTheNetworksThatOverlap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	drawn := func() []netip.Prefix {
		return []netip.Prefix{drawnSubnet(random), drawnSubnet(random), {}}[:random.IntN(4)]
	}
	nodes, stored := newNodeCache(new(int)), map[string][]netip.Prefix{}
	for range 5000 {
		var err error
		switch name, networks := fmt.Sprint("node-", random.IntN(60)), drawn(); random.IntN(4) {
		case 0:
			err = nodes.GetStore().Delete(nodeWith(name))
			delete(stored, name)
		case 1:
			err, stored[name] = nodes.GetStore().Update(nodeWith(name, networks...)), networks
		default:
			var want, got []string
			for _, name := range slices.Sorted(maps.Keys(stored)) {
				if slices.ContainsFunc(stored[name], func(n netip.Prefix) bool { return slices.ContainsFunc(networks, n.Overlaps) }) {
					want = append(want, name)
				}
			}
			for _, node := range nodes.Overlapping(networks...) {
				got = append(got, node.Name)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Fatalf("in %s (-want +got):\n%s", networks, diff)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestSearchLooksAtNoObjectOfADistantNetwork(t *testing.T) {
	looked := 0
	nodes := newNodeCache(&looked)
	for i := range 4096 {
		network := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 4), byte(i & 15), 0}), 24)
		if err := nodes.GetStore().Add(nodeWith(fmt.Sprint(i), network)); err != nil {
			t.Fatal(err)
		}
	}
	for network, want := range map[string]int{"10.7.0.0/16": 16, "10.7.3.9/32": 1, "11.0.0.0/8": 0, "::/0": 0} {
		looked = 0
		if found := nodes.Overlapping(netip.MustParsePrefix(network)); len(found) != want || looked != want {
			t.Errorf("in %s, %d are found by a look at %d, want %d", network, len(found), looked, want)
		}
	}
}
