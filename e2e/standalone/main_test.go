package standalone

import (
	"log/slog"
	"os"
	"testing"

	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

var servers apitest.Servers

func TestMain(m *testing.M) {
	klog.SetSlogLogger(slog.New(slog.DiscardHandler)) // failures are on purpose here
	os.Exit(servers.Main(m))
}
