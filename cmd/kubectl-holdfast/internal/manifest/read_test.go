package manifest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

const (
	namespaceInYAML = "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: a # für die Kasse\n"
	namespaceInJSON = `{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}}`
)

// readBothWays reads a text from a file and from the standard input.
func readBothWays(t *testing.T, text string, check func(*Files, error)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "shop.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{path, "-"} {
		check(Read(t.Context(), Sources{Names: []string{name}, Stdin: strings.NewReader(text)}, "shop"))
	}
}

func TestFileIsReadAsPeopleSaveIt(t *testing.T) {
	both := func(text, between string) string {
		return text + between + strings.NewReplacer(": a ", ": b ", `"a"`, `"b"`).Replace(text)
	}
	yaml := both(namespaceInYAML, "---\n")
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(yaml, "\n", "\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"plain":               yaml,
		"by PowerShell":       wide,
		"by Notepad":          "\ufeff" + strings.ReplaceAll(yaml, "\n", "\r\n"),
		"in Latin-1":          strings.ReplaceAll(yaml, "ü", "\xfc"),
		"by Helm":             "---\n# Source: empty\n---\n" + both(namespaceInYAML, "--- # next\n") + "---",
		"JSON values":         "\ufeff" + both(namespaceInJSON, "\n"),
		"JSON between dashes": both(namespaceInJSON, "\n---\n"),
		"YAML in braces":      strings.ReplaceAll(both(namespaceInJSON, "\n---\n"), `"`, ""),
		"a list":              `{"apiVersion": "v1", "kind": "List", "items": [` + both(namespaceInJSON, ",") + "]}",
	} {
		readBothWays(t, text, func(f *Files, err error) {
			if err != nil {
				t.Errorf("%s: %v", name, err)
				return
			}
			var got []string
			for _, o := range f.Objects {
				got = append(got, o.String())
			}
			if want := []string{"Namespace a", "Namespace b"}; !slices.Equal(got, want) || len(f.Faults()) > 0 {
				t.Errorf("%s has %q with the faults %q, want %q", name, got, f.Faults(), want)
			}
		})
	}
}

func TestTextThatIsNoObjectIsRefusedWithItsCause(t *testing.T) {
	for text, want := range map[string]string{
		strings.Replace(namespaceInYAML, "  name", "\tname", 1):      "line 4",
		strings.Replace(namespaceInYAML, "kind: Namespace\n", "", 1): "'Kind' is missing",
		strings.Replace(namespaceInYAML, "apiVersion: v1\n", "", 1):  "apiVersion",
		"- a\n- b\n": "array",
	} {
		readBothWays(t, text, func(f *Files, err error) {
			if err == nil && !strings.Contains(strings.Join(f.Faults(), " "), want) || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%q gives the error %v, want %q", text, err, want)
			}
		})
	}
}
