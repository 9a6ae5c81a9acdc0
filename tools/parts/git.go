package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// commit is the full name of a commit, in hexadecimal digits.
type commit string

func readHead(ctx context.Context, dir string) (commit, error) {
	name, err := output(ctx, dir, "git", "rev-parse", "HEAD")
	return commit(strings.TrimSpace(name)), err
}

// seed returns where the searches of a commit's soak begin.
func (c commit) seed() uint32 {
	seed, _ := strconv.ParseUint(fmt.Sprintf("%.8s", c), 16, 32) // Eight hexadecimal digits always fit.
	return uint32(seed)
}

// checkCommitted returns an error if a checkout differs from its commit.
func checkCommitted(ctx context.Context, dir string) error {
	changes, err := output(ctx, dir, "git", "--no-optional-locks", "status", "--porcelain")
	if err == nil && changes != "" {
		err = fmt.Errorf("a result of the soak is for a commit, so commit or remove these changes:\n%s", strings.TrimRight(changes, "\n"))
	}
	return err
}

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
