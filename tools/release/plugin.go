package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/holdfast-ipam/holdfast/tools/release/internal/pack"
)

// krewHead begins the manifest for krew, kubectl's plugin manager. krewPlatform is the manifest's entry for
// one platform.
const (
	krewHead = `apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: holdfast
spec:
  version: v%s
  shortDescription: Show which pod has an address, and why
  description: |
    Finds the pod that has an address, what is free, why a pod gets the address
    that it gets, and what is wrong, in clusters with Holdfast.
  platforms:
`
	krewPlatform = `    - selector:
        matchLabels:
          os: %s
          arch: %s
      uri: %s
      sha256: %x
      bin: kubectl-holdfast
`
)

// plugin packs kubectl-holdfast for each workstation platform.
func (r release) plugin(context.Context) error {
	var krew strings.Builder
	fmt.Fprintf(&krew, krewHead, r.version)
	for _, p := range r.desks() {
		packed, err := r.pluginFor(p)
		if err != nil {
			return err
		}
		name := "kubectl-holdfast-" + p.String() + ".tar.gz"
		if err := r.write(name, packed); err != nil {
			return err
		}
		fmt.Fprintf(&krew, krewPlatform, p.os, p.arch, r.link(name), sha256.Sum256(packed))
	}
	return r.write("krew.yaml", []byte(krew.String()))
}

func (r release) pluginFor(p platform) ([]byte, error) {
	license, err := pack.Read("LICENSE", 0o644, "LICENSE")
	if err != nil {
		return nil, err
	}
	files := []pack.File{license}
	for _, name := range []string{"kubectl-holdfast", "kubectl_complete-holdfast"} {
		file, err := pack.Read(name, 0o755, r.program(p, name))
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return pack.TarGz(r.time, files)
}

// link returns the download URL of a file, or its name if the release has no URL.
func (r release) link(name string) string {
	if r.url == "" {
		return name
	}
	return r.url + "/" + name
}
