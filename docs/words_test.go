package docs_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// wordsOfTheManual maps the patterns of words that the manual avoids to the words that it uses.
func wordsOfTheManual() map[string]string {
	return map[string]string{
		`address managers?`: "IPAM", `certain address(es)?`: "static address", `rests|resting`: "cool-down or quarantine",
		`machines? outside|another machine had`: "external host", `hardware address`: "MAC address", `cards?`: "NIC",
		`(made|created) anew`: "recreated", `for good`: "permanently", `giv(e|es|en)( it| them| \w+ address)? back`: "release",
		`without (a )?controller`: "bare pod", `shares? no link`: "in another L2 segment", `in reserve`: "held",
	}
}

func refuseWords(t *testing.T, words, texts map[string]string) {
	t.Helper()
	for instead, word := range words {
		pattern := regexp.MustCompile(`\b(` + instead + `)\b`)
		for where, text := range texts {
			for line := range strings.Lines(text) {
				if pattern.MatchString(line) {
					t.Errorf("%s: write %q: %s", where, word, line)
				}
			}
		}
	}
}

// Names that programs match, such as the state `resting`, are code on the pages, and may stay.
func TestPagesAndMessagesUseTheWordsOfTheField(t *testing.T) {
	texts := map[string]string{"a message": strings.Join(all(t, `(?m)^[^/\n]*?("(?:[^"\s]+ ){4}[^"\n]*")`, product(t)), "\n")}
	for _, page := range manual(t) {
		texts[page] = regexp.MustCompile("(?s)```.*?```|`[^`]*`").ReplaceAllString(read(t, page), "")
	}
	refuseWords(t, wordsOfTheManual(), texts)
}

// Exported names may keep another word, because they are released.
func TestCommentsAndUnexportedNamesUseTheWordsOfTheManual(t *testing.T) {
	texts, wordStart := map[string]string{}, regexp.MustCompile(`([a-z])([A-Z])`)
	collect := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		var text strings.Builder
		for _, comment := range file.Comments {
			text.WriteString(strings.ReplaceAll(comment.Text(), "\n", " ") + "\n")
		}
		seen := map[string]bool{}
		for node := range ast.Preorder(file) {
			if name, ok := node.(*ast.Ident); ok && !name.IsExported() && !seen[name.Name] {
				seen[name.Name] = true
				text.WriteString(strings.ToLower(wordStart.ReplaceAllString(name.Name, "$1 $2")) + "\n")
			}
		}
		texts[path] = text.String()
		return nil
	}
	for _, dir := range productFolders() {
		if err := filepath.WalkDir(filepath.Join("..", dir), collect); err != nil {
			t.Fatal(err)
		}
	}
	words := wordsOfTheManual()
	maps.Copy(words, map[string]string{`eras?|set back`: "restore of etcd", `restat(e|es|ed|ing)`: "replay", `hearsay`: "unverified", `told`: "reported"})
	refuseWords(t, words, texts)
}
