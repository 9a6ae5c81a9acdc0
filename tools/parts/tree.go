package main

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// isPage reports whether a file is a page of the manual, or one of its pictures.
func isPage(file string) bool {
	isData := strings.Contains(file, "testdata/") && filepath.Base(file) != "README.md"
	return !isData && (strings.HasSuffix(file, ".md") || strings.HasPrefix(file, "docs/pictures/"))
}

// tree identifies the files of a checkout by their contents, whether they are committed or not.
type tree struct {
	// commit ends with "-dirty" if the files differ from it.
	commit string
	// code is a hash of all files but the pages, and whole is one of all files.
	code, whole [sha256.Size]byte
}

func readTree(ctx context.Context, dir string) (t tree, err error) {
	files, err := gitFiles(ctx, dir, "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return t, err
	}
	code, whole := sha256.New(), sha256.New()
	for _, file := range files {
		line, err := describeFile(dir, file)
		if err != nil {
			return t, err
		}
		if whole.Write(line); !isPage(file) {
			code.Write(line)
		}
	}
	t.code, t.whole = [sha256.Size]byte(code.Sum(nil)), [sha256.Size]byte(whole.Sum(nil))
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
	path := filepath.Join(dir, file)
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		target, _ := os.Readlink(path) // Only a link has a target.
		return fmt.Appendf(nil, "%q %q\n", file, target), nil
	}
	content, err := os.ReadFile(path)
	return fmt.Appendf(nil, "%q %t %x\n", file, info.Mode()&0o100 != 0, sha256.Sum256(content)), err
}

// inputsOf returns a hash of the files on which the result of a part depends.
func (t tree) inputsOf(p part) string {
	if p.readsPages {
		return fmt.Sprintf("%x", t.whole)
	}
	return fmt.Sprintf("%x", t.code)
}

// seed returns where the searches of a soak begin, so that each change of the code gets new seeds.
func (t tree) seed() uint32 { return binary.BigEndian.Uint32(t.code[:]) }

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
