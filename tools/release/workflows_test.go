package main

import (
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
	"golang.org/x/mod/modfile"
)

// readGoDirective returns the oldest Go that a module accepts, such as go1.26.0.
func readGoDirective(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	module, err := modfile.ParseLax(path, content, nil)
	if err != nil || module.Go == nil {
		t.Fatalf("%s has no go directive: %v", path, err)
	}
	return "go" + module.Go.Version
}

// The action setup-go sets GOTOOLCHAIN=local, so Go does not download a newer version that a module asks for.
func TestWorkflowsSetUpAGoThatEveryModuleAccepts(t *testing.T) {
	t.Chdir("../..")
	modules, err := output(exec.CommandContext(t.Context(), "git", "ls-files", "--cached", "--others", "--exclude-standard", "go.mod", "*/go.mod"))
	workflows, _ := filepath.Glob(".github/workflows/*.y*ml")
	if err != nil || modules == "" || len(workflows) == 0 {
		t.Fatalf("found the modules %q and the workflows %q: %v", modules, workflows, err)
	}
	for _, path := range workflows {
		var workflow struct {
			Jobs map[string]struct {
				Steps []struct {
					Uses string
					With map[string]string
				}
			}
		}
		content, err := os.ReadFile(path)
		if err == nil {
			err = yaml.Unmarshal(content, &workflow)
		}
		if err != nil {
			t.Fatal(err)
		}
		for name, job := range workflow.Jobs {
			installed := "the runner's Go" // This text compares as older than any version.
			for _, step := range job.Steps {
				if strings.HasPrefix(step.Uses, "actions/setup-go@") {
					installed = resolveSetupGo(t, step.With)
				}
			}
			for module := range strings.FieldsSeq(modules) {
				if needed := readGoDirective(t, module); version.Compare(installed, needed) < 0 {
					t.Errorf("job %s of %s can get %s, and %s needs %s: set go-version to %s.x, and check-latest",
						name, path, installed, module, needed, strings.TrimPrefix(version.Lang(needed), "go"))
				}
			}
		}
	}
}

// resolveSetupGo returns the oldest Go that setup-go can install with these inputs. The patch release 999 stands
// for the latest one.
func resolveSetupGo(t *testing.T, inputs map[string]string) string {
	t.Helper()
	if inputs["go-version"] == "" {
		return readGoDirective(t, inputs["go-version-file"])
	}
	wanted := "go" + strings.TrimSuffix(inputs["go-version"], ".x")
	switch {
	case wanted != version.Lang(wanted):
		return wanted
	case inputs["check-latest"] == "true":
		return wanted + ".999"
	default:
		return wanted + ".0" // Any patch release in the runner's cache satisfies the range.
	}
}
