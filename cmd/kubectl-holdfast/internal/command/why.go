package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	kubecluster "github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/subnetview"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

func (s *cliSession) newExplainPoolChoiceCommand() *cobra.Command {
	files := manifest.Sources{Stdin: s.In}
	cmd := &cobra.Command{
		Use:   "why POD | KIND/NAME | -f FILE",
		Short: "Show which pools a pod may use, in order, and why not others",
		Long: "Show for each interface of a pod the candidate pools, in the order in which they are tried, which are\n" +
			"refused and for what reason, and why the pod has the address that it has. For a pod or workload that names\n" +
			"a subnet, show its automatic pool, or why that is missing or small. With -f, answer as if the files were applied,\n" +
			"with their subnets, pools, networks, reservations, namespaces and exported addresses. Nothing is written.\n" +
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
		ValidArgsFunction: s.completerForKind("pod"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := s.objectPrinter(); err != nil {
				return err
			}
			if len(args) == 0 {
				return s.explainFiles(cmd.Context(), files)
			}
			word, name, hasKind := strings.Cut(args[0], "/")
			if kind, ok := manifest.FindWorkloadKind(word); ok && hasKind {
				return s.explainWorkload(cmd.Context(), kind, name)
			}
			return s.explainPoolChoice(cmd.Context(), args[0])
		},
	}
	s.addOutputFlag(cmd)
	cmd.Flags().StringSliceVarP(&files.Names, "filename", "f", nil, "file, directory or URL with workloads, pools and networks; - for the standard input")
	cmd.Flags().BoolVarP(&files.Recursive, "recursive", "R", false, "read the directories below that of -f too")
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
	pod, err := r.GetPod(ctx, namespace, strings.TrimPrefix(name, "pod/"))
	if err != nil {
		return addNamespaceHint(err)
	}
	pods := []*corev1.Pod{pod}
	cluster, hidden, err := r.LoadPoolChoiceInputs(ctx, pods)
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
		if a := &answers[i]; hasEnded && !a.Foreign {
			a.Pools, a.Automatic, a.Error = nil, nil, fmt.Sprintf("the pod has ended (%s), and needs no address", pod.Status.Phase)
		}
	}
	if err := s.printWithScheduling(poolChoiceOutput(answers, cluster.Pools), scheduling); err != nil {
		return err
	}
	if printMissingRecordWarnings(s.ErrOut, hidden); hasEnded {
		return nil
	}
	if blocksAnyPod(scheduling) {
		return &exitError{code: exitFailed}
	}
	return failIfAnyGetsNoAddress(answers)
}

// failIfAnyGetsNoAddress returns the error that sets the exit code, if an interface has no address and gets none.
func failIfAnyGetsNoAddress(answers []why.InterfacePoolChoice) error {
	if slices.ContainsFunc(answers, func(a why.InterfacePoolChoice) bool { return a.Error != "" && !a.Foreign && len(a.Has) == 0 }) {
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
		answers, err := cluster.ExplainPoolChoices(pod)
		if err != nil {
			return nil, err
		}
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

// poolChoiceOutput builds the output of `kubectl holdfast why`. Each row says whether a pod's interface may
// use one candidate pool.
func poolChoiceOutput(explanations []why.InterfacePoolChoice, pools why.PoolsByName) commandOutput {
	a := commandOutput{
		kind:   "PoolReasons",
		fields: map[string]any{"interfaces": explanations},
		columns: []tableColumn{
			{name: "POD"}, {name: "INTERFACE"}, {name: "ORDER"}, {name: "POOL"},
			{name: "FREE"}, {name: "ANSWER"}, {name: "NAMED BY"}, {name: "NODES"},
		},
	}
	for _, i := range explanations {
		nodes := "<any>"
		if len(i.Nodes) > 0 {
			nodes = abbreviateList(i.Nodes)
		}
		line := func(order, pool, free, text string) {
			a.rows = append(a.rows, []string{i.Namespace + "/" + i.Pod, i.Name, order, pool, free, text, orNone(i.From), nodes})
		}
		if i.Error != "" {
			line("-", "<none>", "-", i.Error)
		}
		for _, lost := range i.Loses {
			line("-", orNone(lost.Pool), "-", fmt.Sprintf("loses %s: %s", lost.Address, lost.Because))
		}
		for _, has := range i.Has {
			if !slices.ContainsFunc(i.Pools, func(p why.CandidatePool) bool { return p.Name == has.Pool }) {
				line("-", orNone(has.Pool), "-", has.String())
			}
		}
		for n, p := range i.Pools {
			if p.Refused != "" {
				line("-", p.Name, strconv.FormatInt(p.Free, 10), "refused: it "+p.Refused)
				continue
			}
			a.names = append(a.names, "spiderippool/"+p.Name)
			line(strconv.Itoa(n+1), p.Name, strconv.FormatInt(p.Free, 10), describeUsablePool(&i, &p, pools.IsExhausted(p.Name)))
		}
		for _, p := range i.Automatic {
			if p.Name != "" || i.Error == "" {
				line("-", orNone(p.Name), "-", describeAutomaticPool(&i, &p))
			}
		}
	}
	return a
}

// describeUsablePool returns the column ANSWER of `kubectl holdfast why` for a pool that the interface may
// use. The text names the interface's address from that pool, or else says whether the pool has addresses
// left.
func describeUsablePool(i *why.InterfacePoolChoice, p *why.CandidatePool, exhausted bool) string {
	for _, has := range i.Has {
		if has.Pool == p.Name {
			return has.String()
		}
	}
	if exhausted {
		return "exhausted"
	}
	if p.Free == 0 {
		return "exhausted, unless a node still holds an address"
	}
	return "can be used"
}

// describeAutomaticPool returns the column ANSWER for the row that says where an automatic pool comes from.
func describeAutomaticPool(i *why.InterfacePoolChoice, p *why.AutomaticPool) string {
	text := fmt.Sprintf("%s has %s from SpiderSubnet %s", p.Application, subnetview.FormatRanges(p.Ranges), p.Subnet)
	if p.Shortage != "" && !strings.Contains(i.Error, p.Shortage) {
		text += "; " + p.Shortage
	}
	return text
}

// abbreviateList joins the first few names, and appends the count of the others.
func abbreviateList(names []string) string {
	const shown = 3
	text := strings.Join(names[:min(len(names), shown)], ",")
	if more := len(names) - shown; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
