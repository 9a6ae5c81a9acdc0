// Package buildversion reports which version of Holdfast a program was built from.
package buildversion

import "runtime/debug"

// Version returns linkerVersion, the version that was set at link time. If that is empty, it returns the
// version of the module from which `go install` has built the program, or else "unknown".
func Version(linkerVersion string) string {
	if linkerVersion != "" {
		return linkerVersion
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Version == "" || info.Main.Version == "(devel)" {
		return "unknown"
	}
	return info.Main.Version
}
