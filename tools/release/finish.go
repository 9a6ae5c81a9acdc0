package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"

	"github.com/holdfast-ipam/holdfast/tools/release/internal/pack"
)

// These files are written last. The file sums holds the checksums of all other files.
const (
	notesFile = "release-notes.md"
	sums      = "SHA256SUMS"
)

// bundleFile returns the name of the archive that contains all other files, for air-gapped sites.
func (r release) bundleFile() string { return "holdfast-" + r.version + "-offline.tar" }

// section returns the section of a version in a changelog, without its heading.
func section(changelog, version string) (string, error) {
	_, after, found := strings.Cut("\n"+changelog, "\n## "+version+"\n")
	if !found {
		return "", fmt.Errorf("CHANGELOG.md has no section %q: write for users what is new, and what they have to do", "## "+version)
	}
	changes, _, _ := strings.Cut(after, "\n## ")
	return strings.TrimSpace(changes), nil
}

const notes = `# Holdfast %[1]s

%[2]s

## Install

%[3]s

Without Helm: ` + "`%[4]s`" + ` says how in its first lines.

Without a network, ` + "`%[5]s`" + ` has all of this. Unpack it where your registry can be reached, and install from there:

` + "```" + `
./push-images-linux-amd64 %[6]s registry.example
helm install holdfast %[7]s --namespace kube-system --set global.imageRegistryOverride=registry.example
` + "```" + `

` + "`kubectl holdfast`" + ` is in the archive for your machine: put its programs on your PATH, or use krew.yaml. ` + "`sha256sum -c --ignore-missing %[8]s`" + ` checks what you have downloaded, and the manual's page on releases has the commands that verify the signatures.

Made with %[9]s of commit %[10]s. ` + "`make release`" + ` makes the same bytes there with that version of Go.
`

// finish writes the notes, the checksums and the bundle.
func (r release) finish(changes string) error {
	for _, p := range r.nodes() {
		program, err := os.ReadFile(r.program(p, "push-images"))
		if err != nil {
			return err
		}
		if err := os.WriteFile(r.file("push-images-"+p.String()), program, 0o755); err != nil {
			return err
		}
	}
	text := fmt.Sprintf(notes, r.version, changes, r.installation(), r.manifestFile(), r.bundleFile(), r.imagesFile(), r.chartFile(), sums, runtime.Version(), r.commit)
	if err := r.write(notesFile, []byte(text)); err != nil {
		return err
	}
	if err := r.sum(); err != nil {
		return err
	}
	if err := r.bundle(); err != nil {
		return err
	}
	return r.sum()
}

// installation returns the commands that install this release.
func (r release) installation() string {
	install := "helm install holdfast " + r.link(r.chartFile()) + " --namespace kube-system"
	if r.registry != "" {
		install = "helm install holdfast " + r.charts() + "/holdfast --version " + r.version + " --namespace kube-system"
	}
	code := "```\n" + install + "\n```"
	if r.registry == "" {
		code += "\n\nNo registry has the images. Push them to yours as below, or import `" + r.imagesFile() + "` on each node: `ctr -n k8s.io images import`."
	}
	return code
}

// sum writes the checksums of all files.
func (r release) sum() error {
	files, err := pack.Folder("", r.out)
	if err != nil {
		return err
	}
	var lines bytes.Buffer
	for _, f := range files {
		if f.Name != sums {
			fmt.Fprintf(&lines, "%x  %s\n", sha256.Sum256(f.Data), f.Name)
		}
	}
	return r.write(sums, lines.Bytes())
}

func (r release) bundle() error {
	files, err := pack.Folder("holdfast-"+r.version, r.out)
	if err != nil {
		return err
	}
	for i := range files {
		if strings.Contains(files[i].Name, "/push-images-") {
			files[i].Mode = 0o755
		}
	}
	bundle, err := os.Create(r.file(r.bundleFile()))
	if err != nil {
		return err
	}
	return errors.Join(pack.Tar(bundle, r.time, files), bundle.Close())
}

// list prints the files with their sizes.
func (r release) list() error {
	entries, err := os.ReadDir(r.out)
	if err != nil {
		return err
	}
	fmt.Printf("\n%s has Holdfast %s:\n\n", r.out, r.version)
	for _, entry := range entries {
		info, err := entry.Info()
		if err != nil {
			return err
		}
		fmt.Printf("%8.1f MB  %s\n", float64(info.Size())/1e6, entry.Name())
	}
	return nil
}
