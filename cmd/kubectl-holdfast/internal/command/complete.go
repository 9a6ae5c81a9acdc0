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

// completer completes the word that is being typed.
type completer = func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective)

// completeNames returns the shell completions that begin with word. A completion is an object's name,
// preceded by the prefix for its kind, such as "pod/". Errors are dropped, because a shell does not show
// them.
func (s *session) completeNames(cmd *cobra.Command, word string, prefixByKind map[string]string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	r, err := s.newReader()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	namespace, _ := s.namespace()
	var words []string
	for kind, prefix := range prefixByKind {
		if !strings.HasPrefix(word, prefix) && !strings.HasPrefix(prefix, word) {
			continue
		}
		for _, name := range r.Names(ctx, kind, namespace) {
			if strings.HasPrefix(prefix+name, word) {
				words = append(words, prefix+name)
			}
		}
	}
	slices.Sort(words)
	return words, cobra.ShellCompDirectiveNoFileComp
}

// completeSubject completes the argument of `kubectl holdfast show`: first the kind, such as "pod/", then the
// object's name.
func (s *session) completeSubject(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	if !strings.Contains(word, "/") {
		kinds := slices.DeleteFunc([]string{"node/", "pod/", "pool/"}, func(k string) bool { return !strings.HasPrefix(k, word) })
		if len(kinds) > 0 {
			return kinds, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		}
		return s.completeNames(cmd, word, map[string]string{"pod": "", "pool": "", "node": ""})
	}
	return s.completeNames(cmd, word, map[string]string{"pod": "pod/", "pool": "pool/", "node": "node/"})
}

// completerForKind returns a function that completes a command's first argument with the names of the objects
// of one kind.
func (s *session) completerForKind(kind string) completer {
	return func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return s.completeNames(cmd, word, map[string]string{kind: ""})
	}
}

func (s *session) completeNamespaces(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
	return s.completeNames(cmd, word, map[string]string{"namespace": ""})
}

func (s *session) completeContexts(_ *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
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
