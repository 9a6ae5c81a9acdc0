package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func (p plan) all() []part { return slices.Concat([]part{p.first}, p.front, p.beside) }

func TestPlanRunsEveryPartAndPausesTheClusterWhereItIsNotNeeded(t *testing.T) {
	c := newCheckout(t)
	c.write("build/break-second", "")
	err := c.runPlan(t.Context(), plan{
		first: makes("first", "first").onCluster(), front: []part{makes("second", "second"), makes("pages", "pages")},
		beside: []part{makes("missing", "missing")},
	})
	if err == nil {
		t.Error("the plan has passed")
	}
	c.noted("build/made", "first second pages")
	c.noted("build/cluster", "--resume --pause --pause --resume")
	c.says("missing has failed in the background: make", "FAILED make second", "2 passed, 2 failed, 0 skipped")
}

func TestCIHasAllOfTestAndTheRaceDetectorForTheChange(t *testing.T) {
	var ci []string
	for _, p := range ciPlan(change{base: "b", packages: []string{"./cni"}}).all() {
		ci = append(ci, strings.Join(p.make, " "))
	}
	for _, p := range append(testPlan().all(), makes("", "verify"), makes("", "race", "SHORT=yes", "PACKAGES=./lease/... ./agent/journal ./cni")) {
		if want := strings.Join(p.make, " "); !slices.ContainsFunc(ci, func(has string) bool { return strings.HasPrefix(has, want) }) {
			t.Errorf("CI has %q, and not %q", ci, want)
		}
	}
}

func TestLargeChangeAddsOnlyItsMostChangedProductPackagesToTheRaceDetector(t *testing.T) {
	packages := strings.Fields("./agent ./agent/journal ./cmd/a ./cni ./docs ./internal/z ./lease")
	files := strings.Fields(`agent/a agent/journal/a agent/journal/b cmd/a/a cni/a cni/b docs/a docs/b internal/z/a internal/z/b
		internal/z/testdata/c lease/a lease/b`)
	got := strings.Join(racePackages(change{packages: touched(packages, files)}), " ")
	if want := "./lease/... ./agent/journal ./internal/z ./cni ./agent"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestCIBootsAKernelOnlyIfTheChangeAffectsLinks(t *testing.T) {
	for file, want := range map[string]bool{"cni/internal/uplink/mtu.go": true, "tools/guest": true, "lease/lessee/claim.go": false} {
		if got := slices.Contains(namesOf(ciPlan(change{files: []string{file}}).all()), "kernels"); got != want {
			t.Errorf("after a change of %s, CI has the part kernels: %t, want %t", file, got, want)
		}
	}
}

func recipesOfMakefile(t *testing.T) map[string]string {
	text, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	recipes := map[string]string{}
	for _, rule := range regexp.MustCompile(`(?m)^([a-z0-9-]+):.*\n((?:\t.*\n)*)`).FindAllStringSubmatch(string(text), -1) {
		recipes[rule[1]] = rule[2]
	}
	return recipes
}

func TestHelpBeginsWithTenTargetsAndListsEachOnce(t *testing.T) {
	help, err := output(t.Context(), "../..", "make", "--no-print-directory", "help")
	if err != nil {
		t.Fatal(err)
	}
	daily, _, _ := strings.Cut(help, "\n\n")
	if n := len(regexp.MustCompile(`(?m)^  make \S+ +\S`).FindAllString(daily, -1)); n != 10 {
		t.Errorf("the help begins with %d described targets:\n%s", n, daily)
	}
	for _, target := range []string{"unit", "soak"} {
		if n := strings.Count(help, "  make "+target+" "); n != 1 {
			t.Errorf("the help lists %s %d times", target, n)
		}
	}
}

// A target that writes results is a check.
func TestSoakHasEveryCheckOfTheMakefile(t *testing.T) {
	recipes := recipesOfMakefile(t)
	for _, p := range append(ciPlan(change{files: []string{"cni/ipam.go"}}).all(), soakParts(0)...) {
		if _, ok := recipes[p.make[0]]; !ok {
			t.Errorf("the Makefile has no target %s", p.make[0])
		}
		for _, variable := range p.make[1:] {
			if len(withoutSelections([]string{variable})) > 0 {
				t.Errorf("the caller's environment could set %s for other parts", variable)
			}
		}
	}
	for target, recipe := range recipes {
		isCheck := strings.Contains(recipe, "$(RESULTS)") && target != "unit" && target != "bench"
		if isCheck && !slices.ContainsFunc(soakParts(0), func(p part) bool { return p.make[0] == target }) {
			t.Errorf("the soak lacks make %s", target)
		}
	}
}

func TestChangeHasThePackagesOfTheLastCommitThatChangedMoreThanPages(t *testing.T) {
	c := newCheckout(t)
	c.write("go.mod", "module example.com/m\n")
	for _, name := range []string{"early", "late", "new"} {
		c.write(name+"/a_test.go", "package "+name)
	}
	first := c.commit()
	c.write("early/a.go", "package early")
	second := c.commit()
	c.write("late/testdata/input", "")
	c.commit()
	c.write("early/README.md", "")
	c.commit()
	c.write("new/uncommitted.go", "package new")
	for revision, want := range map[string]string{"": second + " ./late ./new", first: first + " ./early ./late ./new"} {
		got, err := readChange(t.Context(), c.dir, revision)
		if text := got.base + " " + strings.Join(got.packages, " "); err != nil || text != want {
			t.Errorf("since %q: %s, %v, want %s", revision, text, err, want)
		}
	}
	if _, err := readChange(t.Context(), c.dir, "--output=x"); err == nil {
		t.Error("an option is taken for a revision")
	}
}
