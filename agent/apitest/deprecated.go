// Package apitest keeps the names that earlier releases exported for tests with a real API server.
//
// Deprecated: the code is in internal/testing/apitest.
package apitest

import (
	"context"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// Deprecated: these types are internal to Holdfast.
type (
	Crowd     = apitest.Crowd
	Options   = apitest.Options
	Process   = apitest.Process
	Server    = apitest.Server
	Shared    = apitest.Servers
	Transport = apitest.Transport
)

// Deprecated: these constants are internal to Holdfast.
const (
	ControllerAccount = apitest.ControllerAccount
	IPAMClaims        = apitest.IPAMClaims
	NodeAccount       = apitest.NodeAccount
)

// Deprecated: As is internal to Holdfast.
func As(t testing.TB, config *rest.Config, account string) *rest.Config {
	return apitest.As(t, config, account)
}

// Deprecated: Await is internal to Holdfast.
func Await(ctx context.Context, limit time.Duration, what string, look func(context.Context) error) error {
	return apitest.Await(ctx, limit, what, look)
}

// Deprecated: BinDir is internal to Holdfast.
func BinDir() string { return apitest.BinDir() }

// Deprecated: CardRequest is internal to Holdfast.
func CardRequest(pod *corev1.Pod, device, profile string) string {
	return apitest.CardRequest(pod, device, profile)
}

// Deprecated: CreatePool is internal to Holdfast.
func CreatePool(ctx context.Context, kinds *crds.Clients, name string, spec v2beta1.IPPoolSpec) (*v2beta1.SpiderIPPool, error) {
	return apitest.CreatePool(ctx, kinds, name, spec)
}

// Deprecated: Eventually is internal to Holdfast.
func Eventually(t testing.TB, check func() (problem string)) { apitest.Eventually(t, check) }

// Deprecated: FreeAddress is internal to Holdfast.
func FreeAddress(t testing.TB) string { return apitest.FreeAddress(t) }

// Deprecated: Grant is internal to Holdfast.
func Grant(t testing.TB, config *rest.Config, values string) { apitest.Grant(t, config, values) }

// Deprecated: InstallKind is internal to Holdfast.
func InstallKind(t testing.TB, config *rest.Config, manifest []byte) {
	apitest.InstallKind(t, config, manifest)
}

// Deprecated: InstallNetworks is internal to Holdfast.
func InstallNetworks(t testing.TB, config *rest.Config) { apitest.InstallNetworks(t, config) }

// Deprecated: Installed is internal to Holdfast.
func Installed() error { return apitest.Installed() }

// Deprecated: Must is internal to Holdfast.
func Must[T any](t testing.TB) func(T, error) T { return apitest.Must[T](t) }

// Deprecated: OnNode is internal to Holdfast.
func OnNode(config *rest.Config, node *corev1.Node) { apitest.OnNode(config, node) }

// Deprecated: Open is internal to Holdfast.
func Open(ctx context.Context, dir string) (*Server, error) { return apitest.Open(ctx, dir) }

// Deprecated: OpenWith is internal to Holdfast.
func OpenWith(ctx context.Context, dir string, options Options) (*Server, error) {
	return apitest.OpenWith(ctx, dir, options)
}

// Deprecated: Pause is internal to Holdfast.
func Pause(ctx context.Context, d time.Duration) bool { return apitest.Pause(ctx, d) }

// Deprecated: Program is internal to Holdfast.
func Program(t testing.TB, name string) string { return apitest.Program(t, name) }

// Deprecated: Run is internal to Holdfast.
func Run(dir, path string, args ...string) (*Process, error) { return apitest.Run(dir, path, args...) }

// Deprecated: SetSurveyed is internal to Holdfast.
func SetSurveyed(pool *v2beta1.SpiderIPPool) { apitest.SetSurveyed(pool) }

// Deprecated: Start is internal to Holdfast.
func Start(t testing.TB) *rest.Config { return apitest.Start(t) }

// Deprecated: WriteKubeconfig is internal to Holdfast.
func WriteKubeconfig(config *rest.Config, path, namespace string, as rest.ImpersonationConfig) error {
	return apitest.WriteKubeconfig(config, path, namespace, as)
}
