package restore

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// If agents may not write a new restore ID, the API server keeps the restored Lease unchanged.
func TestAgentThatMayNotBeginAnEraRestatesItsJournalAlone(t *testing.T) {
	stored := &coordinationv1.Lease{
		APIVersion: "coordination.k8s.io/v1", Kind: "Lease",
		Name: ElectionLeaseName, UID: "lease",
	}
	early := Record{RestoreID: "ABCDEFGH", Restores: 1}
	for range 2 * leaseRenewalsProvingReplayDone { // so the other nodes do not wait any more
		early = early.withRenewal("AAAAAA")
	}
	early.writeToAnnotation(stored)
	refused := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = stored
		w.Header().Set("Content-Type", "application/json")
		if r.Method != http.MethodGet {
			refused++
			answer = apierrors.NewForbidden(schema.GroupResource{Resource: "leases"}, ElectionLeaseName, nil).Status()
			w.WriteHeader(http.StatusForbidden)
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	clients, err := kube.New(&rest.Config{Host: server.URL}, server.Client())
	if err != nil {
		t.Fatal(err)
	}
	h := New(State{Lease: "lease", Seen: early.withRenewal("BBBBBB"), ReplayedID: early.RestoreID}, func(State) error { return nil })
	h.SetClients(clients.Leases("kube-system"), func(context.Context) (bool, error) { return false, nil })
	if err := h.VerifyNotRestored(t.Context()); err != nil {
		t.Fatal(err)
	}
	if hold, pending := h.PendingJournalReplay(); !pending || hold != JournalReplayWait {
		t.Errorf("pending %t for %s, want %s", pending, hold, JournalReplayWait)
	}
	if err := h.MarkJournalReplayed(); err != nil {
		t.Fatal(err)
	}
	h.RequestRestoreCheck()
	if err := h.VerifyNotRestored(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, pending := h.PendingJournalReplay(); pending || refused != 1 {
		t.Errorf("pending %t after %d refusals, want that one restore is noticed once", pending, refused)
	}
}
