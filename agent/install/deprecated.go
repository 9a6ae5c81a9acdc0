// Package install keeps the names that earlier releases exported for the installer.
//
// Deprecated: the code is in internal/install.
package install

import (
	"context"

	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/install"
)

// Deprecated: these types are internal to Holdfast.
type (
	MultusOptions = install.MultusOptions
	Options       = install.Options
)

// Deprecated: AwaitAgents is internal to Holdfast.
func AwaitAgents(ctx context.Context, api *rest.Config, namespace string, report func(reason string)) (silent []string, err error) {
	return install.AwaitAgents(ctx, api, namespace, report)
}

// Deprecated: ChangeSettings is internal to Holdfast.
func ChangeSettings() ([]string, error) { return install.CorrectNodeSysctls() }

// Deprecated: Definitions is internal to Holdfast.
func Definitions(ctx context.Context, api *rest.Config) (later []string, err error) {
	return install.ApplyCRDs(ctx, api, nil)
}

// Deprecated: KeepMultus is internal to Holdfast.
func KeepMultus(ctx context.Context, o MultusOptions) { install.MaintainMultusConf(ctx, o) }

// Deprecated: Missing is internal to Holdfast.
func Missing(binDir string) []string { return install.MissingOptionalPlugins(binDir) }

// Deprecated: Plugins is internal to Holdfast.
func Plugins() []string { return install.PluginNames() }

// Deprecated: Run is internal to Holdfast.
func Run(o Options) error { return install.CopyPluginsAndConfList(o) }

// Deprecated: WebhookCertificate is internal to Holdfast.
func WebhookCertificate(ctx context.Context, api *rest.Config, namespace string) (reason, err error) {
	return install.EnsureWebhookCertificate(ctx, api, namespace)
}
