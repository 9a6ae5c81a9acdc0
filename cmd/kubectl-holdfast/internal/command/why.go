package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/why"
	kubecluster "github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

func (s *cliSession) newExplainPoolChoiceCommand() *cobra.Command {
	files, warningsAsErrors := manifest.Sources{Stdin: s.in}, false
	cmd := &cobra.Command{
		Use:   "why POD | KIND/NAME | -f FILE",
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
			if len(files.Names) > 0 && len(args) > 0 {
				return fmt.Errorf("there are a pod and a file: type either POD or -f FILE")
			}
			if len(files.Names) > 0 {
				return nil
			}
			return requireArgs(1, 1, "web-0")(cmd, args)
		},
		ValidArgsFunction: onlyFirst(s.completeSubject(workloadKinds(), []string{pods})),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args = withKindJoined(args); len(args) == 0 {
				return s.explainFiles(cmd.Context(), files, warningsAsErrors)
			}
			word, name, hasKind := strings.Cut(args[0], "/")
			if kind, ok := manifest.FindWorkloadKind(word); ok && hasKind {
				return s.explainWorkload(cmd.Context(), kind, name)
			}
			if !hasKind {
				name = word
			} else if canonicalKind(word) != pods {
				return fmt.Errorf("%q is no pod and no workload: type for example pod/web-0 or sts/web", args[0])
			}
			return s.explainPoolChoice(cmd.Context(), name)
		},
	}
	s.addOutputFlags(cmd)
	cmd.Flags().StringSliceVarP(&files.Names, "filename", "f", nil, "file, directory or URL with workloads, pools and networks; - for the standard input")
	cmd.Flags().BoolVarP(&files.Recursive, "recursive", "R", false, "read the directories below that of -f too")
	cmd.Flags().BoolVar(&warningsAsErrors, "warnings-as-errors", false, "exit with code 1 if the API server warns about the files")
	return cmd
}

func (s *cliSession) explainPoolChoice(ctx context.Context, name string) error {
	namespace, err := s.selectedNamespace()
	if err != nil {
		return err
	}
	r, err := s.newClusterReader()
	if err != nil {
		return err
	}
	pod, err := r.GetPod(ctx, namespace, name)
	if err != nil {
		return addNamespaceHint(err)
	}
	pods, owner := []*corev1.Pod{pod}, r.ReadOwner(ctx, pod)
	cluster, hidden, err := r.LoadReadableInputs(ctx, pods)
	if err != nil {
		return err
	}
	scheduling, err := r.ExplainScheduling(ctx, cluster, pod)
	if err != nil {
		return err
	}
	answers, err := explainPoolChoicePerInterface(ctx, r, cluster, pods)
	if err != nil {
		return err
	}
	hasEnded := kubecluster.HasTerminalPhase(pod)
	for i := range answers {
		if a := &answers[i]; hasEnded && !a.Foreign && len(a.Has) == 0 {
			a.Pools, a.Automatic, a.Error = nil, nil, fmt.Sprintf("the pod has ended (%s), and needs no address", pod.Status.Phase)
		}
	}
	e := &explanation{Interfaces: answers, Scheduling: scheduling, pools: cluster.Pools}
	last := r.LastRefusal(ctx, pod)
	if r.CheckMasters(ctx, answers); !hasEnded {
		e.Findings = why.WithoutRepetitions(cluster.JudgePod(ctx, pod, owner, last.Text != "", answers), answers)
	}
	e.quote(last)
	if err := s.printExplanation(e); err != nil {
		return err
	}
	if s.printWrappedLines("note", hidden); e.fails() && !hasEnded {
		return &exitError{code: exitFailed}
	}
	return nil
}

// addNamespaceHint adds a hint about the flag -n to the error for a pod that does not exist.
func addNamespaceHint(err error) error {
	if _, ok := errors.AsType[*reader.NotFoundError](err); ok {
		return fmt.Errorf("%w: name another namespace with -n", err)
	}
	return err
}

func explainPoolChoicePerInterface(ctx context.Context, r *reader.Reader, cluster *why.PoolChoiceInputs, pods []*corev1.Pod) ([]why.InterfacePoolChoice, error) {
	var all []why.InterfacePoolChoice
	for _, pod := range pods {
		if pod.Spec.HostNetwork {
			return nil, fmt.Errorf("pod %s uses the addresses of its node (hostNetwork)", pod.Name)
		}
		answers := cluster.ExplainPod(pod)
		if err := r.AddCurrentAddresses(ctx, pod, answers); err != nil {
			return nil, err
		}
		for i := range answers {
			holders, err := r.StaticAddressHolders(ctx, &answers[i])
			if err != nil {
				return nil, err
			}
			answers[i].SetErrorIfAddressUnavailable(cluster.Pools, holders)
		}
		all = append(all, answers...)
	}
	cluster.MarkRenumberedAddresses(all)
	return all, nil
}
