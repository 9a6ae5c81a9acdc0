package daemon

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/base/panics"
)

func TestRecoveredPanicShowsInTheMetrics(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	scrape := httptest.NewRecorder()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	o := Options{History: filepath.Join(t.TempDir(), "history")}
	err := Run(panics.WithGuard(t.Context(), panics.NewGuard(log)), &rest.Config{Host: server.URL}, o, log, func(ctx context.Context, d *Daemon) error {
		panics.Run(ctx, "work", "key", func() { panic("a bug") })
		d.Metrics.Handler().ServeHTTP(scrape, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		return nil
	})
	if err != nil || !strings.Contains(scrape.Body.String(), "\nholdfast_panics_total 1\n") {
		t.Errorf("the metrics are %s: %v", scrape.Body, err)
	}
}
