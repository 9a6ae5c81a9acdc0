package main

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// isPage reports whether a file is a page of the manual, or one of its pictures.
func isPage(file string) bool {
	isData := strings.Contains(file, "testdata/") && filepath.Base(file) != "README.md"
	return !isData && (strings.HasSuffix(file, ".md") || strings.HasPrefix(file, "docs/pictures/"))
}

// isTest reports whether a file is a test, which no other package can import, or a planted bug.
func isTest(file string) bool {
	return strings.HasSuffix(file, "_test.go") || path.Dir(file) == "mutants" && path.Ext(file) == ".patch"
}

// reads reports whether the result of a part can depend on a file.
func (p part) reads(file string) bool {
	switch {
	case isPage(file):
		return p.readsPages
	case isTest(file):
		return slices.ContainsFunc(p.tests, func(dir string) bool {
			return dir == "./" || dir == path.Dir(file) || strings.HasSuffix(dir, "/") && strings.HasPrefix(file, dir)
		})
	}
	return true
}

// tree identifies the files of a checkout by their contents, whether they are committed or not.
type tree struct {
	// commit ends with "-dirty" if the files differ from it.
	commit string
	// lines has the description of each file.
	lines map[string][]byte
}

func readTree(ctx context.Context, dir string) (t tree, err error) {
	files, err := gitFiles(ctx, dir, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return t, err
	}
	t.lines = map[string][]byte{}
	for _, file := range files {
		if t.lines[file], err = describeFile(dir, file); err != nil {
			return t, err
		}
	}
	commit, err := output(ctx, dir, "git", "rev-parse", "--short=8", "HEAD")
	if err != nil {
		return t, err
	}
	changes, err := output(ctx, dir, "git", "--no-optional-locks", "status", "--porcelain")
	if t.commit = strings.TrimSpace(commit); changes != "" {
		t.commit += "-dirty"
	}
	return t, err
}

// describeFile returns a line with what git would store of a file, or nothing if the file was deleted.
func describeFile(dir, file string) ([]byte, error) {
	name := filepath.Join(dir, file)
	info, err := os.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		target, _ := os.Readlink(name) // Only a link has a target.
		return fmt.Appendf(nil, "%q %q\n", file, target), nil
	}
	content, err := os.ReadFile(name)
	return fmt.Appendf(nil, "%q %t %x\n", file, info.Mode()&0o100 != 0, sha256.Sum256(content)), err
}

// hashFor returns a hash of the files on which the result of a part depends.
func (t tree) hashFor(p part) []byte {
	hash := sha256.New()
	for _, file := range slices.Sorted(maps.Keys(t.lines)) {
		if p.reads(file) {
			hash.Write(t.lines[file])
		}
	}
	return hash.Sum(nil)
}

func (t tree) inputsOf(p part) string { return hex.EncodeToString(t.hashFor(p)) }

// seed returns where the searches of a soak begin. Each change of the code gets new seeds, and a changed test has to
// pass the same ones.
func (t tree) seed() uint32 { return binary.BigEndian.Uint32(t.hashFor(part{})) }

// gitFiles returns the files that a git command lists with -z, in order.
func gitFiles(ctx context.Context, dir string, args ...string) ([]string, error) {
	listed, err := output(ctx, dir, "git", args...)
	return slices.Compact(slices.Sorted(strings.FieldsFuncSeq(listed, func(r rune) bool { return r == 0 }))), err
}

// output runs a command, and returns what it prints.
func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	printed, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, strings.TrimSpace(string(exit.Stderr)))
	}
	return string(printed), err
}
