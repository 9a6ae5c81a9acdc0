// Align compares the versions of libraries between the Go modules of this repository. Programs
// that share one version of a library share its compiled packages.
//
//	go run ./align DIRECTORY       names each library that has several versions, and fails
//	go run ./align -w DIRECTORY    gives all modules the highest of them
package main

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/semver"
)

func main() {
	write := flag.Bool("w", false, "write the highest versions into all go.mod files")
	flag.Parse()
	if err := run(flag.Arg(0), *write); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(root string, write bool) error {
	for {
		modules, err := read(root)
		if err != nil {
			return err
		}
		drifted := drift(modules)
		if len(drifted) == 0 {
			return nil
		}
		if !write {
			for _, path := range slices.Sorted(maps.Keys(drifted)) {
				fmt.Println(describe(path, modules))
			}
			return errors.New("make align gives all modules the highest version")
		}
		if err := raise(root, modules, drifted); err != nil {
			return err
		}
	}
}

// requirements maps the path of each library to the version that a module requires.
type requirements map[string]string

// read returns the requirements of all modules below root, by the paths of their go.mod files.
func read(root string) (map[string]requirements, error) {
	modules := map[string]requirements{}
	return modules, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case path != root && entry.IsDir() && (entry.Name() == "build" || strings.HasPrefix(entry.Name(), ".")):
			return filepath.SkipDir
		case entry.Name() != "go.mod":
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		file, err := modfile.Parse(path, text, nil)
		if err != nil {
			return err
		}
		if file.Module != nil && strings.Contains(file.Module.Mod.Path, "/e2e/") && !strings.HasSuffix(file.Module.Mod.Path, "/conformance") {
			return nil // The programs of other projects need older or newer libraries than Holdfast.
		}
		requires := requirements{}
		for _, r := range file.Require {
			if !followsKubernetes(r.Mod.Path) {
				requires[r.Mod.Path] = r.Mod.Version
			}
		}
		name, err := filepath.Rel(root, path)
		modules[name] = requires
		return err
	})
}

// followsKubernetes reports whether a library belongs to one release of Kubernetes. The test cluster's
// programs need those of their own release, which may be older than the ones that Holdfast is built with.
func followsKubernetes(path string) bool {
	return strings.HasPrefix(path, "k8s.io/") || strings.HasPrefix(path, "sigs.k8s.io/")
}

// drift returns the highest version of each library that has several.
func drift(modules map[string]requirements) requirements {
	highest, drifted := requirements{}, requirements{}
	for _, requires := range modules {
		for path, version := range requires {
			if other, ok := highest[path]; ok && other != version {
				drifted[path] = ""
			}
			if semver.Compare(version, highest[path]) > 0 {
				highest[path] = version
			}
		}
	}
	for path := range drifted {
		drifted[path] = highest[path]
	}
	return drifted
}

// describe says which modules require which version of a library.
func describe(path string, modules map[string]requirements) string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		if version, ok := modules[name][path]; ok {
			parts = append(parts, version+" in "+name)
		}
	}
	return path + " is " + strings.Join(parts, ", ")
}

// raise writes the versions into the go.mod files that require other versions. Tidying a module may raise
// more of its versions.
func raise(root string, modules map[string]requirements, versions requirements) error {
	for name, requires := range modules {
		edit := []string{"mod", "edit"}
		for path, version := range versions {
			if old, ok := requires[path]; ok && old != version {
				edit = append(edit, "-require="+path+"@"+version)
			}
		}
		if len(edit) == 2 {
			continue
		}
		for _, arguments := range [][]string{edit, {"mod", "tidy"}} {
			cmd := exec.Command("go", arguments...)
			cmd.Dir = filepath.Dir(filepath.Join(root, name))
			if out, err := cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("%s: %s: %w\n%s", name, cmd, err, out)
			}
		}
	}
	return nil
}
