// Package monitoring tests the chart's alerts and its dashboard with Prometheus itself. tools/prometheus
// fetches its programs. Without them, the tests are skipped.
package monitoring

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

var servers apitest.Servers

func TestMain(m *testing.M) { os.Exit(servers.Main(m)) }

func TestAlertsFireInTroubleAndNotBefore(t *testing.T) {
	t.Parallel()
	out, err := exec.CommandContext(t.Context(), apitest.Program(t, "promtool"), "test", "rules", "testdata/alerts.test.yaml", "testdata/starts.test.yaml", "testdata/quiet.test.yaml", "testdata/growth.test.yaml").CombinedOutput()
	if err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func TestEachAlertHasItsPartOfThePage(t *testing.T) {
	rules, err := os.ReadFile("../../charts/holdfast/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for line := range strings.Lines(string(rules)) {
		_, name, ok := strings.Cut(line, "- alert: ")
		if !ok {
			continue
		}
		found++
		name = strings.TrimSpace(name)
		path := "docs/operations/monitoring.md"
		if strings.HasPrefix(name, "HoldfastSubnet") {
			path = "docs/special/subnets.md"
		}
		page, err := os.ReadFile("../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(rules), "runbook: "+path+"#"+strings.ToLower(name)+"\n") || !strings.Contains(string(page), "\n### "+name+"\n") {
			t.Errorf("alert %s names no heading of %s", name, path)
		}
	}
	if found == 0 {
		t.Error("there are no alerts")
	}
}
