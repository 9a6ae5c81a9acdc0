package cluster

import (
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The host's firewall confines only the networks that kind/lib/names.sh lists.
func TestScenariosUseOnlyConfinedNetworks(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var confined []netip.Prefix
	for _, list := range regexp.MustCompile(`TEST_NETWORKS\w*=\((.*)\)`).FindAllStringSubmatch(read("../../kind/lib/names.sh"), -1) {
		for text := range strings.FieldsSeq(list[1]) {
			confined = append(confined, netip.MustParsePrefix(text))
		}
	}
	scenarios, err := filepath.Glob("../*_test.go")
	if err != nil || len(scenarios) == 0 {
		t.Fatalf("there are no scenarios: %v", err)
	}
	neighbours, _ := filepath.Glob("../neighbours/*_test.go") // The pattern is valid.
	examples, _ := filepath.Glob("../../examples/*.yaml")
	scenarios = slices.Concat(scenarios, neighbours, examples)
	network := regexp.MustCompile(`\b(10\.\d+|172\.\d+|192\.168)\.[\d%]|\b(fd[0-9a-f]{2}:[0-9a-f]+):`)
	for _, path := range append(scenarios, "../../kind/cluster.yaml") {
		for _, found := range network.FindAllStringSubmatch(read(path), -1) {
			addr, err := netip.ParseAddr(found[1] + ".0.0")
			if err != nil {
				addr = netip.MustParseAddr(found[2] + "::")
			}
			if !slices.ContainsFunc(confined, func(p netip.Prefix) bool { return p.Contains(addr) }) {
				t.Errorf("%s uses %s: add its network to TEST_NETWORKS in kind/lib/names.sh", path, addr)
			}
		}
	}
}
