package command

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// completionTimeout limits how long a shell waits for completions.
const completionTimeout = 3 * time.Second

// shellCompletionFunc completes the word that is being typed.
type shellCompletionFunc = func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective)

// completeObjectNames returns the shell completions that begin with word. A completion is an object's name,
// preceded by the prefix for its kind, such as "pod/". Errors are dropped, because a shell does not show
// them.
func (s *cliSession) completeObjectNames(cmd *cobra.Command, word string, prefixByKind map[string]string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	r, err := s.newClusterReader()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	namespace, _ := s.selectedNamespace()
	var words []string
	for kind, prefix := range prefixByKind {
		if !strings.HasPrefix(word, prefix) && !strings.HasPrefix(prefix, word) {
			continue
		}
		for _, name := range r.ListObjectNames(ctx, kind, namespace) {
			if strings.HasPrefix(prefix+name, word) {
				words = append(words, prefix+name)
			}
		}
	}
	slices.Sort(words)
	return slices.Compact(words), cobra.ShellCompDirectiveNoFileComp
}

// completeShowArgument completes the argument of `kubectl holdfast show`: first the kind, such as "pod/", then the
// object's name.
func (s *cliSession) completeShowArgument(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	if !strings.Contains(word, "/") {
		kinds := slices.DeleteFunc([]string{"node/", "pod/", "pool/", "subnet/"}, func(k string) bool { return !strings.HasPrefix(k, word) })
		if len(kinds) > 0 {
			return kinds, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		}
		return s.completeObjectNames(cmd, word, map[string]string{"pod": "", "pool": "", "subnet": "", "node": ""})
	}
	return s.completeObjectNames(cmd, word, map[string]string{"pod": "pod/", "pool": "pool/", "subnet": "subnet/", "node": "node/"})
}

// completeFreeArgument completes the argument of `kubectl holdfast free`: a pool's name, or "subnet/" and a name.
func (s *cliSession) completeFreeArgument(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return s.completeObjectNames(cmd, word, map[string]string{"pool": "", "subnet": "subnet/"})
}

// completerForKind returns a function that completes a command's first argument with the names of the objects
// of one kind.
func (s *cliSession) completerForKind(kind string) shellCompletionFunc {
	return func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return s.completeObjectNames(cmd, word, map[string]string{kind: ""})
	}
}

func (s *cliSession) completeNamespaces(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
	return s.completeObjectNames(cmd, word, map[string]string{"namespace": ""})
}

func (s *cliSession) completeKubeconfigContexts(_ *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
	config, err := s.flags.ToRawKubeConfigLoader().RawConfig()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	var names []string
	for name := range config.Contexts {
		if strings.HasPrefix(name, word) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, cobra.ShellCompDirectiveNoFileComp
}
