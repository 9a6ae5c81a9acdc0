// Package agent runs the programs of Holdfast in the process of its caller: the agent of a node (package
// node), the controller of the cluster (package controller), or both. New code calls these packages.
package agent

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"golang.org/x/sync/errgroup"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/agent/node"
	"github.com/holdfast-ipam/holdfast/internal/controller"
	"github.com/holdfast-ipam/holdfast/internal/daemon"
)

// Config, GC and Duration are the configuration of both programs.
type (
	Config   = daemon.Config
	GC       = daemon.GC
	Duration = daemon.Duration
)

// Agent is the agent of a node.
//
// Deprecated: it is the type of package node.
type Agent = node.Agent

// DefaultConfig returns the values of keys that the file does not have.
func DefaultConfig() Config { return daemon.DefaultConfig() }

// LoadConfig reads the file at path, and settings.yml beside it if there is one; an empty path
// gives the defaults.
func LoadConfig(path string) (Config, error) { return daemon.LoadConfig(path) }

// Role says which programs [Run] runs.
type Role string

const (
	// RoleAll is both other roles, and that of an agent without one.
	RoleAll Role = "all"
	// RoleNode is the agent of a node.
	RoleNode Role = "node"
	// RoleCluster is the controller of the cluster.
	RoleCluster Role = "cluster"
)

// Options are the settings of both programs.
type Options struct {
	// Role is the part of the work that the process does; empty for [RoleAll].
	Role Role
	// NodeName is the name of the pod's node.
	NodeName string
	// Namespace and PodName are the namespace and the name of the pod.
	Namespace string
	PodName   string
	// Socket is the path of the unix socket, Journal that of the journal. Files beside the
	// journal have what else outlives the process.
	Socket  string
	Journal string
	// NetnsDir is the directory of the runtime's network namespaces; empty for none.
	NetnsDir string
	// NodeNetwork is the path of the unix socket of the container that changes the node's network;
	// empty for none.
	NodeNetwork string
	// HTTPAddress is where health and metrics are served; empty for none.
	HTTPAddress string
	// MetricsAddress is where metrics are served over HTTPS; empty to serve them at HTTPAddress.
	MetricsAddress string
	// WebhookAddress is where the admission webhook is served; empty for none.
	WebhookAddress string
	// Version is the version for STATUS and the log.
	Version string
}

func (o *Options) shared(history string) daemon.Options {
	return daemon.Options{
		NodeName: o.NodeName, Namespace: o.Namespace, PodName: o.PodName, Version: o.Version,
		HTTPAddress: o.HTTPAddress, MetricsAddress: o.MetricsAddress, History: history,
	}
}

// Run runs the programs of a role until ctx ends.
func Run(ctx context.Context, rc *rest.Config, o Options, c Config, log *slog.Logger) error {
	ofNode := node.Options{
		Options: o.shared(o.Journal + ".history"), Socket: o.Socket, Journal: o.Journal, NetnsDir: o.NetnsDir, NodeNetwork: o.NodeNetwork,
	}
	switch o.Role {
	case RoleNode:
		return node.Run(ctx, rc, ofNode, c, log)
	case RoleCluster:
		return controller.Run(ctx, rc, controller.Options{
			Options: o.shared(filepath.Join(filepath.Dir(o.Journal), "controller.history")), WebhookAddress: o.WebhookAddress,
		}, c, log)
	case "", RoleAll:
		return daemon.Run(ctx, rc, ofNode.Options, log, func(ctx context.Context, d *daemon.Daemon) error {
			cluster := controller.New(d, controller.Options{WebhookAddress: o.WebhookAddress, InAgent: true}, c)
			group, ctx := errgroup.WithContext(ctx)
			group.Go(func() error { return cluster.Webhook(ctx) })
			group.Go(func() error { return node.New(d, ofNode, c).Run(ctx, cluster.Lead) })
			return group.Wait()
		})
	}
	return fmt.Errorf("role %q: want %s, %s or %s", o.Role, RoleAll, RoleNode, RoleCluster)
}
