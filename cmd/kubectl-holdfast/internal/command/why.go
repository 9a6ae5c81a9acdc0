package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	kubecluster "github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

func (s *cliSession) newExplainPoolChoiceCommand() *cobra.Command {
	files, warningsAsErrors := manifest.Sources{Stdin: s.in}, false
	cmd := &cobra.Command{
		Use:   "why [NAMESPACE/]POD | KIND/NAME | -f FILE",
		Short: "Show which pools a pod may use, in order, and why not others",
		Long: "Show for each interface of a pod the candidate pools, in the order in which they are tried, which are\n" +
			"refused and for what reason, and why the pod has the address that it has. For a pod or workload that names\n" +
			"a subnet, show its automatic pool, or why that is missing or small. With -f, answer as if the files were applied,\n" +
			"with their subnets, pools, networks, reservations, namespaces and exported addresses. Nothing is written.\n" +
			"For a workload it also judges the replicas and the updates. Without the right to read pools, it uses the events.\n" +
			"It also asks the nodes for the network's master, and prints the warnings that kubectl apply would print.\n" +
			"The exit code is 1 if an interface would get no address, a pod would find no node, or an object would be refused.",
		Example: `  # Why does this pod have this address, or none?
  kubectl holdfast why web-0
  # Why do the pods of this workload wait?
  kubectl holdfast why deployment/web
  # What would the pods of a file get?
  kubectl holdfast why -f deployment.yaml
  # The same for what a chart renders
  helm template ./shop | kubectl holdfast why -f -`,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(files.Names) == 0:
				return requireArgs(1, 1, "web-0")(cmd, args)
			case len(args) > 0:
				return errors.New("there are a pod and a file: type either POD or -f FILE")
			}
			return nil
		},
		ValidArgsFunction: onlyFirst(s.completeSubject(workloadKinds(), []string{pods})),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args = withKindJoined(args); len(args) == 0 {
				return s.explainFiles(cmd.Context(), files, warningsAsErrors)
			}
			return s.explainArgument(cmd.Context(), args[0])
		},
	}
	s.addOutputFlags(cmd)
	cmd.Flags().StringSliceVarP(&files.Names, "filename", "f", nil, "file, directory or URL with workloads, pools and networks; - for the standard input")
	cmd.Flags().BoolVarP(&files.Recursive, "recursive", "R", false, "read the directories below that of -f too")
	cmd.Flags().BoolVar(&warningsAsErrors, "warnings-as-errors", false, "exit with code 1 if the API server warns about the files")
	return cmd
}

// explainArgument answers `kubectl holdfast why` for a pod, or for the next pods of a workload in the cluster.
func (s *cliSession) explainArgument(ctx context.Context, text string) error {
	word, name, hasKind := strings.Cut(text, "/")
	workload, isWorkload := manifest.FindWorkloadKind(word)
	namespace, err := s.selectedNamespace()
	switch kind := canonicalKind(word); {
	case err != nil:
		return err
	case !hasKind:
		name, isWorkload = word, false
	case isWorkload, kind == pods:
	case kind == "" && word != "": // The answers name a pod in this form.
		namespace = word
	default:
		return fmt.Errorf("%q is no pod and no workload: type for example pod/web-0 or sts/web", text)
	}
	r, err := s.newClusterReader()
	if err != nil {
		return err
	}

	if isWorkload {
		files, err := r.ReadWorkload(ctx, workload, namespace, name)
		if err != nil {
			return addNamespaceHint(err)
		}
		return s.explainObjects(ctx, r, files, false)
	}
	pod, err := r.GetPod(ctx, namespace, name)
	if err != nil {
		return addNamespaceHint(err)
	}
	found, notes, err := r.ExplainPod(ctx, pod)
	if err != nil {
		return err
	}
	e := newExplanation(found, nil)
	if err := s.printExplanation(e); err != nil {
		return err
	}
	if s.printWrappedLines("note", notes); e.fails() && !kubecluster.HasTerminalPhase(pod) {
		return &exitError{code: exitFailed}
	}
	return nil
}

func addNamespaceHint(err error) error {
	if _, ok := errors.AsType[*reader.NotFoundError](err); ok {
		return fmt.Errorf("%w: name another namespace with -n", err)
	}
	return err
}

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

// explainObjects prints what the pods of the objects would get, and returns the error that sets the exit code.
func (s *cliSession) explainObjects(ctx context.Context, r *reader.Reader, files *manifest.Files, warningsAsErrors bool) error {
	explained, err := r.ExplainFiles(ctx, files)
	if err != nil || len(files.Faults()) > 0 {
		return s.refuseFiles(files, err)
	}
	if len(explained.Interfaces) == 0 {
		files.Notes = append(files.Notes, "the files make no pods, and nothing in them was refused")
	}
	e := newExplanation(explained, files.Warnings())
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
