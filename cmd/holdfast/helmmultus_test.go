package main

import (
	"strings"
	"testing"

	"github.com/holdfast-ipam/holdfast/internal/compat"
)

// hasMultus compares the kind of Multus that the release runs.
func (c *helmCluster) hasMultus(t *testing.T, after, want string) {
	t.Helper()
	got := "thin"
	if strings.Contains(c.run(t, c.kubectl, "get", "daemonsets", "--output=jsonpath={..command}"), "multus-daemon") {
		got = "thick"
	}
	if got != want {
		t.Errorf("after %s, Multus is %s, want %s", after, got, want)
	}
}

func TestNewInstallationGetsTheThickMultusAndAnUpgradeKeepsItsKind(t *testing.T) {
	c := newHelmCluster(t)
	helm := func(command, chart string, args ...string) string {
		t.Helper()
		return c.run(t, c.helm, append([]string{command, "holdfast", chart, "--no-hooks", "--disable-openapi-validation",
			"--set=coordinator.enabled=false,spiderpoolAgent.webhookPort=0"}, args...)...)
	}
	if notes := helm("install", "./holdfast", "--dry-run=server", editableValues, "--set=cni.install=true,cni.cniVersion=1.1.0"); !strings.Contains(notes, "Multus (thin)") {
		t.Error("CNI 1.1.0 does not get the thin plugin, which alone supports it")
	}
	if strings.Contains(helm("template", "./holdfast", "--kube-version=1.37.0", "--api-versions=apps/v1/DaemonSet"), "multus-daemon") {
		t.Error("helm template renders the thick plugin, and so would change an installation of Argo CD")
	}
	helm("install", "./holdfast")
	c.hasMultus(t, "an installation", "thick")
	helm("upgrade", "./holdfast", "--set=multus.multusCNI.type=thin")
	c.hasMultus(t, "the choice of the thin plugin", "thin")
	helm("upgrade", "./holdfast", "--set=multus.multusCNI.name=renamed")
	c.hasMultus(t, "an upgrade that forgets the choice and renames the DaemonSet", "thin")
	c.run(t, c.helm, "rollback", "holdfast", "1", "--no-hooks")
	helm("upgrade", "./holdfast")
	c.hasMultus(t, "a rollback and an upgrade", "thick")

	c.run(t, c.helm, "uninstall", "holdfast", "--no-hooks")
	c.unpackRelease(t, compat.All()[0])
	helm("install", "./charts/holdfast")
	helm("upgrade", "./holdfast", "--reset-then-reuse-values")
	c.hasMultus(t, "an upgrade from the first release", "thin")
}
