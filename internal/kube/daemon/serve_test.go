package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// TestMetricsWithAuthorizationNeedATokenAndHealthDoesNot asks a program that cannot reach the API
// server.
func TestMetricsWithAuthorizationNeedATokenAndHealthDoesNot(t *testing.T) {
	d := &Daemon{Log: slog.New(slog.DiscardHandler), Now: time.Now, Metrics: metrics.New("", metrics.NewWorkQueues())}
	if err := d.Connect(t.Context(), &rest.Config{Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("there is no API server")
	}}); err != nil {
		t.Fatal(err)
	}
	status := func(path string) int {
		w := httptest.NewRecorder()
		d.healthHandler(func() error { return nil }).ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w.Code
	}
	if code := status("/metrics"); code != http.StatusOK {
		t.Errorf("without the setting, /metrics is answered %d", code)
	}
	d.MetricsAddress = apitest.FreeAddress(t)
	if code := status("/metrics"); code != http.StatusForbidden {
		t.Errorf("without TLS, /metrics is answered %d", code)
	}
	if code := status("/healthz"); code != http.StatusOK {
		t.Errorf("/healthz is answered %d", code)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- d.serveMetrics(ctx) }()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	for token, want := range map[string]int{"": http.StatusUnauthorized, "Bearer any": http.StatusServiceUnavailable} {
		apitest.Eventually(t, func() string {
			r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+d.MetricsAddress+"/metrics", nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("Authorization", token)
			answer, err := client.Do(r)
			if err != nil {
				return err.Error()
			}
			if err := answer.Body.Close(); err != nil || answer.StatusCode != want {
				return "with the token " + token + ", /metrics is answered " + answer.Status
			}
			return ""
		})
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
