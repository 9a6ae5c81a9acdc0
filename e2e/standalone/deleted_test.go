package standalone

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	apiserver "github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

// The definition of IPBlock goes, with all objects, and comes back while pods run.
func TestAddressesInUseAreLeasedAgainAfterIPBlocksWereDeleted(t *testing.T) {
	c := newCluster(t)
	nodes := []*node{c.addNode(t, "a"), c.addNode(t, "b")}
	running := map[string]string{}
	for i := range 20 { // more than a block
		n, name := nodes[i%2], fmt.Sprint("runs-", i)
		running[n.add(t, c.pod(t, name, n.name, ""), "sandbox-of-"+name)] = name
	}
	pod := c.pod(t, "web-0", "a", "web")
	web := nodes[0].add(t, pod, "web")
	running[web] = "web-0"

	c.reinstallBlocks(t)
	eventually(t, "every address in use is leased", func() bool {
		leased := c.leased(t)
		for addr := range running {
			if !leased[netip.MustParsePrefix(addr).Addr()] {
				return false
			}
		}
		return true
	})
	for i := range 40 {
		n, name := nodes[i%2], fmt.Sprint("next-", i)
		addr := n.add(t, c.pod(t, name, n.name, ""), "sandbox-of-"+name)
		if other := running[addr]; other != "" {
			t.Errorf("%s got %s, which %s has", name, addr, other)
		}
		running[addr] = name
	}
	c.deletePod(t, "web-0")
	nodes[0].del(t, pod, "web")
	if again := nodes[1].add(t, c.pod(t, "web-0", "b", "web"), "again"); again != web {
		t.Errorf("web-0 had %s and gets %s", web, again)
	}
}

// reinstallBlocks deletes the definition of IPBlock and creates it again.
func (c *cluster) reinstallBlocks(t *testing.T) {
	t.Helper()
	const all, one = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/ipblocks.holdfast.dev"
	client := c.kube.CoreV1().RESTClient()
	text, err := client.Get().AbsPath(one).DoRaw(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var definition map[string]any
	if err := json.Unmarshal(text, &definition); err != nil {
		t.Fatal(err)
	}
	delete(definition, "status")
	definition["metadata"] = map[string]any{"name": "ipblocks.holdfast.dev"}
	if text, err = json.Marshal(definition); err != nil {
		t.Fatal(err)
	}
	if err := client.Delete().AbsPath(one).Do(t.Context()).Error(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the definition is gone", func() bool {
		return apierrors.IsNotFound(client.Get().AbsPath(one).Do(context.Background()).Error())
	})
	err = client.Post().AbsPath(all).SetHeader("Content-Type", "application/json").Body(text).Do(t.Context()).Error()
	if err != nil {
		t.Fatal(err)
	}
}

// leased returns the addresses that some node leases.
func (c *cluster) leased(t *testing.T) map[netip.Addr]bool {
	t.Helper()
	leased := map[netip.Addr]bool{}
	store, err := apiserver.New(c.config, nil)
	if err != nil {
		t.Fatal(err)
	}
	blocks, err := c.kinds.IPBlocks().List(t.Context(), metav1.ListOptions{})
	if err != nil {
		return leased // the API server does not serve the kind yet
	}
	for i := range blocks.Items {
		b, err := store.FromIPBlock(&blocks.Items[i])
		if err != nil {
			t.Fatal(err)
		}
		for offset := range b.Leased().Offsets() {
			leased[b.Addr(offset)] = true
		}
	}
	return leased
}
