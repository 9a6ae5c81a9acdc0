// Command api compares the exported Go names of this tree with the trees of releases:
//
//	api REASONS TREE RELEASE_TREE...
//
// It prints each name that a release exported and that this tree has lost or changed. It also prints each
// name that no release exported, unless the file REASONS says why it is exported.
//
// apidiff cannot do this: it does not compare the fields and methods of a type that has become an alias of
// a type in another package.
package main

import (
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	if len(os.Args) < 4 {
		fmt.Fprintln(os.Stderr, "usage: api REASONS TREE RELEASE_TREE...")
		os.Exit(2)
	}
	faults, err := check(os.Args[1], os.Args[2], os.Args[3:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(2)
	}
	for _, fault := range faults {
		fmt.Println(fault)
	}
	if len(faults) > 0 {
		os.Exit(1)
	}
}

func check(reasonsFile, dir string, releaseDirs []string) (faults []string, err error) {
	reasons, err := os.ReadFile(reasonsFile)
	if err != nil {
		return nil, err
	}
	now, err := load(dir)
	if err != nil {
		return nil, err
	}
	var releases []*tree
	for _, releaseDir := range releaseDirs {
		release, err := load(releaseDir)
		if err != nil {
			return nil, err
		}
		for _, fault := range broken(release, now) {
			faults = append(faults, fmt.Sprintf("since %s: %s", filepath.Base(releaseDir), fault))
		}
		releases = append(releases, release)
	}
	for _, fault := range unexplained(added(releases, now), string(reasons)) {
		faults = append(faults, reasonsFile+": "+fault)
	}
	return faults, nil
}
