package manager

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
	"github.com/holdfast-ipam/holdfast/internal/testing/memtest"
)

// TestControllerGivesTheAgentsTimeAfterARestore starts controllers on a node after etcd was
// restored.
func TestControllerGivesTheAgentsTimeAfterARestore(t *testing.T) {
	memtest.NewSuite(t, nil).Test(t, timeAfterARestore)
}

func timeAfterARestore(t *testing.T, c *memtest.Cluster) {
	s := newServerAt(t, c.Server.Config())
	const namespace = "restored"
	leases, history := s.kube.CoordinationV1().Leases(namespace), filepath.Join(t.TempDir(), "history")
	renewed := func(record string) *coordinationv1.Lease {
		return &coordinationv1.Lease{Name: restore.ElectionLeaseName, Annotations: map[string]string{restore.HistoryAnnotation: record}}
	}
	l, err := leases.Create(t.Context(), renewed(`{"era":"second","number":1,"renewals":9,"began":9,"marks":["a"]}`), metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	controller := func() *Controller {
		d := &daemon.Daemon{
			Options: daemon.Options{Namespace: namespace, History: history},
			Log:     slog.New(slog.NewTextHandler(t.Output(), nil)), Now: time.Now, Metrics: metrics.New("", metrics.NewWorkQueues()),
		}
		if err := d.Connect(t.Context(), s.apiConfig); err != nil {
			t.Fatal(err)
		}
		return New(d, Options{}, daemon.DefaultConfig())
	}

	first := controller()
	ctx, cancel := context.WithCancel(t.Context())
	waited := make(chan struct{})
	go func() { defer close(waited); first.awaitJournalReplay(ctx) }()
	apitest.Eventually(t, func() string {
		if err := first.checkReady(); !errors.Is(err, restore.ErrReplayingJournals) {
			return "the controller begins at once"
		}
		return ""
	})
	cancel()
	<-waited
	if _, pending := controller().History.VerifyAndReportPendingReplay(t.Context()); !pending {
		t.Error("a controller that ended while it waited has waited enough")
	}

	l.Annotations = renewed(`{"era":"second","number":1,"renewals":12,"began":9,"marks":["a","b","c","d"]}`).Annotations
	if _, err := leases.Update(t.Context(), l, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	late, began := controller(), time.Now()
	if late.awaitJournalReplay(t.Context()); late.checkReady() != nil || time.Since(began) > time.Second {
		t.Errorf("the controller that comes late has waited for %s, and its readiness is %v", time.Since(began), late.checkReady())
	}
	if _, pending := controller().History.VerifyAndReportPendingReplay(t.Context()); pending {
		t.Error("the next controller of the node waits once more")
	}
}
