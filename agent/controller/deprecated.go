// Package controller keeps the names that earlier releases exported for the controller.
//
// Deprecated: the code is in internal/manager.
package controller

import (
	"context"
	"log/slog"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/kube/daemon"
	"github.com/holdfast-ipam/holdfast/internal/manager"
)

// Deprecated: these types are internal to Holdfast.
type (
	Controller = manager.Controller
	Options    = manager.Options
)

// Deprecated: StartupTaint is internal to Holdfast.
const StartupTaint = manager.StartupTaint

// Deprecated: New is internal to Holdfast.
func New(d *daemon.Daemon, o Options, c daemon.Config) *Controller { return manager.New(d, o, c) }

// Deprecated: Run is internal to Holdfast.
func Run(ctx context.Context, rc *rest.Config, o Options, c daemon.Config, log *slog.Logger) error {
	return manager.Run(ctx, rc, o, c, log)
}
