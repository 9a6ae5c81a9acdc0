package main

import (
	"fmt"
	"go/types"
	"regexp"
	"strings"

	"golang.org/x/tools/go/packages"
)

// private matches the packages without a compatibility promise: internal packages and test support.
const private = `(^|/)internal(/|$)|^(e2e|bench|mutants|docs|agent/apitest|lease/leasetest|cni/nettest)(/|$)`

// tree holds the exported declarations of a module, by names such as "agent/cluster.Client".
type tree struct {
	module  string
	objects map[string]types.Object
}

func load(dir string) (*tree, error) {
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedModule | packages.NeedTypes}, "./...")
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", dir, err)
	}
	t, isPrivate := &tree{objects: map[string]types.Object{}}, regexp.MustCompile(private).MatchString
	for _, p := range loaded {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("load %s: %w", dir, p.Errors[0])
		}
		t.module = p.Module.Path
		path := strings.TrimPrefix(p.PkgPath, t.module+"/")
		if p.Name == "main" || isPrivate(path) {
			continue
		}
		for _, name := range p.Types.Scope().Names() {
			if o := p.Types.Scope().Lookup(name); o.Exported() {
				t.objects[path+"."+name] = o
			}
		}
	}
	if len(t.objects) == 0 {
		return nil, fmt.Errorf("%s exports nothing", dir)
	}
	return t, nil
}

// isForwarded reports whether a name is an alias of a type in an internal package.
func (t *tree) isForwarded(name string) bool {
	named, ok := types.Unalias(t.objects[name].Type()).(*types.Named)
	return ok && named.Obj().Pkg() != nil && strings.HasPrefix(named.Obj().Pkg().Path(), t.module+"/internal/")
}
