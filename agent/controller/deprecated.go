// Package controller keeps the names that earlier releases exported for the controller.
//
// Deprecated: the code is in internal/controller.
package controller

import (
	"context"
	"log/slog"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/controller"
	"github.com/holdfast-ipam/holdfast/internal/daemon"
)

// Deprecated: these types are internal to Holdfast.
type (
	Controller = controller.Controller
	Options    = controller.Options
)

// Deprecated: these constants are internal to Holdfast.
const (
	StartupTaint = controller.StartupTaint
)

// Deprecated: New is internal to Holdfast.
func New(d *daemon.Daemon, o Options, c daemon.Config) *Controller { return controller.New(d, o, c) }

// Deprecated: Run is internal to Holdfast.
func Run(ctx context.Context, rc *rest.Config, o Options, c daemon.Config, log *slog.Logger) error {
	return controller.Run(ctx, rc, o, c, log)
}
