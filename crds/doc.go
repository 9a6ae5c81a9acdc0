// Package crds provides typed clients for the project's custom resources, and
// their CustomResourceDefinitions. The packages below define the kinds.
// generate.sh generates their deepcopy functions and the files in yaml/.
package crds

import "embed"

//go:generate ./generate.sh

// YAML returns the CustomResourceDefinitions, one file for each kind, in the
// directory yaml.
func YAML() embed.FS { return embeddedCRDFiles }

// embeddedCRDFiles is a variable only because embed requires one.
//
//go:embed yaml/*.yaml
var embeddedCRDFiles embed.FS
