package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The database calls a function of the standard library vulnerable, and the program calls that function or another.
func TestScanFailsForACalledVulnerabilityUnlessItIsExplained(t *testing.T) {
	const entry = `{"id": "GO-2000-0001", "modified": "2000-01-01T00:00:00Z", "summary": "Planted", "affected": [{
		"package": {"name": "stdlib", "ecosystem": "Go"}, "ranges": [{"type": "SEMVER", "events": [{"introduced": "0"}]}],
		"ecosystem_specific": {"imports": [{"path": "unicode/utf16", "symbols": ["RuneLen"]}]}}]}`
	database := t.TempDir()
	write := func(dir, name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(database, "GO-2000-0001.json", entry)
	for _, test := range []struct {
		function, reason, want string
		fails                  bool
	}{
		{"RuneLen", "", "CALLED. Planted", true},
		{"RuneLen", "it is harmless", "called, and explained", false},
		{"IsSurrogate", "", "not called", false},
	} {
		s := shipment{folder: t.TempDir(), packages: []string{"."}}
		write(s.folder, "go.mod", "module example.org/program\n\ngo 1.26\n")
		write(s.folder, "main.go", fmt.Sprintf("package main\n\nimport \"unicode/utf16\"\n\nfunc main() { println(utf16.%s(0)) }\n", test.function))
		var out strings.Builder
		err := s.scan(t.Context(), "file://"+database, map[string]string{"GO-2000-0001": test.reason}, &out)
		if (err != nil) != test.fails || !strings.Contains(out.String(), test.want) {
			t.Errorf("%+v: the scan ends with %v, and prints:\n%s", test, err, &out)
		}
	}
	if err := (shipment{folder: ".", packages: []string{"."}}).scan(t.Context(), "file://"+filepath.Join(database, "missing"), nil, io.Discard); err == nil {
		t.Error("a scan without a database has passed")
	}
}
