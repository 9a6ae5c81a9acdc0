package daemon

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

func load(t *testing.T, text string) (Config, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "conf.yml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return LoadConfig(path)
}

func TestConfigurationDefaultsWhereTheFileIsSilent(t *testing.T) {
	c, err := load(t, "enableStatefulSet: false\ncoolDown: 1m30s\n")
	if err != nil {
		t.Fatal(err)
	}
	want := DefaultConfig()
	want.EnableStatefulSet, want.CoolDown = false, Duration{90 * time.Second}
	if c != want {
		t.Errorf("got %+v, want %+v", c, want)
	}
}

func TestKeysOfLaterReleasesStandInAFileOfTheirOwn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "conf.yml")
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(filepath.Dir(path), name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("conf.yml", "coolDown: 9s\n")
	write("settings.yml", "pluginNamespaces: kube-system,net\n")
	c, err := LoadConfig(path)
	if err != nil || c.CoolDown.Duration != 9*time.Second || c.PluginNamespaces != "kube-system,net" {
		t.Errorf("got %+v, %v", c, err)
	}
	write("settings.yml", `stableOwners: [{"apiVersion":"postgresql.cnpg.io/v1","kind":"Cluster","pods":".status.instanceNames","resource":"clusters"}]`)
	want := identity.StablePodOwnerKinds{{APIVersion: "postgresql.cnpg.io/v1", Kind: "Cluster", Resource: "clusters", Pods: ".status.instanceNames"}}
	if c, err := LoadConfig(path); err != nil || !slices.Equal(c.Identities().Kinds, want) {
		t.Errorf("got %+v, %v, want %+v", c.StableOwners, err, want)
	}
	write("settings.yml", "nonsense: 1\n")
	if _, err := LoadConfig(path); err == nil || !strings.Contains(err.Error(), "settings.yml") {
		t.Errorf("an unknown key is answered with %v", err)
	}
}

func TestBadConfigurationIsRefusedByName(t *testing.T) {
	for text, word := range map[string]string{
		"enableIPv4: false\nenableIPv6: false\n": "enableIPv4",
		"statefulSetPoolChange: sometimes\n":     "statefulSetPoolChange",
		"endpoints: none\n":                      "endpoints",
		"coolDown: -1s\n":                        "coolDown",
		"conflictRest: 5s\n":                     "conflictRest",
		"ciliumConfigMap: cilium-config\n":       "kube-system/cilium-config",
		"ciliumConfigMap: a/b/c\n":               "ciliumConfigMap",
		"enableGatewayDetection: 7\n":            "enableGatewayDetection",
		"coolDown: soon\n":                       "duration",
		"holdDown: 10s\n":                        "holdDown",
		"gc: {interval: 0s}\n":                   "gc.interval",
		"gc: {delay: -1s}\n":                     "gc.delay",
		"gc: {zombieOnNotReadyNode: true}\n":     "zombieOnNotReadyNode",
		"enableStatefulSets: false\n":            "enableStatefulSets",
		"stableOwners: [{kind: Cluster}]\n":      "stableOwners[0]: apiVersion",
		"stableOwners: [{replica: .a}]\n":        "replica",
		"{":                                      "conf.yml",
	} {
		if _, err := load(t, text); err == nil || !strings.Contains(err.Error(), word) {
			t.Errorf("%q: %v; want an error that says %s", text, err, word)
		}
	}
}
