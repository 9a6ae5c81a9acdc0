package manifest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
)

const (
	// maxBytes limits the total size of the files.
	maxBytes = 16 << 20
	// maxObjects limits the number of objects that are judged. Each costs two requests to the API server.
	maxObjects = 2000
)

var errTooLarge = fmt.Errorf("the files have more than %d MiB: name fewer at a time", maxBytes>>20)

// Sources names the files to read, as the flags of kubectl do.
type Sources struct {
	// Names are files, directories, URLs, or "-" for Stdin.
	Names     []string
	Recursive bool
	Stdin     io.Reader
}

// Read reads and decodes all sources. Objects that name no namespace get the argument namespace. An error means
// that a source is unreadable or too large. Invalid documents are reported by [Files.Faults] instead.
func Read(ctx context.Context, sources Sources, namespace string) (*Files, error) {
	f := &Files{namespace: namespace, byID: map[objectID]*Object{}}
	for _, name := range sources.Names {
		var err error
		switch {
		case name == "-":
			err = f.readStream("the standard input", sources.Stdin)
		case strings.HasPrefix(name, "http://"), strings.HasPrefix(name, "https://"):
			err = f.readURL(ctx, name)
		default:
			err = f.readPattern(name, sources.Recursive)
		}
		if err != nil {
			return nil, fmt.Errorf("-f %s cannot be read: %w", name, err)
		}
	}
	f.dropRedefinedObjects()
	return f, nil
}

func (f *Files) readURL(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the server answers %s", response.Status)
	}
	return f.readStream(url, response.Body)
}

// readPattern reads a file or a directory. A name that does not exist may be a pattern such as *.yaml.
func (f *Files) readPattern(pattern string, recursive bool) error {
	roots := []string{pattern}
	if _, err := os.Stat(pattern); err != nil {
		if roots, _ = filepath.Glob(pattern); len(roots) == 0 { // An invalid pattern matches nothing.
			return err
		}
	}
	for _, root := range roots {
		if info, err := os.Stat(root); err == nil && info.IsDir() {
			root += string(filepath.Separator) // The separator makes WalkDir follow a link to a directory.
		}
		err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.IsDir() && path != root && !recursive:
				return filepath.SkipDir
			case entry.IsDir(), path != root && !slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(path)):
				return nil
			}
			return f.readFile(path)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *Files) readFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	return f.readStream(path, file)
}

// readStream adds the documents of one file. Windows saves some files in UTF-16 or with a byte-order mark.
func (f *Files) readStream(source string, in io.Reader) error {
	decoded := transform.NewReader(in, unicode.BOMOverride(unicode.UTF8.NewDecoder()))
	text, err := io.ReadAll(io.LimitReader(decoded, int64(maxBytes-f.bytesRead+1)))
	if err != nil {
		return err
	}
	if f.bytesRead += len(text); f.bytesRead > maxBytes {
		return errTooLarge
	}
	documents, err := splitDocuments(text)
	if err != nil {
		return fmt.Errorf("%s: %w", source, err)
	}
	for i, d := range documents {
		place := fmt.Sprintf("%s, document %d (line %d)", source, i+1, d.line)
		if err := f.addDocument(place, d.text); err != nil {
			return fmt.Errorf("%s: %w", place, err)
		}
	}
	return nil
}

// document is a YAML document or a JSON value of a file.
type document struct {
	text []byte
	// line is the number of the file's line on which the document's content begins.
	line int
}

// splitDocuments returns the documents of a file, except those that have only comments and blank lines.
func splitDocuments(text []byte) ([]document, error) {
	if values, ok := splitJSONValues(text); ok {
		return values, nil
	}
	var documents []document
	reader := utilyaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(text)))
	for line := 1; ; line++ { // The increment counts the separator, which the reader drops.
		next, err := reader.Read()
		if errors.Is(err, io.EOF) {
			return documents, nil
		}
		if err != nil {
			return nil, err
		}
		if skipped, ok := countLinesBeforeContent(next); ok {
			documents = append(documents, document{next, line + skipped})
		}
		line += bytes.Count(next, []byte("\n"))
	}
}

// splitJSONValues returns the values of a file that consists of JSON objects. The result ok is false for any
// other file.
func splitJSONValues(text []byte) (values []document, ok bool) {
	if !utilyaml.IsJSONBuffer(text) {
		return nil, false
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	for line, counted := 1, 0; ; {
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil {
			return values, errors.Is(err, io.EOF)
		}
		start := int(decoder.InputOffset()) - len(value)
		line, counted = line+bytes.Count(text[counted:start], []byte("\n")), start
		values = append(values, document{value, line})
	}
}

// countLinesBeforeContent counts the comments, separators and blank lines at the start of a YAML document. The
// result hasContent is false if the document has no other lines.
func countLinesBeforeContent(text []byte) (count int, hasContent bool) {
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' && !bytes.HasPrefix(line, []byte("---")) {
			return count, true
		}
		count++
	}
	return count, false
}
