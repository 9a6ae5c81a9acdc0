package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// broken returns the features of a release that a tree has lost or changed.
func broken(release, now *tree) (faults []string) {
	was, is := release.features(release), now.features(release)
	for _, name := range slices.Sorted(maps.Keys(was)) {
		switch {
		case is[name] == "":
			faults = append(faults, fmt.Sprintf("%s is gone: %s", name, was[name]))
		case is[name] != was[name] && "promoted "+is[name] != was[name]:
			faults = append(faults, fmt.Sprintf("%s was %s, and is %s", name, was[name], is[name]))
		}
	}
	return faults
}

// added returns the names that no release has. It leaves out the members of a new type, and the members
// that an internal type shows through an alias.
func added(releases []*tree, now *tree) (names []string) {
	released := map[string]string{}
	for _, release := range releases {
		maps.Copy(released, release.features(release))
	}
	for _, name := range slices.Sorted(maps.Keys(now.features(now))) {
		parts := strings.Split(name, ".")
		declaration := parts[0] + "." + parts[1]
		isMember := len(parts) == 3 && parts[2] != "==" && released[declaration] != "" && !now.isForwarded(declaration)
		if released[name] == "" && (len(parts) == 2 || isMember) {
			names = append(names, name)
		}
	}
	return names
}

// unexplained compares new names with a file of reasons. Each of its lines is "name, name: reason", a
// comment after #, or empty.
func unexplained(names []string, reasons string) (faults []string) {
	explained := map[string]bool{}
	for line := range strings.Lines(reasons) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		listed, reason, _ := strings.Cut(line, ":")
		for name := range strings.SplitSeq(listed, ", ") {
			explained[name] = strings.TrimSpace(reason) != ""
			if !slices.Contains(names, name) {
				faults = append(faults, name+" is not new: remove it from this file")
			}
		}
	}
	for _, name := range names {
		if !explained[name] {
			faults = append(faults, name+" is exported, and so a promise: move it to an internal package, or give the reason here")
		}
	}
	return faults
}
