// Command kubectl_complete-holdfast provides shell completion for `kubectl holdfast`. kubectl runs it when a
// shell asks for completions (see kubectl completion --help).
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

func main() {
	plugin := "kubectl-holdfast"
	if own, err := os.Executable(); err == nil {
		if beside, err := exec.LookPath(filepath.Join(filepath.Dir(own), plugin)); err == nil {
			plugin = beside
		}
	}
	cmd := exec.Command(plugin, append([]string{"__complete"}, os.Args[1:]...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		os.Exit(exit.ExitCode())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "kubectl_complete-holdfast:", err)
		os.Exit(1)
	}
}
