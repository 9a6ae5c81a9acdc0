package command

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/reader"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// completionTimeout limits how long a shell waits for completions.
const completionTimeout = 3 * time.Second

// These words stand for kinds, as do kubectl's names of workloads.
const (
	pods       = "pod"
	pools      = "pool"
	subnets    = "subnet"
	nodes      = "node"
	machines   = "vm"
	networks   = "network"
	namespaces = "namespace"
)

// workloadKinds returns the words for workloads that completions offer.
func workloadKinds() []string {
	return []string{"statefulset", "deployment", "daemonset", "job", "cronjob"}
}

// resourceOf returns the resource that a word for a kind means, and whether its objects have a namespace.
func resourceOf(word string) (resource schema.GroupVersionResource, isNamespaced bool) {
	if kind, ok := manifest.FindWorkloadKind(word); ok {
		return kind.GroupVersion().WithResource(kind.Resource), true
	}
	core := schema.GroupVersion{Version: "v1"}
	switch canonical := canonicalKind(word); {
	case canonical == pods:
		return core.WithResource("pods"), true
	case canonical == pools:
		return v2beta1.GroupVersion().WithResource("spiderippools"), false
	case canonical == subnets:
		return v2beta1.GroupVersion().WithResource("spidersubnets"), false
	case canonical == machines:
		return schema.GroupVersionResource{Group: "kubevirt.io", Version: "v1", Resource: "virtualmachines"}, true
	case canonical == nodes:
		return core.WithResource("nodes"), false
	case word == networks:
		return schema.GroupVersionResource{Group: "k8s.cni.cncf.io", Version: "v1", Resource: "network-attachment-definitions"}, false
	case word == namespaces:
		return core.WithResource("namespaces"), false
	}
	return resource, false
}

func completeFlag(cmd *cobra.Command, name string, complete cobra.CompletionFunc) {
	if err := cmd.RegisterFlagCompletionFunc(name, complete); err != nil {
		panic(err) // The caller has a bug.
	}
}

func fixedWords(words ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
}

func onlyFirst(complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return complete(cmd, args, word)
	}
}

// completeFromCluster returns a completion with the words of list that begin with what is typed. Errors are dropped,
// because a shell does not show them.
func (s *cliSession) completeFromCluster(list func(ctx context.Context, r *reader.Reader, namespace, typed string) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		r, err := s.newClusterReader()
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		namespace, _ := s.selectedNamespace()
		words := slices.DeleteFunc(list(ctx, r, namespace, typed), func(word string) bool { return !strings.HasPrefix(word, typed) })
		slices.Sort(words)
		if len(words) > 0 && !slices.ContainsFunc(words, func(word string) bool { return !strings.HasSuffix(word, "/") }) {
			return slices.Compact(words), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		}
		return slices.Compact(words), cobra.ShellCompDirectiveNoFileComp
	}
}

// listNames returns the names of the objects of a kind, each after a prefix. Those of networks have their namespace.
func listNames(ctx context.Context, r *reader.Reader, namespace, kind, prefix string) (names []string) {
	resource, isNamespaced := resourceOf(kind)
	if resource.Empty() {
		return nil
	}
	if !isNamespaced {
		namespace = ""
	}
	objects, _ := r.ListMetadata(ctx, resource, namespace)
	for _, object := range objects {
		if names = append(names, prefix+object.Name); kind == networks {
			names = append(names, object.Namespace+"/"+object.Name)
		}
	}
	return names
}

// completeNames completes the names of the objects of a kind. In a list with commas, it completes the last.
func (s *cliSession) completeNames(kind string) cobra.CompletionFunc {
	return s.completeFromCluster(func(ctx context.Context, r *reader.Reader, namespace, typed string) []string {
		return listNames(ctx, r, namespace, kind, typed[:strings.LastIndexByte(typed, ',')+1])
	})
}

// completeSubject completes KIND/NAME for some kinds, or the bare name of an object of other kinds. It offers the kinds
// first, and takes any of kubectl's spellings for them.
func (s *cliSession) completeSubject(kinds, bare []string) cobra.CompletionFunc {
	return s.completeFromCluster(func(ctx context.Context, r *reader.Reader, namespace, typed string) (words []string) {
		if kind, _, hasKind := strings.Cut(typed, "/"); hasKind {
			return listNames(ctx, r, namespace, kind, kind+"/")
		}
		for _, kind := range kinds {
			words = append(words, kind+"/")
		}
		for _, kind := range bare {
			words = append(words, listNames(ctx, r, namespace, kind, "")...)
		}
		return words
	})
}

// completeAddresses completes the addresses that the namespace's SpiderEndpoints have.
func (s *cliSession) completeAddresses() cobra.CompletionFunc {
	return s.completeFromCluster(func(ctx context.Context, r *reader.Reader, namespace, _ string) []string {
		return r.ListAddresses(ctx, namespace)
	})
}

// completeFromKubeconfig completes the names of the kubeconfig's contexts, clusters or users.
func (s *cliSession) completeFromKubeconfig(kind string) cobra.CompletionFunc {
	return func(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		config, _ := s.flags.ToRawKubeConfigLoader().RawConfig() // Without one, there is nothing to offer.
		names := map[string][]string{
			"context": slices.Sorted(maps.Keys(config.Contexts)), "cluster": slices.Sorted(maps.Keys(config.Clusters)), "user": slices.Sorted(maps.Keys(config.AuthInfos)),
		}[kind]
		return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, typed) }), cobra.ShellCompDirectiveNoFileComp
	}
}
