package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/util/cert"
)

// metricsRetryDelay is the delay before the metrics server is restarted after a failure, for example because
// another process has the port. No pod start depends on metrics.
const metricsRetryDelay = 30 * time.Second

// ShutdownDrainTimeout is how long in-flight requests may take when the program shuts down.
const ShutdownDrainTimeout = 5 * time.Second

// metricsIdleTimeout is how long an idle connection to the metrics server stays open. It exceeds most scrape
// intervals, so that Prometheus can reuse its connection.
const metricsIdleTimeout = 2 * time.Minute

// Serve serves health and metrics until ctx ends. ready returns nil if the program is ready, and otherwise
// the reason why it is not.
func (d *Daemon) Serve(ctx context.Context, ready func() error) error {
	group, ctx := errgroup.WithContext(ctx)
	if d.HTTPAddress != "" {
		group.Go(func() error {
			l, err := net.Listen("tcp", d.HTTPAddress)
			if err != nil {
				return fmt.Errorf("listen for health and metrics: %w", err)
			}
			return RunServer(ctx, &http.Server{Handler: d.healthHandler(ready), ReadHeaderTimeout: ShutdownDrainTimeout}, l)
		})
	}
	if d.MetricsAddress != "" {
		group.Go(func() error { return d.serveMetrics(ctx) })
	}
	return group.Wait()
}

// healthHandler serves the kubelet's health probes. It also serves metrics, unless MetricsAddress is set.
func (d *Daemon) healthHandler(ready func() error) http.Handler {
	mux := http.NewServeMux()
	if d.MetricsAddress == "" {
		mux.Handle("GET /metrics", d.Metrics.Handler())
	} else {
		mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "metrics are served over HTTPS at "+d.MetricsAddress, http.StatusForbidden)
		})
	}
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusOK)
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return mux
}

// serveMetrics serves metrics over HTTPS to accounts that may get /metrics. The certificate is self-signed,
// because TLS is only there to encrypt the clients' tokens.
func (d *Daemon) serveMetrics(ctx context.Context) error {
	text, key, err := cert.GenerateSelfSignedCertKey(d.NodeName, nil, nil)
	if err != nil {
		return fmt.Errorf("make a certificate for metrics: %w", err)
	}
	pair, err := tls.X509KeyPair(text, key)
	if err != nil {
		return fmt.Errorf("read the certificate for metrics: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", NewTokenAuthorizer(d.Kube, d.Now, d.Log).Handler(d.Metrics.Handler()))
	return RunPeriodically(ctx, metricsRetryDelay, d.Log, "serve metrics", func(ctx context.Context) error {
		l, err := net.Listen("tcp", d.MetricsAddress)
		if err != nil {
			return err
		}
		return RunServer(ctx, &http.Server{
			Handler: mux, ReadHeaderTimeout: ShutdownDrainTimeout, IdleTimeout: metricsIdleTimeout,
			// Failed handshakes are common, for example from port scanners.
			ErrorLog: slog.NewLogLogger(d.Log.Handler(), slog.LevelDebug),
		}, tls.NewListener(l, &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}}))
	})
}

// RunServer serves requests on a listener until ctx ends, and then drains the in-flight requests. It breaks off those
// that take too long, which is no failure of the program.
func RunServer(ctx context.Context, server *http.Server, l net.Listener) error {
	stopped := make(chan error, 1)
	stop := context.AfterFunc(ctx, func() {
		drain, cancel := context.WithTimeout(context.WithoutCancel(ctx), ShutdownDrainTimeout)
		defer cancel()
		err := server.Shutdown(drain)
		if errors.Is(err, context.DeadlineExceeded) {
			err = server.Close()
		}
		stopped <- err
	})
	err := server.Serve(l)
	if stop() { // Serve failed before ctx ended.
		return fmt.Errorf("serve %s: %w", l.Addr(), err)
	}
	return <-stopped
}
