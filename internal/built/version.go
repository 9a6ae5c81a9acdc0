// Package built reports which version of Holdfast a program was built from.
package built

import "runtime/debug"

// Version returns the version that the linker has set. If that is empty, it returns the version of the
// module from which `go install` has built the program.
func Version(linked string) string {
	if linked != "" {
		return linked
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return "unknown"
	}
	return info.Main.Version
}
