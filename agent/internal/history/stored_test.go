package history

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-ipam/holdfast/agent/journal"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
	"github.com/holdfast-ipam/holdfast/lease/lessee"
)

func TestHistoryOfEachReleaseOpensWhole(t *testing.T) {
	paths, err := filepath.Glob("../../journal/testdata/*/*.assignments")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no release has a history: %v", err)
	}
	for _, path := range paths {
		n := newNode(t)
		text, err := os.ReadFile(path)
		n.must(err)
		n.must(os.WriteFile(n.path, text, 0o600))
		lines := json.NewDecoder(bytes.NewReader(text))
		lines.DisallowUnknownFields()
		var header fileHeader
		n.must(lines.Decode(&header))
		n.must(n.disk.Open().Write(storedEntries(n, strings.TrimSuffix(path, ".assignments")), nil))
		n.clock = header.CompleteSince.Add(12 * time.Hour)
		if n.restart(Config{}); !n.completeSince.Equal(header.CompleteSince) {
			t.Errorf("%s counts as complete since %s, want %s", path, n.completeSince, header.CompleteSince)
		}
		for lines.More() {
			var line fileLine
			n.must(lines.Decode(&line))
			isSame := func(r assignment.Record) bool { return r.PodUID == line.PodUID && r.From.Equal(line.From) }
			if !slices.ContainsFunc(n.HistoryOf(line.Address).Records, isSame) {
				t.Errorf("%s: the history has lost %+v", path, line)
			}
		}
	}
}

// storedEntries reads a copy of a journal, because opening changes the file.
func storedEntries(n *node, path string) []lessee.Entry {
	content, err := os.ReadFile(path)
	n.must(err)
	path = filepath.Join(n.TempDir(), "journal.db")
	n.must(os.WriteFile(path, content, 0o600))
	uid, err := journal.NodeUID(path)
	n.must(err)
	j, _, err := journal.Open(path, uid)
	n.must(err)
	defer j.Close()
	entries, err := j.Load()
	n.must(err)
	return entries
}
