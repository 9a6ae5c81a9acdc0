package command

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/internal/affinity"
	"github.com/holdfast-ipam/holdfast/internal/why"
)

// schedulingExplanations has one element for each pod without a node that has or will get node affinity for its
// addresses.
type schedulingExplanations []affinity.Explanation

// explainScheduling explains the node affinity of the pods that have no node yet. areNew is set for pods from
// files, which get the affinity that the webhook would add.
//
// The function changes the pods, so that their pools are then judged on the right nodes: on the allowed nodes, or
// for a blocked pod also on those that its pools exclude.
func explainScheduling(ctx context.Context, r *reader.Reader, cluster *why.PoolChoiceInputs, pods []*corev1.Pod, areNew bool) (schedulingExplanations, error) {
	pods = slices.DeleteFunc(slices.Clone(pods), func(pod *corev1.Pod) bool { return !affinity.Applies(pod) })
	if len(pods) == 0 || len(cluster.Nodes) == 0 {
		return nil, nil
	}
	settings, isEnabled := r.LoadAffinitySettings(ctx, cluster)
	var all schedulingExplanations
	for _, pod := range pods {
		in, err := r.LoadAffinityInputs(ctx, cluster, settings, pod)
		if err != nil {
			return nil, err
		}
		if areNew && isEnabled && pod.Namespace != settings.InstallNamespace {
			own := affinity.WithoutAdded(pod)
			*pod = *in.Plan(own).AddTo(own)
		}
		e := in.Explain(pod, cluster.Nodes)
		if len(e.Reasons)+len(e.Warnings) > 0 {
			all = append(all, e)
		}
		if e.Blocked {
			*pod = *affinity.WithoutAdded(pod)
		}
	}
	return all, nil
}

func (all schedulingExplanations) blocksAnyPod() bool {
	return slices.ContainsFunc(all, func(e affinity.Explanation) bool { return e.Blocked })
}

// printWithScheduling prints the output of `kubectl holdfast why`. The explanations follow its table, or become
// its field "scheduling".
func (s *cliSession) printWithScheduling(output commandOutput, all schedulingExplanations) error {
	if fields, ok := output.fields.(map[string]any); ok && len(all) > 0 {
		fields["scheduling"] = all
	}
	if err := s.printInOutputFormat(output); err != nil || !s.printsTable() {
		return err
	}
	for i := range all {
		fmt.Fprintln(s.Out)
		for _, line := range all[i].Lines() {
			fmt.Fprintln(s.Out, replaceControlChars(line))
		}
	}
	return nil
}
