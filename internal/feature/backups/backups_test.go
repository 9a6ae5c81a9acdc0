package backups

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/lease"
)

// TestLookupsCostTheSameInALargeNamespace counts the requests for spec.backup and for an erased status.
func TestLookupsCostTheSameInALargeNamespace(t *testing.T) {
	if os.Getenv("LONG") == "" {
		t.Skip("it creates 2,560 virtual machines: make counts runs it, with LONG=yes")
	}
	config := cluster.NewRESTConfig(apitest.Start(t), "holdfast-test")
	fleet := apitest.NewFleet(t, config)
	fleet.Grow(t, apitest.Many)
	var meter apitest.Meter
	wrapped := cluster.NewRESTConfig(config, "metered")
	wrapped.Wrap(meter.Wrap)
	metered := apitest.Must[*cluster.Client](t)(cluster.New(wrapped, nil))
	ctx, endpoints := t.Context(), fleet.Kinds().Endpoints(metav1.NamespaceDefault)
	caches := reconcile.NewCaches(ctx, fleet.Client, 0)
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { caches.Endpoints.RunWithContext(ctx) })
	patch := func(name, body string) *v2beta1.SpiderEndpoint {
		return apitest.Must[*v2beta1.SpiderEndpoint](t)(endpoints.Patch(ctx, name, types.MergePatchType, []byte(body), metav1.PatchOptions{}))
	}
	wantRequests := func(lookup string, want int64) {
		t.Helper()
		if cost := meter.Take(); cost.Requests != want {
			t.Errorf("%s: %s, want %d requests", lookup, cost, want)
		}
	}
	copyBackups := func(lookup string, missing int, want int64) {
		t.Helper()
		apitest.Eventually(t, func() string {
			if got := len(endpointsWithoutBackup(caches)); got != missing || !caches.Endpoints.HasSynced() {
				return fmt.Sprintf("%d cached endpoints lack their copy, want %d", got, missing)
			}
			return ""
		})
		apitest.Must[bool](t)(copyMissingBackups(ctx, metered, caches, slog.New(slog.DiscardHandler)))
		wantRequests(lookup, want)
	}

	meter.Take()
	copyBackups("current agents have written all endpoints", 0, 0)
	patch("fleet-0", `{"spec":null}`)
	patch("fleet-16", `{"spec":null}`)
	copyBackups("earlier agents have written two endpoints", 2, 2)
	copyBackups("both have their copies", 0, 0)

	was := holder.NewEndpoint(patch("fleet-0", `{}`))
	patch("fleet-0", `{"status":null}`)
	if err := restoreErasedStatus(ctx, metered, caches, was); err != nil || patch("fleet-0", `{}`).Status.Current.Node != "node" {
		t.Errorf("the erased status is not written again: %v", err)
	}
	wantRequests("a status is erased", 2)

	apitest.PruneEndpointSpecs(t, config)
	apitest.Must[lease.Endpoint](t)(fleet.PutEndpoint(ctx, lease.Endpoint{
		Namespace: metav1.NamespaceDefault, Pod: "pruned-0", PodUID: "uid", Node: "node", Sticky: true, OwnerKind: "StatefulSet",
		Addresses: []lease.EndpointAddress{{Interface: cluster.FirstInterface, Addr: netip.MustParseAddr("10.99.0.1")}},
	}))
	patch("fleet-0", `{"metadata":{"labels":{"written":"again"}}}`)
	apitest.Eventually(t, func() string {
		if len(endpointsWithoutBackup(caches)) < 2 {
			return "the cache lacks the pruned endpoints"
		}
		return ""
	})
	apitest.Eventually(t, func() string { // A stale cache causes conflicts at first.
		meter.Take()
		pruned, err := copyMissingBackups(ctx, metered, caches, slog.New(slog.DiscardHandler))
		if cost := meter.Take(); err != nil || !pruned || cost.Requests != 1 {
			return fmt.Sprintf("the CRD of an earlier release costs %s, want one request for all endpoints: %v", cost, err)
		}
		return ""
	})
}
