package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/holdfast-ipam/holdfast/tools/release/internal/images"
	"github.com/holdfast-ipam/holdfast/tools/release/internal/pack"
)

// chartFile returns the file name of the packed chart, and manifestFile the file name of the rendered chart.
func (r release) chartFile() string    { return "holdfast-" + r.version + ".tgz" }
func (r release) manifestFile() string { return "holdfast-" + r.version + ".yaml" }

// chart packs the chart with the images of this release, and renders it for clusters without Helm.
func (r release) chart(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "chart")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	folder := filepath.Join(dir, "holdfast")
	if err := os.CopyFS(folder, os.DirFS("charts/holdfast")); err != nil {
		return err
	}
	if err := r.nameImages(filepath.Join(folder, "values.yaml")); err != nil {
		return err
	}
	if err := r.nameSource(filepath.Join(folder, "Chart.yaml")); err != nil {
		return err
	}
	if _, err := output(exec.CommandContext(ctx, r.helm, "package", folder, "--destination", dir, "--version", r.version, "--app-version", r.version)); err != nil {
		return err
	}
	if err := r.repack(filepath.Join(dir, r.chartFile())); err != nil {
		return err
	}
	return r.manifest(ctx)
}

// repack sets the timestamps in the packed chart to the time of the release, because helm uses the current
// time.
func (r release) repack(chart string) error {
	packed, err := os.ReadFile(chart)
	if err != nil {
		return err
	}
	files, err := pack.Files(bytes.NewReader(packed))
	if err != nil {
		return err
	}
	packed, err = pack.TarGz(r.time, files)
	if err != nil {
		return err
	}
	return r.write(r.chartFile(), packed)
}

// nameImages writes the images of this release into the chart's values. The digest is part of the tag, so that it
// goes when a user sets another tag.
func (r release) nameImages(path string) error {
	values, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	digests, err := images.Digests(r.file(r.imagesFile()))
	if err != nil {
		return err
	}
	for _, set := range [][2]string{{"image", ownImage}, {"multus.image", multusImage}} {
		if values, err = setValue(values, set[0]+".repository", r.repository(set[1])); err != nil {
			return err
		}
		if values, err = setValue(values, set[0]+".tag", r.version+"@"+digests[r.image(set[1])]); err != nil {
			return err
		}
	}
	return os.WriteFile(path, values, 0o644)
}

// nameSource writes the source repository into the chart's metadata. Helm pushes it as the annotation
// org.opencontainers.image.source.
func (r release) nameSource(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var metadata map[string]any
	if err := yaml.Unmarshal(content, &metadata); err != nil {
		return fmt.Errorf("decode %s: %w", path, err)
	}
	metadata["sources"] = []string{r.sourceRepository()}
	if content, err = yaml.Marshal(metadata); err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o644)
}

// setValue replaces the plain value at a path of a YAML document. Comments and layout stay.
func setValue(document []byte, path, value string) ([]byte, error) {
	var root yaml.Node
	if err := yaml.Unmarshal(document, &root); err != nil {
		return nil, err
	}
	node := root.Content[0]
	for key := range strings.SplitSeq(path, ".") {
		if node = child(node, key); node == nil {
			return nil, fmt.Errorf("the chart's values have no %s", path)
		}
	}
	lines := bytes.SplitAfter(document, []byte("\n"))
	line := lines[node.Line-1]
	rest := line[node.Column-1:]
	if node.Kind != yaml.ScalarNode || !bytes.HasPrefix(rest, []byte(node.Value)) {
		return nil, fmt.Errorf("%s is no plain value", path)
	}
	lines[node.Line-1] = bytes.Join([][]byte{line[:node.Column-1], []byte(value), rest[len(node.Value):]}, nil)
	return bytes.Join(lines, nil), nil
}

// child returns the value of a key, or nil.
func child(mapping *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	return nil
}

const manifestHead = `# Holdfast %s for clusters without Helm:
#
#   kubectl apply --server-side -f %[2]s || kubectl apply --server-side -f %[2]s
#
# The first run installs the kinds of which the second creates an object.
`

// onlyForHelm marks the objects of a Job that Helm waits for. Without Helm, these objects would never be
// deleted.
const onlyForHelm = "# Source: holdfast/templates/await-agents.yaml\n"

// manifest renders the chart with its defaults.
func (r release) manifest(ctx context.Context) error {
	rendered, err := output(exec.CommandContext(ctx, r.helm, "template", "holdfast", r.file(r.chartFile()),
		"--namespace", "kube-system", "--include-crds", "--kube-version", "1.31.0"))
	if err != nil {
		return err
	}
	objects := slices.DeleteFunc(strings.Split(rendered, "---\n"), func(object string) bool { return strings.HasPrefix(object, onlyForHelm) })
	return r.write(r.manifestFile(), []byte(fmt.Sprintf(manifestHead, r.version, r.manifestFile())+strings.Join(objects, "---\n")+"\n"))
}
