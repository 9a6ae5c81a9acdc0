package apitest_test

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// TestServer goes through everything with one server.
func TestServer(t *testing.T) {
	if testing.Short() {
		t.Skip("short mode leaves restarts of API servers out")
	}
	if err := apitest.Installed(); err != nil {
		t.Skip(err)
	}
	server, err := apitest.Open(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	for claim, test := range map[string]func(*testing.T, *apitest.Server){
		"ServesOurKinds": servesOurKinds,
		"ForgetsNothingWhenItIsKilledAndSaysNothingWhilePaused": forgetsNothing,
		"HasWhatWasThereAtTheSnapshotWhenItIsRestored":          hasTheSnapshot,
	} {
		t.Run(claim, func(t *testing.T) { test(t, server) })
	}
}

func servesOurKinds(t *testing.T, server *apitest.Server) {
	httpClient, err := rest.HTTPClientFor(server.Config())
	if err != nil {
		t.Fatal(err)
	}
	kinds, err := crds.NewClients(server.Config(), httpClient)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := kinds.IPBlocks().List(t.Context(), metav1.ListOptions{}); err != nil {
		t.Error(err)
	}
	if _, err := kinds.Endpoints("").List(t.Context(), metav1.ListOptions{}); err != nil {
		t.Error(err)
	}
	if _, err := kinds.IPPools().List(t.Context(), metav1.ListOptions{}); err != nil {
		t.Error(err)
	}
}
