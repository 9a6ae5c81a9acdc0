package reconcile

import (
	"strings"
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
)

func TestLargeNetworkIsAStubThatKeepsEachDigest(t *testing.T) {
	networks := &Networks{}
	sizeOf := Digest(networks, func(n *nadv1.NetworkAttachmentDefinition) int { return len(n.Spec.Config) })
	nameOf := Digest(networks, func(n *nadv1.NetworkAttachmentDefinition) string { return n.Name })
	for size, isStub := range map[int]bool{10: false, bounded.CachedBytes: true} {
		stored := &nadv1.NetworkAttachmentDefinition{Name: "lan", Generation: 1}
		stored.Spec.Config = strings.Repeat("x", size)
		n := networks.Decode(stored)
		if (n.Generation == 0) != isStub || (n.Spec.Config == "") != isStub || sizeOf(n) != size || nameOf(n) != "lan" {
			t.Errorf("of %d bytes, %d are cached with generation %d and the digests %v", size, len(n.Spec.Config), n.Generation, n.digests)
		}
	}
	if size := sizeOf(&Network{}); size != 0 {
		t.Errorf("a network that was not decoded has the digest %d", size)
	}
}
