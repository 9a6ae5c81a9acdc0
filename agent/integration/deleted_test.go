package integration

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// The definition of IPBlock goes, with all objects, and comes back while pods run.
func TestAddressesInUseAreLeasedAgainAfterIPBlocksWereDeleted(t *testing.T) {
	needsWholeAgents(t)
	r := sceneWithNet(t, servers.Config(t))
	r.witness = lenient{t} // The API server forbids new objects of a definition that is being deleted.
	nodes := []*sceneNode{r.node("a"), r.node("b")}
	running := map[netip.Addr]string{}
	for i := range 20 { // more than a block
		n, name := nodes[i%2], fmt.Sprint("runs-", i)
		running[r.add(n, r.netPod(n, name), "sandbox-of-"+name)] = name
	}
	pod := r.netPod(nodes[0], "web-0", ofSet)
	web := r.add(nodes[0], pod, "web")
	running[web] = "web-0"

	r.reinstallBlocks()
	r.await("every address in use is leased", func() bool {
		leased := r.leased()
		for addr := range running {
			if !leased[addr] {
				return false
			}
		}
		return true
	})
	for i := range 40 {
		n, name := nodes[i%2], fmt.Sprint("next-", i)
		addr := r.add(n, r.netPod(n, name), "sandbox-of-"+name)
		if other := running[addr]; other != "" {
			t.Errorf("%s got %s, which %s has", name, addr, other)
		}
		running[addr] = name
	}
	r.deletePod(pod)
	r.del(nodes[0], pod, "web")
	if again := r.add(nodes[1], r.netPod(nodes[1], "web-0", ofSet), "again"); again != web {
		t.Errorf("web-0 had %s and gets %s", web, again)
	}
}

// lenient is a test that only logs its errors.
type lenient struct{ testing.TB }

func (l lenient) Errorf(format string, args ...any) { l.Logf(format, args...) }

// reinstallBlocks deletes the definition of IPBlock and creates it again.
func (r *scene) reinstallBlocks() {
	r.Helper()
	const all, one = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/ipblocks.holdfast.dev"
	client, must := r.kube.CoreV1().RESTClient(), apitest.Must[[]byte](r.T)
	var definition map[string]any
	r.must(json.Unmarshal(must(client.Get().AbsPath(one).DoRaw(r.Context())), &definition))
	delete(definition, "status")
	definition["metadata"] = map[string]any{"name": "ipblocks.holdfast.dev"}
	r.must(client.Delete().AbsPath(one).Do(r.Context()).Error())
	r.await("the definition is gone", func() bool { return apierrors.IsNotFound(client.Get().AbsPath(one).Do(r.Context()).Error()) })
	r.must(client.Post().AbsPath(all).SetHeader("Content-Type", "application/json").Body(must(json.Marshal(definition))).Do(r.Context()).Error())
}

// leased returns the addresses that some node leases.
func (r *scene) leased() map[netip.Addr]bool {
	r.Helper()
	leased := map[netip.Addr]bool{}
	blocks, err := r.store.Kinds().IPBlocks().List(r.Context(), metav1.ListOptions{})
	if err != nil {
		return leased // The API server does not serve the kind yet.
	}
	for i := range blocks.Items {
		b, err := r.store.FromIPBlock(&blocks.Items[i])
		r.must(err)
		for offset := range b.Leased().Offsets() {
			leased[b.Addr(offset)] = true
		}
	}
	return leased
}
