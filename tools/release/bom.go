package main

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"maps"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// bom writes the software bill of materials, which lists the modules in the programs' build information.
func (r release) bom(context.Context) error {
	programs := map[string][]*debug.BuildInfo{}
	for _, p := range r.desks() {
		entries, err := os.ReadDir(r.program(p, ""))
		if err != nil {
			return err
		}
		for _, entry := range entries {
			info, err := buildinfo.ReadFile(r.program(p, entry.Name()))
			if err != nil {
				return err
			}
			programs[entry.Name()] = append(programs[entry.Name()], info)
		}
	}
	var out bytes.Buffer
	if err := cdx.NewBOMEncoder(&out, cdx.BOMFileFormatJSON).SetPretty(true).Encode(materials(r.version, programs)); err != nil {
		return err
	}
	return r.write("sbom.cdx.json", out.Bytes())
}

// materials lists programs and modules. A program's modules may differ between platforms.
func materials(version string, programs map[string][]*debug.BuildInfo) *cdx.BOM {
	libraries, uses := map[string]cdx.Component{}, map[string]map[string]bool{"holdfast": {}}
	components := []cdx.Component{}
	for _, name := range slices.Sorted(maps.Keys(programs)) {
		ref := "program:" + name
		uses["holdfast"][ref], uses[ref] = true, map[string]bool{}
		main := programs[name][0].Main
		if main.Version == "" || main.Version == "(devel)" {
			main.Version = "v" + version
		}
		components = append(components, cdx.Component{
			BOMRef: ref, Type: cdx.ComponentTypeApplication, Name: name, Version: main.Version, PackageURL: "pkg:golang/" + main.Path + "@" + main.Version,
		})
		for _, info := range programs[name] {
			// Scanners know the standard library by this name.
			std := &debug.Module{Path: "stdlib", Version: strings.TrimPrefix(info.GoVersion, "go")}
			for _, module := range append([]*debug.Module{std}, info.Deps...) {
				if module.Replace != nil {
					module = module.Replace
				}
				purl := "pkg:golang/" + module.Path + "@" + module.Version
				uses[ref][purl] = true
				libraries[purl] = cdx.Component{BOMRef: purl, Type: cdx.ComponentTypeLibrary, Name: module.Path, Version: module.Version, PackageURL: purl}
			}
		}
	}
	for _, purl := range slices.Sorted(maps.Keys(libraries)) {
		components = append(components, libraries[purl])
	}
	var edges []cdx.Dependency
	for _, ref := range slices.Sorted(maps.Keys(uses)) {
		on := slices.Sorted(maps.Keys(uses[ref]))
		edges = append(edges, cdx.Dependency{Ref: ref, Dependencies: &on})
	}
	bom := cdx.NewBOM()
	bom.Metadata = &cdx.Metadata{Component: &cdx.Component{BOMRef: "holdfast", Type: cdx.ComponentTypeApplication, Name: "holdfast", Version: "v" + version}}
	bom.Components, bom.Dependencies = &components, &edges
	return bom
}
