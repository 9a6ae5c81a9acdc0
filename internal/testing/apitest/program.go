package apitest

import (
	"os"
	"path/filepath"
	"testing"
)

// Program returns the path of a program that tests run beside the API server, such as helm. The
// test is skipped if [BinDir] does not have the program, and in short mode: a program that installs
// a chart takes longer than the other tests of its package together. The environment variable
// HOLDFAST_HELM names another helm.
func Program(t testing.TB, name string) string {
	t.Helper()
	if testing.Short() {
		t.Skipf("it runs %s, which short mode leaves out", name)
	}
	if other := os.Getenv("HOLDFAST_HELM"); name == "helm" && other != "" {
		return other
	}
	path := filepath.Join(BinDir(), name)
	if _, err := os.Stat(path); err != nil {
		t.Skipf("no %s: `make kind-up` builds helm, `make packages` fetches prometheus: %v", name, err)
	}
	return path
}
