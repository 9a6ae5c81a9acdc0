package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
)

// maxMessagesShown limits how many faults, and how many notes, are printed.
const maxMessagesShown = 30

// explainFiles answers `kubectl holdfast why -f`. If an object would be refused, it prints the reasons and no
// table, because the table would describe a cluster that cannot come about.
func (s *cliSession) explainFiles(ctx context.Context, sources manifest.Sources, warningsAsErrors bool) error {
	namespace, err := s.selectedNamespace()
	if err != nil {
		return err
	}
	files, err := manifest.Read(ctx, sources, namespace)
	if err != nil {
		return err
	}
	if len(files.Objects) == 0 {
		return fmt.Errorf("-f %s has no pod, nothing that makes pods, and no pool or network", strings.Join(sources.Names, ","))
	}
	r, err := s.newClusterReader()
	if err != nil {
		return s.refuseFiles(files, err)
	}
	return s.explainObjects(ctx, r, files, warningsAsErrors)
}

// explainWorkload answers `kubectl holdfast why KIND/NAME` for the next pods of a workload in the cluster.
func (s *cliSession) explainWorkload(ctx context.Context, kind manifest.Kind, name string) error {
	namespace, err := s.selectedNamespace()
	if err != nil {
		return err
	}
	r, err := s.newClusterReader()
	if err != nil {
		return err
	}
	files, err := r.ReadWorkload(ctx, kind, namespace, name)
	if err != nil {
		return addNamespaceHint(err)
	}
	return s.explainObjects(ctx, r, files, false)
}

// explainObjects prints what the pods of the objects would get, and returns the error that sets the exit code.
func (s *cliSession) explainObjects(ctx context.Context, r *reader.Reader, files *manifest.Files, warningsAsErrors bool) error {
	explained, err := r.ExplainFiles(ctx, files)
	if err != nil || len(files.Faults()) > 0 {
		return s.refuseFiles(files, err)
	}
	if len(explained.Interfaces) == 0 {
		files.Notes = append(files.Notes, "the files make no pods, and nothing in them was refused")
	}
	e := &explanation{Interfaces: explained.Interfaces, Scheduling: explained.Scheduling, Findings: explained.Findings, Warnings: files.Warnings(), pools: explained.Pools}
	for _, last := range explained.Refused {
		e.quote(last)
	}
	if err := s.printExplanation(e); err != nil {
		return err
	}
	s.printWrappedLines("warning", e.Warnings)
	if s.printWrappedLines("note", files.Notes); e.fails() || warningsAsErrors && len(e.Warnings)+len(e.Findings) > 0 {
		return &exitError{code: exitFailed}
	}
	return nil
}

// refuseFiles prints the faults of the files, and returns the error that ends the command. The argument err is
// an error that kept the files from being judged in full, or nil.
func (s *cliSession) refuseFiles(files *manifest.Files, err error) error {
	s.printLines("error", files.Faults())
	s.printWrappedLines("warning", files.Warnings())
	s.printWrappedLines("note", files.Notes)
	return &exitError{code: exitFailed, err: err}
}

// printLines prints the first messages to the standard error, each after the label, and counts the others.
func (s *cliSession) printLines(label string, messages []string) {
	for _, text := range firstMessages(messages) {
		s.printLabelled(label, text)
	}
}

// printWrappedLines is like printLines, but keeps the lines of the default format within a width in a pipe too.
func (s *cliSession) printWrappedLines(label string, messages []string) {
	if s.output != "" || s.errOut.IsTerminal {
		s.printLines(label, messages)
		return
	}
	for _, text := range firstMessages(messages) {
		s.errOut.Wrap(label+": ", 2, text)
	}
}

// firstMessages returns the messages that are shown, and one that counts the others.
func firstMessages(messages []string) []string {
	if more := len(messages) - maxMessagesShown; more > 0 {
		return append(messages[:maxMessagesShown:maxMessagesShown], fmt.Sprintf("and %d more", more))
	}
	return messages
}
