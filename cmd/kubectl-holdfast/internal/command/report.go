package command

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
)

// bugReportAuditDuration is how long the cluster's address records must disagree before a bug report lists the
// disagreement.
const bugReportAuditDuration = 4 * time.Second

func (s *cliSession) newBugReportCommand(version string) *cobra.Command {
	path := ""
	cmd := &cobra.Command{
		Use:   "report",
		Short: "Write all records of the addresses into one file, for a bug report",
		Long: "Write the objects of Holdfast and its networks, the records and metrics of its agents, the logs of agents, controller\n" +
			"and Multus, the nodes' CNI files, links and routes, and the results of status and check into one new ZIP file.\n\n" +
			"It takes only what is known to be safe: names, addresses, known keys of labels, annotations and CNI files, and the\n" +
			"texts that Holdfast has written. Commands and variables of pods stay out, and so do the messages of other programs,\n" +
			"apart from the known causes of a pod without a network. The names of all pods, namespaces and nodes are in it: look at\n" +
			"it before you publish it.\n\n" +
			"What a node does not send for five seconds is left out. The file is still written, its missing.txt names each such\n" +
			"part, and the exit code is 1.",
		Example: `  # Into a file with the time in its name
  kubectl holdfast report
  # Into a certain file
  kubectl holdfast report --to /tmp/monday.zip`,
		Args: requireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := s.newClusterReader()
			if err != nil {
				return err
			}
			if path == "" {
				path = "holdfast-report-" + time.Now().Format("20060102-150405") + ".zip"
			}
			var missing []string
			s.withProgress(func(step func(string)) { missing, err = writeBugReport(cmd.Context(), r, version, path, step) })
			if err != nil {
				return err
			}
			s.printNotes(missing)
			if fmt.Fprintln(s.out, path); len(missing) > 0 {
				return fmt.Errorf("the report is not complete, and its missing.txt names what it lacks (%d): it still helps, so attach it", len(missing))
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&path, "to", "", "file to write, which must not exist yet")
	return cmd
}

// writeBugReport writes a bug report as a ZIP file at path, and removes the file if it cannot be finished. The
// result missing names the report's files that could not be fetched from the cluster.
func writeBugReport(ctx context.Context, r *reader.Reader, version, path string, step func(string)) (missing []string, err error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if errors.Is(err, os.ErrExist) {
		return nil, fmt.Errorf("%s exists already: name another file with --to", path)
	}
	if err != nil {
		return nil, err
	}
	archive := zip.NewWriter(file)
	missing, err = fillBugReportArchive(ctx, r, version, archive, step)
	if err = errors.Join(err, archive.Close(), file.Close()); err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return missing, nil
}

func fillBugReportArchive(ctx context.Context, r *reader.Reader, version string, archive *zip.Writer, step func(string)) (missing []string, err error) {
	now := time.Now()
	add := func(name string, content []byte) error {
		w, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: now})
		if err == nil {
			_, err = w.Write(content)
		}
		return err
	}
	found := auditCluster(ctx, r, bugReportAuditDuration, step) // The report has the objects of its first reading.
	step("Collecting objects, records and logs")
	missing, err = r.CollectBugReport(ctx, add)
	text, errJSON := json.MarshalIndent(found, "", "  ")
	if err = errors.Join(err, errJSON, add("check.json", text), add("version.txt", []byte("kubectl-holdfast "+version+"\n"))); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	w, err := archive.Create("missing.txt")
	if err == nil {
		_, err = io.WriteString(w, strings.Join(append(missing, ""), "\n"))
	}
	return missing, err
}
