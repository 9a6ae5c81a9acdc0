package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/trial"
)

func (s *cliSession) newTryCommand() *cobra.Command {
	o, selector := trial.Options{StartTimeout: time.Minute}, ""
	cmd := &cobra.Command{
		Use:   "try NETWORK",
		Short: "Find out whether a network works on the nodes and their switches",
		Long: "Start a pod in a network on each node, and show what it reaches: its gateway, pods on other nodes, its own node and a\n" +
			"Service, and with packets of which size. Show whether its node reaches the other pods through a Service, and whether\n" +
			"they see its address as the source. Then move one address to another node, and show how long the gateway takes to\n" +
			"follow. Each failure has its likely cause, and what to ask of the network team.\n\n" +
			"The command creates these pods in your namespace, with two Services, a pod in the default network, and a Job that owns\n" +
			"them all. They are removed at the end, also if you interrupt it. The pods have the image of their node's agent and no\n" +
			"privileges, tolerate all taints, and take up to half of the pool's free addresses, or two. They send only to the pool's\n" +
			"gateway and to each other. If a pod does not reach the gateway, its node's agent tries that too.\n\n" +
			"Exit codes: 0 if all that was tried works, 1 if something fails, 2 if the trial could not run on every node,\n" +
			"such as without the image, or while Multus times out.",
		Example: `  # On all nodes
  kubectl holdfast try lan
  # With a pool that the network does not name, on two nodes, as the second interface
  kubectl holdfast try kube-system/lan --pool databases --node worker-1,worker-2 --interface net1`,
		Args:              requireArgs(1, 1, "NETWORK, a name from kubectl holdfast show networks"),
		ValidArgsFunction: onlyFirst(s.completeNames(networks)),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Network = args[0]
			report, err := s.runTrial(cmd.Context(), o, selector)
			if report != nil {
				err = errors.Join(s.printTrial(report), err)
			}
			switch {
			case err != nil:
				return &exitError{exitIncomplete, err}
			case len(report.Failures) > 0:
				return &exitError{code: exitFailed}
			case report.IsIncomplete:
				return &exitError{code: exitIncomplete}
			}
			return nil
		},
	}
	s.addOutputFlags(cmd)
	flags := cmd.Flags()
	flags.StringSliceVar(&o.Pools, "pool", nil, "the pools of the pods; by default those of the network, or of a pod in it")
	flags.StringSliceVar(&o.Nodes, "node", nil, "the nodes to try; by default all")
	flags.StringVarP(&selector, "selector", "l", "", "the labels of the nodes to try, such as rack=a")
	flags.StringVar(&o.Interface, "interface", "", "eth0 or net1; by default that of the namespace's pods in the network, or else eth0 if it has the coordinator")
	flags.StringSliceVar(&o.PullSecrets, "image-pull-secret", nil, "Secrets of your namespace, if the registry of Holdfast's image needs a login")
	flags.DurationVar(&o.StartTimeout, "pod-running-timeout", o.StartTimeout, "how long a pod may take to start")
	completeFlag(cmd, "pool", s.completeNames(pools))
	completeFlag(cmd, "node", s.completeNames(nodes))
	completeFlag(cmd, "interface", fixedWords(trial.FirstInterface, trial.SecondInterface))
	return cmd
}

func (s *cliSession) runTrial(ctx context.Context, o trial.Options, selector string) (report *trial.Report, err error) {
	switch o.Selector, err = labels.Parse(selector); {
	case err != nil:
		return nil, fmt.Errorf("--selector is invalid: %w", err)
	case !slices.Contains([]string{"", trial.FirstInterface, trial.SecondInterface}, o.Interface):
		return nil, fmt.Errorf("--interface is %q: type eth0 or net1", o.Interface)
	case o.StartTimeout <= 0:
		return nil, fmt.Errorf("--pod-running-timeout is %s: type a time such as 2m", o.StartTimeout)
	}
	if o.Namespace, err = s.selectedNamespace(); err != nil {
		return nil, err
	}
	r, err := s.newClusterReader()
	if err != nil {
		return nil, err
	}
	plan, err := trial.NewPlan(ctx, r, o)
	if err != nil {
		return nil, err
	}
	groups := ""
	if len(plan.Groups) > 1 {
		groups = fmt.Sprintf(", on %d nodes at a time", len(plan.Groups[0]))
	}
	s.errOut.Wrap("", 2, fmt.Sprintf("Trying network %s as %s, with pool %s, in namespace %s%s.", plan.Network, plan.Interface, trial.JoinNames(plan.Pools), plan.Namespace, groups))
	if plan.IsInterfaceGuessed && plan.Interface == trial.FirstInterface {
		s.errOut.Wrap("", 2, "If your pods will have it as a second interface, add --interface net1.")
	}
	// A trial can take minutes, and has just said that it begins, so a log gets its steps too.
	s.errOut.Progress(func(step func(string)) { report, err = trial.Run(ctx, r, plan, step) })
	return report, err
}

func (s *cliSession) printTrial(report *trial.Report) error {
	a := commandOutput{kind: "Trial", fields: report, items: "nodes"}
	for _, name := range []string{"NODE", "LINK", "ADDRESS", "GATEWAY", "OTHER NODE", "OWN NODE", "SERVICE", "PACKET", "WAY IN", "SOURCE"} {
		a.columns = append(a.columns, tableColumn{name: name, tone: toneOfVerdict})
	}
	for _, row := range report.Rows {
		address, largest := "-", "-"
		if row.Address.IsValid() {
			address = row.Address.String()
		}
		if row.LargestPacket > 0 {
			if largest = strconv.Itoa(row.LargestPacket); row.LargestPacket < row.MTU {
				largest += " of " + strconv.Itoa(row.MTU)
			}
		}
		a.names = append(a.names, "node/"+row.Node)
		a.rows = append(a.rows, []string{
			row.Node, row.Link, address, string(row.Gateway), string(row.OtherNode), string(row.OwnNode), string(row.Service), largest, string(row.WayIn), string(row.Source),
		})
	}
	if s.fitsTerminal() { // The last columns may not fit, and the verdicts matter more than link and address.
		a.columns = slices.Concat(a.columns[:1], a.columns[3:], a.columns[1:3])
		for i, row := range a.rows {
			a.rows[i] = slices.Concat(row[:1], row[3:], row[1:3])
		}
	}
	if err := s.printInOutputFormat(a); err != nil || !s.printsTable() {
		return err
	}
	if report.Move != nil {
		fmt.Fprintln(s.out)
		s.out.Wrap("", 2, report.Move.String())
	}
	for _, f := range report.Failures {
		fmt.Fprintln(s.out)
		s.out.Wrap("", 2, "On "+trial.JoinNames(f.Nodes)+", "+f.Problem+".")
		for _, line := range [][2]string{{"Likely cause: ", f.Cause}, {"Ask the network team: ", f.Ask}, {"To do: ", f.Do}} {
			if line[1] != "" {
				s.out.Wrap("  ", 4, line[0]+line[1]+".")
			}
		}
	}
	s.printWrappedLines("note", report.Notes)
	return nil
}
