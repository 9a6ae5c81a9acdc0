// Package daemon holds the code that the agent of a node and the controller of the cluster share: the
// configuration, the connection to the API server, and the server of health and metrics.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/internal/base/metrics"
	"github.com/holdfast-ipam/holdfast/internal/base/panics"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/restore"
)

// Options are the settings of a program that differ between its pods.
type Options struct {
	// NodeName names the node that the program runs on. Namespace and PodName identify the program's own pod.
	NodeName  string
	Namespace string
	PodName   string
	// HTTPAddress is where health and metrics are served; empty for none.
	HTTPAddress string
	// MetricsAddress is where metrics are served over HTTPS to accounts that may get /metrics; empty
	// to serve them at HTTPAddress to every client.
	MetricsAddress string
	// History is the path of the file that keeps the state for detecting a restore of etcd
	// ([restore.History]).
	History string
	// Version is the program's version, shown in the response to CNI STATUS and in the log.
	Version string
}

// Daemon holds what a running agent or controller needs: its options, logger, API clients and metrics.
type Daemon struct {
	Options
	Log *slog.Logger
	Now func() time.Time

	// History checks for a restore of etcd before each request of the clients.
	History  *restore.History
	Cluster  *cluster.Client
	Kube     *kube.Clients
	Kinds    *crds.Clients
	Metadata metadata.Interface
	Events   record.EventRecorder
	Metrics  *metrics.Program
}

// Run connects to the API server, calls work, and returns its error. If work fails because etcd was restored,
// Run calls work again with a new Daemon, so that no state from before the restore survives.
func Run(ctx context.Context, rc *rest.Config, o Options, log *slog.Logger, work func(context.Context, *Daemon) error) error {
	queues := metrics.NewWorkQueues()
	if o.HTTPAddress != "" || o.MetricsAddress != "" { // Each measured queue wakes twice a second.
		ctx = metrics.WithWorkQueues(ctx, queues)
	}
	for {
		d := &Daemon{Options: o, Log: log, Now: time.Now, Metrics: metrics.New(o.Version, queues)}
		d.Metrics.RegisterNodeName(o.NodeName)
		if guard := panics.GuardOf(ctx); guard != nil {
			d.Metrics.RegisterPanics(guard.Count)
		}
		err := d.Connect(ctx, rc)
		if err == nil {
			err = work(ctx, d)
		}
		if !errors.Is(err, restore.ErrRestored) || ctx.Err() != nil {
			return err
		}
		log.Warn("the program starts anew", "err", err)
	}
}

// Connect creates the API clients, and starts an event recorder that runs until ctx ends.
func (d *Daemon) Connect(ctx context.Context, rc *rest.Config) error {
	rc = rest.CopyConfig(rc)
	rc.Wrap(d.Metrics.CountingTransport)
	d.History = restore.OpenHistory(d.Options.History)
	d.History.GuardClientConfig(rc)
	// The transport that measures a list's pages is the outermost, or it would also measure the check for a restore.
	rc = cluster.NewRESTConfig(rc, "holdfast/"+d.Version)
	rc.WarningHandler = kube.NewWarningLogger(d.Log)
	client, err := rest.HTTPClientFor(rc)
	if err != nil {
		return fmt.Errorf("connect to the API server: %w", err)
	}
	if d.Cluster, err = cluster.New(rc, client); err != nil {
		return err
	}
	d.Kube, d.Kinds = d.Cluster.Kube(), d.Cluster.Kinds()
	d.History.SetClients(d.Kube.Leases(d.Namespace), func(context.Context) (bool, error) { return false, nil })
	d.Metadata, err = metadata.NewForConfigAndClient(rc, client)
	d.Events = kube.NewEventRecorder(ctx, d.Kube, d.NodeName)
	return err
}

// RunPeriodically calls do at once and then once per period, until ctx ends. It logs errors.
func RunPeriodically(ctx context.Context, period time.Duration, log *slog.Logger, name string, do func(context.Context) error) error {
	wait.UntilWithContext(ctx, func(ctx context.Context) {
		if err := do(ctx); err != nil && ctx.Err() == nil {
			log.Warn(name, "outcome", "error", "err", err)
		}
	}, period)
	return nil
}
