package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/util/workqueue"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
)

// runAgainst runs work as a program whose API server is api.
func runAgainst(t *testing.T, api http.HandlerFunc, work func(context.Context, *Daemon) error) {
	t.Helper()
	server := httptest.NewServer(api)
	defer server.Close()
	o := Options{Namespace: "kube-system", HTTPAddress: "127.0.0.1:0", History: filepath.Join(t.TempDir(), "history")}
	if err := Run(t.Context(), &rest.Config{Host: server.URL}, o, slog.New(slog.DiscardHandler), work); err != nil {
		t.Fatal(err)
	}
}

func TestEachProgramOfAProcessMeasuresItsOwnQueues(t *testing.T) {
	for program := range 2 {
		runAgainst(t, http.NotFound, func(ctx context.Context, d *Daemon) error {
			queue := workqueue.NewTypedRateLimitingQueueWithConfig(workqueue.DefaultTypedItemBasedRateLimiter[string](), metrics.QueueConfig[string](ctx, "pools"))
			defer queue.ShutDown()
			queue.Add("lan")
			page := httptest.NewRecorder()
			d.Metrics.Handler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			if want := `workqueue_adds_total{name="pools"} 1`; !strings.Contains(page.Body.String(), want) {
				t.Errorf("the metrics of program %d lack %s", program, want)
			}
			return nil
		})
	}
}

// All requests share the check, and it may outlive the list that began it. The Lease is padded to more than a page,
// so that the list would cut it off.
func TestCheckForARestoreIsNoPageOfTheListThatBeginsIt(t *testing.T) {
	var checks atomic.Int32
	runAgainst(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/pods") {
			fmt.Fprint(w, `{"apiVersion": "v1", "kind": "PodList"}`)
			return
		}
		checks.Add(1)
		fmt.Fprintf(w, `{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"%s}`, strings.Repeat(" ", 2*bounded.PageBytes))
	}, func(ctx context.Context, d *Daemon) error {
		d.History.RequestRestoreCheck()
		_, err := bounded.List(ctx, d.Kube.Pods("").List, metav1.ListOptions{}, func(*corev1.Pod) bool { return true })
		return err
	})
	if n := checks.Load(); n != 1 {
		t.Errorf("the Lease was read %d times, want once", n)
	}
}
