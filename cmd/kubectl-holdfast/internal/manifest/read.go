package manifest

import (
	"context"
	"fmt"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/cli-runtime/pkg/resource"
)

const (
	// maxBytes limits the total size of the files' objects, in JSON.
	maxBytes = 16 << 20
	// maxObjects limits the number of objects that are judged. Each costs two requests to the API server.
	maxObjects = 2000
)

// Sources names the files to read, as the flags of kubectl do.
type Sources struct {
	// Names are files, directories, URLs, or "-" for Stdin.
	Names     []string
	Recursive bool
	Stdin     io.Reader
}

// Read reads all sources as kubectl does. Objects that name no namespace get the argument namespace. An error means
// that a source is unreadable, too large, or has something that is no object. [Files.Faults] reports invalid objects.
func Read(ctx context.Context, sources Sources, namespace string) (*Files, error) {
	f := &Files{namespace: namespace, byID: map[objectID]*Object{}}
	read := make(chan error, 1) // The library takes no context, and a server or a terminal may never end its file.
	go func() { read <- sources.builder().Do().Visit(f.add) }()
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case err := <-read:
		if err != nil {
			return nil, fmt.Errorf("-f cannot be read: %w", err)
		}
	}
	f.dropRedefinedObjects()
	return f, nil
}

func (s Sources) builder() *resource.Builder {
	b := resource.NewLocalBuilder().Unstructured().Schema(new(sizeLimit)).Flatten()
	for _, name := range s.Names {
		if name == "-" { // The builder does the same, but only with the standard input of the process.
			b.Stream(transform.NewReader(s.Stdin, unicode.BOMOverride(unicode.UTF8.NewDecoder())), "the standard input")
		} else {
			b.FilenameParam(false, &resource.FilenameOptions{Filenames: []string{name}, Recursive: s.Recursive})
		}
	}
	return b
}

func (f *Files) add(info *resource.Info, err error) error {
	if err != nil {
		return err
	}
	return f.addObject(info.Source, info.Object.(*unstructured.Unstructured))
}

// sizeLimit counts the bytes of all documents.
type sizeLimit int

// ValidateBytes fails once they exceed maxBytes.
func (n *sizeLimit) ValidateBytes(document []byte) error {
	if *n += sizeLimit(len(document)); *n > maxBytes {
		return fmt.Errorf("the files have more than %d MiB: name fewer at a time", maxBytes>>20)
	}
	return nil
}
