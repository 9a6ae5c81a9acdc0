package driver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"sigs.k8s.io/yaml"
)

// chartObject is an object of the rendered chart.
type chartObject struct {
	Kind string
	// Data is the content of a ConfigMap.
	Data     map[string]string
	manifest []byte
}

// Chart holds the objects that the chart installs.
type Chart []chartObject

// RenderChart renders the chart with its default values, except for the given ones.
func RenderChart(ctx context.Context, helm, chart string, values ...string) (Chart, error) {
	var stderr bytes.Buffer
	command := exec.CommandContext(ctx, helm, "template", "holdfast", chart, "--namespace", SystemNamespace,
		"--kube-version", "1.31.0", "--set", strings.Join(values, ","))
	command.Stderr = &stderr
	text, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("render the chart in %s (see --chart): %w: %s", chart, err, &stderr)
	}
	var objects Chart
	for manifest := range bytes.SplitSeq(text, []byte("\n---\n")) {
		object := chartObject{manifest: manifest}
		if err := yaml.Unmarshal(manifest, &object); err != nil {
			return nil, fmt.Errorf("decode the rendered chart: %w", err)
		}
		objects = append(objects, object)
	}
	return objects, nil
}

// File returns a file of one of the chart's ConfigMaps, or an empty string.
func (c Chart) File(name string) string {
	for _, object := range c {
		if text, ok := object.Data[name]; ok {
			return text
		}
	}
	return ""
}

// Manifest returns the first object of a kind, or nil.
func (c Chart) Manifest(kind string) []byte {
	for _, object := range c {
		if object.Kind == kind {
			return object.manifest
		}
	}
	return nil
}

// WriteSettings makes a directory with the files of the ConfigMap that agents and controller mount.
func (c Chart) WriteSettings(dir string) error {
	err := os.MkdirAll(dir, 0o755)
	for _, object := range c {
		if _, isMounted := object.Data["conf.yml"]; isMounted {
			for name, text := range object.Data {
				err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
			}
		}
	}
	return err
}
