package main

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// multus is the module path of Multus. multusPin is the folder of the Go module that pins its version.
const (
	multus    = "gopkg.in/k8snetworkplumbingwg/multus-cni.v4"
	multusPin = "kind/programs"
)

// platform is an operating system and an architecture, as Go names them.
type platform struct{ os, arch string }

func (p platform) String() string { return p.os + "-" + p.arch }

// nodes returns the platforms that nodes run on.
func (r release) nodes() []platform {
	return slices.DeleteFunc(r.desks(), func(p platform) bool { return p.os != "linux" })
}

// desks returns the platforms of administrators' workstations. The nodes' platforms come first.
func (r release) desks() []platform {
	if r.arch != "" {
		return []platform{{"linux", r.arch}}
	}
	return []platform{{"linux", "amd64"}, {"linux", "arm64"}, {"darwin", "amd64"}, {"darwin", "arm64"}}
}

// program returns the path of a compiled program.
func (r release) program(p platform, name string) string {
	return filepath.Join(r.bin, p.String(), name)
}

func (r release) compile(ctx context.Context) error {
	pinned, err := r.multus(ctx)
	if err != nil {
		return err
	}
	version := "-X main.version=v" + r.version
	for _, p := range r.nodes() {
		if err := r.build(ctx, p, ".", version, "./cmd/..."); err != nil {
			return err
		}
		if err := r.build(ctx, p, "tools", version, "./release/push-images"); err != nil {
			return err
		}
		if err := r.build(ctx, p, multusPin, "-X "+multus+"/pkg/multus.version="+pinned.Version,
			multus+"/cmd/multus", multus+"/cmd/multus-daemon", multus+"/cmd/multus-shim", multus+"/cmd/thin_entrypoint"); err != nil {
			return err
		}
	}
	for _, p := range r.desks()[len(r.nodes()):] {
		if err := r.build(ctx, p, ".", version, "./cmd/kubectl-holdfast", "./cmd/kubectl_complete-holdfast"); err != nil {
			return err
		}
	}
	return nil
}

// build compiles packages of the module in a folder. The binaries do not depend on the build host.
func (r release) build(ctx context.Context, p platform, folder, flags string, packages ...string) error {
	into := filepath.Join(r.bin, p.String())
	if err := os.MkdirAll(into, 0o755); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", append([]string{"build", "-ldflags", "-s -w " + flags, "-o", into + "/"}, packages...)...)
	cmd.Dir = folder
	cmd.Env = append(os.Environ(), "GOOS="+p.os, "GOARCH="+p.arch, "CGO_ENABLED=0", "GOFLAGS=-trimpath -buildvcs=false",
		"GOAMD64=v1", "GOARM64=v8.0", "GOEXPERIMENT=", "GOFIPS140=off", "GOWORK=off")
	_, err := output(cmd)
	return err
}

// module describes a module, as `go mod download -json` does.
type module struct{ Version, Dir string }

// multus returns the pinned module of Multus.
func (r release) multus(ctx context.Context) (module, error) {
	cmd := exec.CommandContext(ctx, "go", "mod", "download", "-json", multus)
	cmd.Dir = multusPin
	var m module
	said, err := output(cmd)
	if err != nil {
		return m, err
	}
	return m, json.Unmarshal([]byte(said), &m)
}
