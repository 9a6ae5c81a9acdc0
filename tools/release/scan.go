package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	vuln "golang.org/x/vuln/scan"
)

// explanationsFile says for some vulnerabilities why they do not affect a release.
const explanationsFile = "tools/release/vulnerabilities.yaml"

// scan runs govulncheck on all programs of a release. It fails if one of them calls vulnerable code, unless
// [explanationsFile] has a reason. It reads the sources, because the programs are stripped of their symbols.
func (r release) scan(ctx context.Context, database string) error {
	var explained map[string]string
	text, err := os.ReadFile(explanationsFile)
	if err := errors.Join(err, yaml.Unmarshal(text, &explained)); err != nil {
		return fmt.Errorf("read %s: %w", explanationsFile, err)
	}
	shipments, err := r.shipments(ctx)
	if err != nil {
		return err
	}
	var failures []error
	for _, s := range shipments {
		fmt.Printf("==> Scanning %s\n", strings.Join(s.packages, " "))
		failures = append(failures, s.scan(ctx, database, explained, os.Stdout))
	}
	return errors.Join(failures...)
}

// scan prints a line for each vulnerability in the shipment's modules. The error names those that are called
// and not explained.
func (s shipment) scan(ctx context.Context, database string, explained map[string]string, out io.Writer) error {
	var report, failure bytes.Buffer
	cmd := vuln.Command(ctx, append([]string{"-C", s.folder, "-db", database, "-format", "json"}, s.packages...)...)
	cmd.Stdout, cmd.Stderr, cmd.Env = &report, &failure, append(os.Environ(), "GOOS=linux", "CGO_ENABLED=0")
	err := cmd.Start()
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return fmt.Errorf("govulncheck in %s: %w: %s", s.folder, err, &failure)
	}
	findings, err := decodeFindings(&report)
	if err != nil {
		return fmt.Errorf("the report of govulncheck in %s: %w", s.folder, err)
	}
	var open []string
	for _, id := range slices.Sorted(maps.Keys(findings)) {
		f, verdict := findings[id], "not called"
		if f.isCalled() && explained[id] != "" {
			verdict = "called, and explained"
		} else if f.isCalled() {
			verdict, open = "CALLED", append(open, id)
		}
		fmt.Fprintf(out, "    %s in %s@%s (fixed in %s): %s. %s\n", id, f.Trace[0].Module, f.Trace[0].Version, cmp.Or(f.FixedVersion, "no version"), verdict, f.summary)
	}
	fmt.Fprintf(out, "    %d found, %d open\n", len(findings), len(open))
	if len(open) > 0 {
		return fmt.Errorf("programs of %s call vulnerable code (%s): update the module or Go, or give a reason in %s", s.folder, strings.Join(open, ", "), explanationsFile)
	}
	return nil
}

// finding is a vulnerability as govulncheck reports it. Its trace begins with the vulnerable module.
type finding struct {
	OSV          string
	FixedVersion string `json:"fixed_version"`
	Trace        []struct{ Module, Version, Function string }
	summary      string
}

func (f finding) isCalled() bool { return f.Trace[0].Function != "" }

// decodeFindings returns the gravest finding of each vulnerability in a report, by its ID.
func decodeFindings(report io.Reader) (map[string]finding, error) {
	findings, summaries := map[string]finding{}, map[string]string{}
	for messages := json.NewDecoder(report); messages.More(); {
		var m struct {
			OSV     struct{ ID, Summary string }
			Finding finding
		}
		if err := messages.Decode(&m); err != nil {
			return nil, err
		}
		summaries[m.OSV.ID] = m.OSV.Summary
		if _, isKnown := findings[m.Finding.OSV]; len(m.Finding.Trace) > 0 && (!isKnown || m.Finding.isCalled()) {
			m.Finding.summary = summaries[m.Finding.OSV]
			findings[m.Finding.OSV] = m.Finding
		}
	}
	return findings, nil
}
