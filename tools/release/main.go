// Command release builds all artifacts of a Holdfast release in one folder, without a container runtime. The
// same commit and Go version produce the same bytes on any host. `make release` runs this command.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
)

// release holds the settings of all steps.
type release struct {
	// version is the version without the v in front, and commit the hash of its source.
	version, commit string
	// time is the time of the commit, which all files in archives get.
	time time.Time
	// registry and url say where images and files will be downloaded from. They may be empty.
	registry, url string
	// named is set if image names use the registry, but nothing is pushed to it.
	named bool
	// arch limits the release to one architecture. An empty value means all architectures.
	arch string
	// out is the folder for the release's files, bin is the folder of the compiled programs, and helm is the
	// helm binary.
	out, bin, helm string
	// key is the private key that signs the release, or [keyless], or empty. cosign is the program that uses it.
	key, cosign string
}

func main() {
	var r release
	flag.StringVar(&r.version, "version", "", "`version`, such as 0.2.0")
	flag.StringVar(&r.registry, "registry", "", "`registry` to push to, which may have a path; empty for none")
	flag.BoolVar(&r.named, "no-push", false, "push nothing, to compare with a release that is in the registry already")
	flag.StringVar(&r.url, "url", "", "`address` from which the files will be downloaded; empty if there is none")
	flag.StringVar(&r.arch, "arch", "", "build for Linux on this `architecture` only; empty for all platforms")
	flag.StringVar(&r.out, "out", "build/release", "`folder` for the release, which is emptied")
	flag.StringVar(&r.helm, "helm", "build/bin/helm", "`path` of helm")
	flag.StringVar(&r.key, "sign", "", "`key` of cosign that signs the release, or "+keyless+" for the identity of a workflow; empty for no signatures")
	flag.StringVar(&r.cosign, "cosign", "build/bin/cosign", "`path` of cosign")
	checkPublic := flag.Bool("check-public", false, "build nothing, and check that the registry serves the release without a login")
	database := flag.String("scan", "", "build nothing, and look the programs of a release up in the vulnerability database at this `URL`")
	flag.Parse()
	run := r.run
	if *checkPublic {
		run = r.checkPublic
	} else if *database != "" {
		run = func(ctx context.Context) error { return r.scan(ctx, *database) }
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

func (r release) run(ctx context.Context) error {
	changes, err := r.prepare(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(r.bin)
	for _, step := range []struct {
		title string
		do    func(context.Context) error
	}{
		{"Compiling the programs for each platform", r.compile},
		{"Packing the images", r.images},
		{"Packing the chart", r.chart},
		{"Packing kubectl-holdfast", r.plugin},
		{"Listing what is inside", r.bom},
		{"Writing notes and checksums", func(context.Context) error { return r.finish(changes) }},
	} {
		if err := timed(ctx, step.title, step.do); err != nil {
			return err
		}
	}
	if r.key != "" {
		if err := timed(ctx, "Signing the checksums", r.signChecksums); err != nil {
			return err
		}
	}
	if r.registry != "" && !r.named {
		if err := timed(ctx, "Pushing to "+r.registry, r.push); err != nil {
			return err
		}
	}
	return r.list()
}

// timed does a step, and prints its title and its duration.
func timed(ctx context.Context, title string, do func(context.Context) error) error {
	began := time.Now()
	fmt.Printf("==> %s\n", title)
	err := do(ctx)
	if err == nil {
		fmt.Printf("    %d s\n", int(time.Since(began).Seconds()))
	}
	return err
}

// checkSettings normalizes the version and the addresses, and rejects invalid ones.
func (r *release) checkSettings() error {
	r.version = strings.TrimPrefix(r.version, "v")
	if !regexp.MustCompile(`^\d+\.\d+\.\d+(-[0-9A-Za-z.-]+)?$`).MatchString(r.version) {
		return fmt.Errorf("%q is no version of a release: write VERSION=0.2.0", r.version)
	}
	r.registry, r.url = strings.TrimSuffix(r.registry, "/"), strings.TrimSuffix(r.url, "/")
	if _, err := name.NewTag(r.image(ownImage)); err != nil {
		return fmt.Errorf("%q is no registry: write REGISTRY=registry.example/team", r.registry)
	}
	return nil
}

// prepare checks the settings, empties the output folder, and returns the version's section of the changelog.
func (r *release) prepare(ctx context.Context) (string, error) {
	if err := r.checkSettings(); err != nil {
		return "", err
	}
	if err := r.checkSigner(); err != nil {
		return "", err
	}
	log, err := os.ReadFile("CHANGELOG.md")
	if err != nil {
		return "", err
	}
	changes, err := section(string(log), r.version)
	if err != nil {
		return "", err
	}
	if err := r.fromCommit(ctx); err != nil {
		return "", err
	}
	if err := os.RemoveAll(r.out); err != nil {
		return "", err
	}
	if err := os.MkdirAll(r.out, 0o755); err != nil {
		return "", err
	}
	r.bin, err = os.MkdirTemp("", "release")
	return changes, err
}

// fromCommit reads the hash and the time of the commit that is checked out.
func (r *release) fromCommit(ctx context.Context) error {
	commit, err := output(exec.CommandContext(ctx, "git", "log", "-1", "--format=%H %ct"))
	if err != nil {
		return err
	}
	hash, at, _ := strings.Cut(commit, " ")
	seconds, err := strconv.ParseInt(at, 10, 64)
	if err != nil {
		return fmt.Errorf("the time of commit %s: %w", hash, err)
	}
	r.commit, r.time = hash, time.Unix(seconds, 0).UTC()
	changed, err := output(exec.CommandContext(ctx, "git", "status", "--porcelain"))
	if changed != "" {
		fmt.Println("==> The checkout has changes without a commit: no other machine can make this release")
	}
	return err
}

// image returns the name of an image of this release, and repository that name without its tag.
func (r release) image(name string) string      { return r.repository(name) + ":" + r.version }
func (r release) repository(name string) string { return strings.TrimPrefix(r.registry+"/"+name, "/") }

// sourceRepository returns the address of the repository that publishes this release. GitHub links a package to
// the repository that its metadata names.
func (r release) sourceRepository() string {
	if repository, _, found := strings.Cut(r.url, "/releases/download/"); found {
		return repository
	}
	return "https://github.com/holdfast-ipam/holdfast"
}

// file returns the path of a file of this release.
func (r release) file(name string) string { return filepath.Join(r.out, name) }

func (r release) write(name string, data []byte) error {
	return os.WriteFile(r.file(name), data, 0o644)
}

// output runs a program and returns its output, without the last newline.
func output(cmd *exec.Cmd) (string, error) {
	var failure strings.Builder
	cmd.Stderr = &failure
	printed, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(failure.String()))
	}
	return strings.TrimSpace(string(printed)), nil
}
