package cluster

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/holdfast/v1alpha1"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipblock"
	"github.com/holdfast-ipam/holdfast/internal/testing/compat"
)

// stored returns the objects that all releases have written to a file in testdata, each as JSON.
func stored(t *testing.T, name string) (items []json.RawMessage) {
	t.Helper()
	for _, release := range compat.All() {
		text, err := os.ReadFile(filepath.Join("testdata", release, name))
		if err != nil {
			t.Fatal(err)
		}
		var list struct{ Items []json.RawMessage }
		if err := yaml.Unmarshal(text, &list); err != nil {
			t.Fatal(err)
		}
		if len(list.Items) == 0 {
			t.Fatalf("%s of %s has no objects", name, release)
		}
		items = append(items, list.Items...)
	}
	return items
}

// decoded fills an object and fails if the object has no room for a field.
func decoded(t *testing.T, item json.RawMessage, into any) {
	t.Helper()
	if err := yaml.UnmarshalStrict(item, into); err != nil {
		t.Errorf("%s: %v", item, err)
	}
}

func TestBlocksOfEachReleaseDecodeWhole(t *testing.T) {
	for _, item := range stored(t, "ipblocks.yaml") {
		var block v1alpha1.IPBlock
		decoded(t, item, &block)
		b, err := ipblock.Decode(&block)
		if err != nil {
			t.Fatalf("%s: %v", block.Name, err)
		}
		if diff := cmp.Diff(block.Spec, ipblock.Encode(&b)); diff != "" || b.Version != block.ResourceVersion {
			t.Errorf("%s (-stored +decoded and encoded):\n%s", block.Name, diff)
		}
	}
}

func TestEndpointsOfEachReleaseDecodeWhole(t *testing.T) {
	for _, item := range stored(t, "endpoints.yaml") {
		var endpoint v2beta1.SpiderEndpoint
		decoded(t, item, &endpoint)
		e, err := FromSpiderEndpoint(&endpoint)
		if err != nil {
			t.Fatalf("%s: %v", endpoint.Name, err)
		}
		want := WithStatusFromSpec(&endpoint).Status // An exported endpoint has no status.
		isOrphan := endpoint.Annotations[identity.RetainedAfterAnnotation] == "orphaned"
		if e.Sticky != (want.OwnerControllerType == "StatefulSet" || isOrphan) {
			t.Errorf("%s: sticky %t", endpoint.Name, e.Sticky)
		}
		status, err := encodeEndpointStatus(&e)
		if diff := cmp.Diff(want, status, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Errorf("%s: %v (-stored +decoded and encoded):\n%s", endpoint.Name, err, diff)
		}
	}
}

func TestPoolsAndNetworksOfEachReleaseDecodeWhole(t *testing.T) {
	for _, item := range stored(t, "pools-and-networks.yaml") {
		var of struct{ Kind string }
		if err := json.Unmarshal(item, &of); err != nil {
			t.Fatal(err)
		}
		object, known := map[string]any{
			"SpiderIPPool": &v2beta1.SpiderIPPool{}, "SpiderReservedIP": &v2beta1.SpiderReservedIP{},
			"SpiderMultusConfig": &v2beta1.SpiderMultusConfig{}, "SpiderCoordinator": &v2beta1.SpiderCoordinator{},
			"NetworkAttachmentDefinition": &nadv1.NetworkAttachmentDefinition{}, "IPAMClaim": &ipamclaim.IPAMClaim{},
			"SpiderSubnet": &v2beta1.SpiderSubnet{},
		}[of.Kind]
		if !known {
			t.Fatalf("what is a %s?", of.Kind)
		}
		decoded(t, item, object)
		if pool, ok := object.(*v2beta1.SpiderIPPool); ok {
			if _, err := pool.Spec.Addresses(); err != nil {
				t.Errorf("%s: %v", pool.Name, err)
			}
		}
	}
}
