package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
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

// renderedChart holds the objects that the chart installs.
type renderedChart []chartObject

// renderChart renders the chart with its default values, except for the given ones.
func renderChart(ctx context.Context, helm, chart string, values ...string) (renderedChart, error) {
	var stderr bytes.Buffer
	command := exec.CommandContext(ctx, helm, "template", "holdfast", chart, "--namespace", systemNamespace,
		"--kube-version", "1.31.0", "--set", strings.Join(values, ","))
	command.Stderr = &stderr
	text, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("render the chart in %s (see --chart): %w: %s", chart, err, &stderr)
	}
	var objects renderedChart
	for manifest := range bytes.SplitSeq(text, []byte("\n---\n")) {
		object := chartObject{manifest: manifest}
		if err := yaml.Unmarshal(manifest, &object); err != nil {
			return nil, fmt.Errorf("decode the rendered chart: %w", err)
		}
		objects = append(objects, object)
	}
	return objects, nil
}

// file returns a file of one of the chart's ConfigMaps, or an empty string.
func (c renderedChart) file(name string) string {
	for _, object := range c {
		if text, ok := object.Data[name]; ok {
			return text
		}
	}
	return ""
}

// manifest returns the first object of a kind, or nil.
func (c renderedChart) manifest(kind string) []byte {
	for _, object := range c {
		if object.Kind == kind {
			return object.manifest
		}
	}
	return nil
}
