package main

import (
	"errors"
	"fmt"
	"go/version"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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

// workflow is a file in .github/workflows.
type workflow struct {
	On   map[string]any
	Jobs map[string]struct {
		// Uses is the workflow that the job calls.
		Uses  string
		If    string
		Needs []string
		Steps []struct {
			Uses, Run string
			With      map[string]string
		}
	}
}

// readWorkflows returns all workflows by their paths.
func readWorkflows(t *testing.T) map[string]workflow {
	t.Helper()
	all := map[string]workflow{}
	paths, _ := filepath.Glob(".github/workflows/*.y*ml")
	for _, path := range paths {
		var w workflow
		content, err := os.ReadFile(path)
		if err := errors.Join(err, yaml.Unmarshal(content, &w)); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		all["./"+path] = w
	}
	if len(all) == 0 {
		t.Fatal("there are no workflows")
	}
	return all
}

func TestReleaseIsSignedAndWaitsForAllOtherWorkflows(t *testing.T) {
	t.Chdir("../..")
	const own = "./.github/workflows/release.yml"
	others := readWorkflows(t)
	jobs := others[own].Jobs
	delete(others, own)
	for _, name := range jobs["publish"].Needs {
		if _, isCallable := others[jobs[name].Uses].On["workflow_call"]; isCallable && jobs[name].If == "" {
			delete(others, jobs[name].Uses)
		}
	}
	if len(others) > 0 || jobs["publish"].If != "" {
		t.Errorf("a commit is published without %v, or under the condition %q", slices.Sorted(maps.Keys(others)), jobs["publish"].If)
	}
	if !strings.Contains(fmt.Sprint(jobs["publish"].Steps), "SIGN="+keyless) {
		t.Error("the release is not signed")
	}
}

// The action setup-go sets GOTOOLCHAIN=local, so Go does not download a newer version that a module asks for.
func TestWorkflowsSetUpAGoThatEveryModuleAccepts(t *testing.T) {
	t.Chdir("../..")
	modules, err := output(exec.CommandContext(t.Context(), "git", "ls-files", "--cached", "--others", "--exclude-standard", "go.mod", "*/go.mod"))
	if err != nil || modules == "" {
		t.Fatalf("found the modules %q: %v", modules, err)
	}
	for path, workflow := range readWorkflows(t) {
		for name, job := range workflow.Jobs {
			if job.Uses != "" {
				continue
			}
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

func TestDependabotProposesTheProgramsOfOtherProjectsThatAReleaseShips(t *testing.T) {
	text, err := os.ReadFile("../../.github/dependabot.yml")
	var file struct {
		Updates []struct {
			Directories []string
			Allow       []map[string]string
		}
	}
	if err == nil {
		err = yaml.Unmarshal(text, &file)
	}
	if err != nil {
		t.Fatal(err)
	}
	allowed := map[string]string{}
	for _, update := range file.Updates {
		for _, rule := range update.Allow {
			if slices.Contains(update.Directories, "/"+pins) {
				allowed[rule["dependency-name"]] = rule["dependency-type"]
			}
		}
	}
	if want := map[string]string{"": "direct", multus: "all", plugins: "all"}; !maps.Equal(allowed, want) {
		t.Errorf("Dependabot is allowed %v, want %v", allowed, want)
	}
}
