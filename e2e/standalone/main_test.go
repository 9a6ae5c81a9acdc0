package standalone

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/internal/kube/apitest"
)

// kubeconfig is the environment variable with the path of the file that tells the
// tests how to reach their API server.
const kubeconfig = "HOLDFAST_AGENTS_KUBECONFIG"

// TestMain starts the one API server of all tests. Each test begins and ends with
// an empty one: see newCluster.
func TestMain(m *testing.M) {
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // failures are on purpose here
	flag.Parse()
	if testing.Short() || apitest.Installed() != nil {
		os.Exit(m.Run()) // newCluster skips
	}
	code, err := serve(m.Run)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// serve runs the tests while there is an API server.
func serve(run func() int) (code int, err error) {
	dir, err := os.MkdirTemp("", "holdfast")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	server, err := apitest.Open(context.Background(), dir)
	if err != nil {
		return 1, err
	}
	defer server.Close()
	file := filepath.Join(dir, "kubeconfig")
	if err := apitest.WriteKubeconfig(server.Config(), file, "", rest.ImpersonationConfig{}); err != nil {
		return 1, err
	}
	if err := os.Setenv(kubeconfig, file); err != nil {
		return 1, err
	}
	return run(), nil
}
