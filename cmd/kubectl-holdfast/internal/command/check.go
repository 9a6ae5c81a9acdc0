package command

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/internal/feature/audit"
)

// snapshotsToConfirmViolation is how many snapshots of the cluster `kubectl holdfast check` takes. A
// violation is reported only if every snapshot has it.
const snapshotsToConfirmViolation = 3

func (s *cliSession) newCheckCommand() *cobra.Command {
	lasting := 15 * time.Second
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Compare all records of the addresses of a cluster",
		Long: "Compare what the agents, IPBlocks, SpiderEndpoints, pods and the status of pools say about each address.\n" +
			"Name everyone who shares an address, also pods from before Holdfast, routers and nodes. Another host is named once\n" +
			"the nodes' regular probes have found it, which can take a minute.\n" +
			"For pools with spec.perNode, also check that each node has a part of its own, and that its pods are in it.\n" +
			"For subnets, check that pools lie in them, and that applications and automatic pools have each other.\n" +
			"For networks, check that the pools which they name exist.\n" +
			"On nodes with CRI-O, name the pods from before Multus, which a restart of CRI-O would cut off.\n" +
			"It changes nothing and may run under load: records that follow others disagree for a moment, so a finding\n" +
			"counts only if it lasts.\n\n" +
			"Exit codes: 0 if all records agree, 1 if there are findings, 2 if something could not be read,\n" +
			"a node lacks its agent, or no controller runs.",
		Example: `  # Is the cluster in order?
  kubectl holdfast check
  # The same in a script
  kubectl holdfast check -o json >findings.json || echo "exit code $?"`,
		Args: requireArgs(0, 0, ""),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := s.newClusterReader()
			if err != nil {
				return &exitError{exitIncomplete, err}
			}
			var result clusterAuditResult
			s.withProgress(func(step func(string)) { result = auditCluster(cmd.Context(), r, lasting, step) })
			return s.printAuditResult(result)
		},
	}
	s.addOutputFlags(cmd)
	cmd.Flags().DurationVar(&lasting, "lasting", lasting, "how long records must disagree before that is a finding")
	return cmd
}

// auditFinding is a disagreement between the cluster's address records, such as a journal and an IPBlock.
type auditFinding struct {
	Rule   string `json:"rule"`
	Detail string `json:"detail"`
	Remedy string `json:"remedy"`
}

// clusterAuditResult is the outcome of `kubectl holdfast check`.
type clusterAuditResult struct {
	Findings []auditFinding `json:"findings"`
	// Unread has a message for each record that could not be read. Findings may then be incomplete.
	Unread []string `json:"unread"`
	// Notes say which checks were left out for lack of a right, and what may be a mistake. They do not change the exit code.
	Notes []string `json:"notes,omitempty"`
	// summary says how many nodes, pods, pools and addresses were compared.
	summary string
	// isPartial is set if a check was left out.
	isPartial bool
}

func auditCluster(ctx context.Context, r *reader.Reader, minViolationAge time.Duration, step func(string)) clusterAuditResult {
	result := clusterAuditResult{Findings: []auditFinding{}, Unread: []string{}}
	step("Reading the records of the cluster and its nodes")
	violations := audit.FindPersistentViolations(ctx, snapshotsToConfirmViolation, minViolationAge/(snapshotsToConfirmViolation-1), func(ctx context.Context) audit.Snapshot {
		taken := r.ReadForAudit(ctx)
		r = r.Again()
		defer step("Comparing them, and waiting whether a difference lasts")
		assigned := 0
		for _, n := range taken.Hosts {
			assigned += len(n.Journal)
		}
		result.summary = fmt.Sprintf("%d nodes, %d pods, %d pools and %d addresses", len(taken.Nodes), len(taken.Pods), len(taken.Pools), assigned)
		result.Notes, result.isPartial = append(taken.Unchecked, taken.Notes...), len(taken.Unchecked) > 0
		if taken.Subnets != nil && len(taken.Subnets.Subnets) > 0 {
			result.summary += fmt.Sprintf(", and %d subnets", len(taken.Subnets.Subnets))
		}
		return taken.Snapshot
	})
	for _, v := range violations {
		if v.Rule == audit.RuleAllRecordsReadable {
			result.Unread = append(result.Unread, v.Detail)
			continue
		}
		result.Findings = append(result.Findings, auditFinding{v.Rule, v.Detail, v.Remedy})
	}
	return result
}

// printAuditResult returns an exitError if records disagree or could not be read.
func (s *cliSession) printAuditResult(result clusterAuditResult) error {
	a := commandOutput{kind: "CheckResult", items: "findings", fields: result, columns: []tableColumn{{name: "RULE"}, {name: "FINDING"}, {name: "WHAT TO DO"}}}
	for _, f := range result.Findings {
		a.names = append(a.names, f.Detail)
		a.rows = append(a.rows, []string{f.Rule, f.Detail, f.Remedy})
	}
	if !s.printsTable() || len(result.Findings) > 0 {
		if err := s.printInOutputFormat(a); err != nil {
			return err
		}
	} else if len(result.Unread) == 0 && result.isPartial {
		s.out.Line("the records that you may read agree: " + result.summary)
	} else if len(result.Unread) == 0 {
		s.out.Line("all records agree: " + result.summary)
	}
	s.printNotes(result.Notes)
	switch {
	case len(result.Unread) > 0:
		s.printNotes(result.Unread)
		return &exitError{exitIncomplete, fmt.Errorf("the check is not complete: %d records could not be read", len(result.Unread))}
	case len(result.Findings) > 0:
		return &exitError{code: exitFailed}
	}
	return nil
}
