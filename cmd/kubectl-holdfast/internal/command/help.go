package command

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

// fitHelp wraps the help of all commands at the terminal's width.
func (s *cliSession) fitHelp(root *cobra.Command) {
	printHelp := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if s.out.IsTerminal { // The lines of a description are broken for a pipe.
			cmd.Long = regexp.MustCompile(`([^\n])\n([^\n])`).ReplaceAllString(cmd.Long, "$1 $2")
		}
		var text strings.Builder
		cmd.SetOut(&text)
		printHelp(cmd, args)
		s.out.Help(text.String())
	})
}

// addSignposts answers the words that people try because other tools have them. The help does not list them.
func (s *cliSession) addSignposts(root *cobra.Command) {
	add := func(word string, run func(args []string) error) {
		root.AddCommand(&cobra.Command{Use: word, Hidden: true, DisableFlagParsing: true, RunE: func(_ *cobra.Command, args []string) error { return run(args) }})
	}
	add("version", func([]string) error {
		s.out.Line("kubectl holdfast version " + root.Version)
		s.errOut.Line("kubectl holdfast status shows the versions in the cluster.")
		return nil
	})
	for instead, words := range map[string]string{
		"show": "pools pool get list describe", "show ADDRESS": "history who", "show pool/NAME": "addresses ips map",
		"show networks": "networks", "show subnets": "subnets", "why POD": "explain",
	} {
		for word := range strings.FieldsSeq(words) {
			add(word, func([]string) error {
				return fmt.Errorf("there is no command %q: type kubectl holdfast %s", word, instead)
			})
		}
	}
}
