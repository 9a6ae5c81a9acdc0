package integration

import (
	"context"
	"net/netip"
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// The container of the node's network has running pods follow these settings.
func TestNodesLearnOfNewNetworksOfTheClusterAndForgetNone(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	n := r.routedNode("a", 1)
	knows := func(hijacked string) func() bool {
		return func() bool {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.settings != nil && len(n.settings.ServiceCIDR) > 0 && slices.Contains(n.settings.HijackCIDR, netip.MustParsePrefix(hijacked))
		}
	}
	coordinators := r.store.Kinds().Coordinators()
	created, err := coordinators.Create(t.Context(), &v2beta1.SpiderCoordinator{
		Name: "default",
		Spec: v2beta1.CoordinatorSpec{Mode: "auto", PodCIDRType: "none", HijackCIDR: []string{"198.18.0.0/15"}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = coordinators.Delete(context.Background(), created.Name, metav1.DeleteOptions{}) })
	r.await("the node knows the networks of a new SpiderCoordinator", knows("198.18.0.0/15"))
	if _, err := coordinators.Patch(t.Context(), created.Name, types.MergePatchType, []byte(`{"spec":{"hijackCIDR":["203.0.113.0/24"]}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	r.await("the node knows a new network in hijackCIDR", knows("203.0.113.0/24"))
	if err := coordinators.Delete(t.Context(), created.Name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	r.reach([]*routedNode{n}, r.add(n.sceneNode, r.netPod(n.sceneNode, "later"), "later"), n) // the node has been told something since
	if !knows("203.0.113.0/24")() {
		t.Error("without a SpiderCoordinator, the node is told to forget the networks")
	}
}
