package main

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// multus and plugins are the module paths of Multus and of the reference plugins. The Go module in the folder pins
// has their versions. pluginList names the plugins that Holdfast's image has.
const (
	multus     = "gopkg.in/k8snetworkplumbingwg/multus-cni.v4"
	plugins    = "github.com/containernetworking/plugins"
	pins       = "kind/programs"
	pluginList = "internal/install/reference-plugins.txt"
)

// referencePlugins returns the packages of the plugins that Holdfast's image has.
func referencePlugins() (packages []string, err error) {
	list, err := os.ReadFile(pluginList)
	for name := range strings.FieldsSeq(string(list)) {
		packages = append(packages, plugins+"/plugins/"+name)
	}
	return packages, err
}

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

// shipment is the programs that a release takes from one Go module, with the linker's flags for them.
type shipment struct {
	folder, flags string
	packages      []string
}

// shipments returns all programs of a release.
func (r release) shipments(ctx context.Context) ([]shipment, error) {
	pinned, err := pinnedModule(ctx, multus)
	if err != nil {
		return nil, err
	}
	reference, err := pinnedModule(ctx, plugins)
	if err != nil {
		return nil, err
	}
	packages, err := referencePlugins()
	return []shipment{
		{".", r.versionFlag(), []string{"./cmd/..."}},
		{"tools", r.versionFlag(), []string{"./release/push-images"}},
		{pins, "-X " + multus + "/pkg/multus.version=" + pinned.Version,
			[]string{multus + "/cmd/multus", multus + "/cmd/multus-daemon", multus + "/cmd/multus-shim", multus + "/cmd/thin_entrypoint"}},
		{pins, "-X " + plugins + "/pkg/utils/buildversion.BuildVersion=" + reference.Version, packages},
	}, err
}

func (r release) versionFlag() string { return "-X main.version=v" + r.version }

func (r release) compile(ctx context.Context) error {
	shipments, err := r.shipments(ctx)
	if err != nil {
		return err
	}
	for _, p := range r.nodes() {
		for _, s := range shipments {
			if err := r.build(ctx, p, s.folder, s.flags, s.packages...); err != nil {
				return err
			}
		}
	}
	for _, p := range r.desks()[len(r.nodes()):] {
		if err := r.build(ctx, p, ".", r.versionFlag(), "./cmd/kubectl-holdfast", "./cmd/kubectl_complete-holdfast"); err != nil {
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

// pinnedModule returns another project's module, in the version that a release ships.
func pinnedModule(ctx context.Context, path string) (module, error) {
	cmd := exec.CommandContext(ctx, "go", "mod", "download", "-json", path)
	cmd.Dir = pins
	var m module
	said, err := output(cmd)
	if err != nil {
		return m, err
	}
	return m, json.Unmarshal([]byte(said), &m)
}
