package command

import (
	"fmt"
	"slices"

	"github.com/holdfast-ipam/holdfast/internal/affinity"
)

func blocksAnyPod(all []affinity.Explanation) bool {
	return slices.ContainsFunc(all, func(e affinity.Explanation) bool { return e.Blocked })
}

// printWithScheduling prints the output of `kubectl holdfast why`. The explanations follow its table, or become
// its field "scheduling".
func (s *cliSession) printWithScheduling(output commandOutput, all []affinity.Explanation) error {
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
