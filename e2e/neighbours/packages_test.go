//go:build e2e

package neighbours

import (
	"context"
	"testing"
)

// These tests of other packages need an API server, but no cluster.

func TestOldestAPIServerEnforcesPoliciesAndSchemas(t *testing.T) {
	s := &site{T: t, ctx: context.Background()}
	programs := "HOLDFAST_KUBE_BIN=" + s.prepare("api-server", oldestKubernetes)
	s.testPackages(programs, "./internal/testing/policytest", "./crds", "./internal/kube/cluster")
	s.testPackages(programs, "./internal/controller/clustercidr", "-run=TestServiceRange")
}

func TestOldestAndNewestHelmKeepEditsOfTheChartsObjects(t *testing.T) {
	s := &site{T: t, ctx: context.Background()}
	s.testPackages("HOLDFAST_HELM="+s.prepare("helm", newestHelm), "./charts", "./cmd/holdfast", "-run=TestChart|TestHelm")
	s.testPackages("HOLDFAST_HELM="+s.prepare("helm", oldestHelm), "./charts", "./cmd/holdfast", "-run=TestChart|TestHelmKeeps|TestHelmDryRuns")
}

func (s *site) testPackages(variable string, args ...string) {
	s.Helper()
	s.Log(s.run("env", append([]string{variable, "go", "test", "-vet=off", "-count=1", "-timeout=40m"}, args...)...))
}
