package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTakeoverNeedsOnlyThePlugin(t *testing.T) {
	c := newCluster(t, "takeover")
	c.must(c.kubectl("patch", "crd", "spiderippools.spiderpool.spidernet.io", "--type=json", "-p",
		`[{"op": "add", "path": "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/vlan", "value": {"type": "integer"}}]`))
	pool := filepath.Join(t.TempDir(), "pool.yaml")
	c.must(os.WriteFile(pool, []byte(`{apiVersion: spiderpool.spidernet.io/v2beta1, kind: SpiderIPPool, metadata: {name: old}, spec: {subnet: 10.62.0.0/16, ips: [10.62.0.1], vlan: 7}}`), 0o600))
	c.await("the API server knows the field", func() bool { return c.kubectl("apply", "-f", pool) == nil })
	values := filepath.Join(t.TempDir(), "values.yaml")
	c.must(os.WriteFile(values, []byte("ipam: {gc: {enabled: false}}"), 0o600))
	for _, step := range []struct {
		line string
		code int
		says string
	}{
		{"--dry-run --drop-unknown-fields", 1, "spec.vlan"},
		{"-o json", 1, `"field": "spec.vlan"`},
		{"--drop-unknown-fields", 0, "spec.vlan"},
		{"--dry-run", 0, "all 1,"},
		{"--dry-run --values " + values, 1, "ipam.gc.enabled"},
		{"--dry-run --back", 0, "helm show crds"},
		{"--back --drop-unknown-fields", 2, "leave one of them out"},
		{"--values " + values + ".missing", 2, "read --values"},
		{"-o yaml", 2, "type -o table or json"},
		{"--context nowhere", 2, "there is no cluster to ask"},
	} {
		if code, out, errOut := c.run(strings.Fields("takeover " + step.line)...); code != step.code || !strings.Contains(out+errOut, step.says) {
			t.Errorf("takeover %s: exit code %d, want %d and %s:\n%s%s", step.line, code, step.code, step.says, out, errOut)
		}
	}
}
