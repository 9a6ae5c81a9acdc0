package controller

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
	"github.com/holdfast-ipam/holdfast/internal/daemon"
)

const (
	// webhookPause is the pause after the webhook could not be served, for example because
	// another process has the port.
	webhookPause = 30 * time.Second
	// webhookTimeout bounds reading a request and writing its answer. The API server waits
	// less: see the chart's webhook configurations.
	webhookTimeout = 30 * time.Second
	// certificatePause is the time after the start at which the certificate is there, and
	// certificatePeriod the time between two later looks. certificateNotice is how long before
	// its end the log begins to warn.
	certificatePause  = 10 * time.Minute
	certificatePeriod = 24 * time.Hour
	certificateNotice = 90 * 24 * time.Hour
)

// Webhook serves the admission webhook until ctx ends. No pod start depends on it, so errors
// are logged and the controller goes on.
func (c *Controller) Webhook(ctx context.Context) error {
	if c.options.WebhookAddress == "" {
		return nil
	}
	keeper, err := admission.NewKeeper(c.Kube, c.options.Namespace)
	if err != nil {
		return err
	}
	c.Metrics.Certificate(keeper.End)
	var keeping sync.WaitGroup
	defer keeping.Wait()
	keeping.Go(func() { keeper.Informer.RunWithContext(ctx) })
	keeping.Go(func() { c.watchCertificate(ctx, keeper) })
	for ctx.Err() == nil {
		err := c.serveWebhook(ctx, keeper)
		if err == nil {
			continue
		}
		c.Log.Warn("the webhook is not served on this node", "err", err)
		clock.Sleep(ctx, webhookPause, nil)
	}
	return nil
}

// watchCertificate warns while the webhook has no certificate, or one that ends soon.
func (c *Controller) watchCertificate(ctx context.Context, keeper *admission.Keeper) {
	for pause := certificatePause; clock.Sleep(ctx, pause, nil); pause = certificatePeriod {
		if err := certificateProblem(keeper.End(), c.Now()); err != nil {
			c.Log.Warn("the webhook's certificate", "err", err)
		}
	}
}

// certificateProblem returns an error if the certificate that ends at a time, zero for none, has
// to be replaced soon.
func certificateProblem(end, now time.Time) error {
	switch {
	case end.IsZero():
		return errors.New("there is none, so API servers accept every pool: helm upgrade makes one")
	case now.After(end.Add(-certificateNotice)):
		return fmt.Errorf("it ends at %s: helm upgrade renews it", end.UTC().Format(time.RFC3339))
	}
	return nil
}

func (c *Controller) serveWebhook(ctx context.Context, keeper *admission.Keeper) error {
	l, err := net.Listen("tcp", c.options.WebhookAddress)
	if err != nil {
		return fmt.Errorf("listen for the webhook: %w", err)
	}
	handler := admission.NewHandler(admission.Config{
		CRDs: c.Kinds, Metadata: c.Metadata, Rules: c.rules(), Log: c.Log,
		Render: func(smc *v2beta1.SpiderMultusConfig) error {
			_, err := multus.Render(smc)
			return err
		},
		Allow:            func(smc *v2beta1.SpiderMultusConfig) error { return multus.CheckTrust(smc, c.config.PluginNamespaces) },
		SharedNamespaces: c.config.SharedNamespaces,
	})
	return daemon.RunServer(ctx, &http.Server{
		Handler: handler, ReadHeaderTimeout: daemon.DrainTimeout, ReadTimeout: webhookTimeout, WriteTimeout: webhookTimeout,
		// Failed handshakes are usual: of port scanners, and of API servers that do not trust
		// a new certificate yet.
		ErrorLog: slog.NewLogLogger(c.Log.Handler(), slog.LevelDebug),
	}, keeper.Listen(l))
}
