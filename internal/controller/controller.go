package controller

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/daemon"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
	"github.com/holdfast-ipam/holdfast/internal/metrics"
)

// Options are the settings that differ between the pods of controllers.
type Options struct {
	daemon.Options
	// WebhookAddress is where the admission webhook is served; empty for none.
	WebhookAddress string
	// InAgent is set if the controller is a part of an agent, as in manifests of the first release. It
	// gives way to controllers of their own, and keeps the certificate of the webhook.
	InAgent bool
}

// Controller is the controller of the cluster: see the package comment.
type Controller struct {
	*daemon.Daemon
	options Options
	config  daemon.Config
	metrics *metrics.Cluster
	// pace is the timing of the election, and survey how often the networks of the cluster's pods and
	// services are looked up again.
	pace   pace
	survey time.Duration
	// restating is set while the agents restate their journals.
	restating atomic.Bool
}

// Run runs a controller until ctx ends, and returns nil then.
func Run(ctx context.Context, rc *rest.Config, o Options, c daemon.Config, log *slog.Logger) error {
	if err := os.MkdirAll(filepath.Dir(o.History), 0o700); err != nil {
		return fmt.Errorf("make the directory of the API server's history: %w", err)
	}
	return daemon.Run(ctx, rc, o.Options, log, func(ctx context.Context, d *daemon.Daemon) error {
		return New(d, o, c).run(ctx)
	})
}

// New returns a controller.
func New(d *daemon.Daemon, o Options, c daemon.Config) *Controller {
	of := metrics.NewCluster(c.Endpoints == daemon.EndpointsStatefulSet)
	d.Metrics.MustRegister(of)
	return &Controller{Daemon: d, options: o, config: c, metrics: of, pace: usual(), survey: time.Minute}
}

// run works until ctx ends, or until the controller has to start anew.
func (c *Controller) run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return c.Serve(ctx, c.ready) })
	group.Go(func() error { return c.Webhook(ctx) })
	group.Go(func() error { return c.History.Run(ctx) })
	group.Go(func() error {
		if c.awaitRestated(ctx); ctx.Err() != nil {
			return nil
		}
		c.Log.Info("ready", "node", c.NodeName, "version", c.Version)
		return c.Lead(ctx)
	})
	return group.Wait()
}

// ready returns an error while the controller takes no part in the election.
func (c *Controller) ready() error {
	if c.restating.Load() {
		return restore.ErrRestating
	}
	return nil
}

// awaitRestated returns when the agents of all nodes have had the time to restate their
// journals, if the API server has gone back in time.
func (c *Controller) awaitRestated(ctx context.Context) {
	hold, pending := c.History.Await(ctx)
	if !pending {
		return
	}
	c.Log.Warn("etcd was restored, and the API server was set back to an earlier state: the agents write their leases again", "duration", hold)
	c.restating.Store(true)
	defer c.restating.Store(false)
	if !clock.Sleep(ctx, hold, nil) {
		return
	}
	if err := c.History.Restated(); err != nil {
		c.Log.Warn("remember the API server's history: the next start waits again", "err", err)
	}
}

// rules are the settings that pools are validated against.
func (c *Controller) rules() admission.Rules {
	return admission.Rules{NoIPv4: !c.config.EnableIPv4, NoIPv6: !c.config.EnableIPv6, Inject: c.config.PodResourceInject}
}
