package main

import (
	"fmt"
	"slices"
	"strings"
)

// part is one call of make.
type part struct {
	name string
	// make has the target and its variables.
	make []string
	// usesCluster is set if the part needs the kind cluster. For any other part, the cluster is paused.
	usesCluster bool
}

func makes(name string, args ...string) part { return part{name: name, make: args} }

func (p part) onCluster() part { p.usesCluster = true; return p }

func namesOf(parts []part) (names []string) {
	for _, p := range parts {
		names = append(names, p.name)
	}
	return names
}

// plan has the parts of one run.
type plan struct {
	// first runs alone, and builds the programs that the others share.
	first part
	// front runs one part after the other, and so does beside at the same time. The parts beside have the lowest
	// priority: they compute while those in front wait.
	front, beside []part
}

func testPlan() plan {
	return plan{
		first: makes("programs", "programs").onCluster(),
		front: []part{
			makes("e2e", "e2e", "SHORT=yes").onCluster(),
			makes("packages", "packages"),
		},
		beside: []part{
			makes("compile", "compile"),
			makes("sim", "sim", "SEEDS=40"),
		},
	}
}

// ciPlan has the parts of testPlan, the demo, and those that look closer at a change. What a change adds has a
// limit, however large the change is.
func ciPlan(c change) plan {
	p, base := testPlan(), "BASE="+c.base
	p.front[0].make = append(p.front[0].make, "EXTRA=80s", base)
	p.front = append(slices.Insert(p.front, 0, makes("demo", "demo").onCluster()),
		makes("race", "race", "SHORT=yes", "PACKAGES="+strings.Join(racePackages(c), " ")))
	p.beside = append(p.beside, makes("verify", "verify"), makes("model", "model", "SHORT=yes"))
	if slices.ContainsFunc(c.files, affectsLinks) {
		// A guest's clock counts instructions, so it can run in the background.
		p.beside = append(p.beside, makes("kernels", "kernels", "SHORT=yes"))
	}
	return p
}

// mostRacePackages is how many packages of a change CI tests with the race detector. The soak tests all.
const mostRacePackages = 3

// racePackages returns the protocol, the journal, and the product's other packages with the most changed files.
func racePackages(c change) []string {
	others := slices.DeleteFunc(slices.Clone(c.packages), func(p string) bool {
		top, _, _ := strings.Cut(strings.TrimPrefix(p, "./"), "/")
		return p == "./agent/journal" || !slices.Contains([]string{"agent", "cmd", "cni", "crds", "internal"}, top)
	})
	return append([]string{"./lease/...", "./agent/journal"}, others[:min(len(others), mostRacePackages)]...)
}

// affectsLinks reports whether a file is part of the plugins, of the rendering of networks, or of their tests in guests.
func affectsLinks(file string) bool {
	prefixes := []string{"cni/", "cmd/holdfast-cni/", "internal/controller/multus/", "internal/testing/linktest/", "e2e/kernels/", "tools/guest", "tools/debian-kernel"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(file, prefix) })
}

// soakParts returns all checks that there are. Each part takes less than partLimit on two cores, and needs no
// other part. The seed is where the searches begin.
func soakParts(seed uint32) []part {
	from := fmt.Sprint("FROM=", seed)
	parts := []part{
		makes("verify", "verify"),
		makes("packages", "packages"),
		makes("race", "race", "LONG=yes"),
		makes("shuffle-commands", "shuffle", "RUNS=2", "ONLY=/cmd/"),
		makes("shuffle-others", "shuffle", "RUNS=2", "WITHOUT=/cmd/"),
		makes("counts", "counts"),
		makes("regression", "regression"),
		makes("sim", "sim", "SEEDS=1000", from),
		makes("model", "model"),
		makes("fuzz", "fuzz", "TIME=20s"),
		makes("crash", "crash", "MINUTES=4", from),
		makes("kernels", "kernels"),
		makes("kernels-plugins", "kernels-plugins"),
		makes("judge", "judge"),
		makes("demo", "demo-test").onCluster(),
	}
	for _, share := range shares(7) {
		parts = append(parts, makes("e2e-"+share[:1], "e2e", "SHARE="+share).onCluster())
	}
	neighbours := func(name, selection string) part {
		return makes("neighbours-"+name, "neighbours", selection).onCluster()
	}
	return append(parts,
		makes("conformance-default", "conformance", "NETWORK=default").onCluster(),
		makes("conformance-underlay", "conformance", "NETWORK=underlay").onCluster(),
		makes("conformance-policies", "conformance", "NETWORK=policies").onCluster(),
		makes("kind-test", "kind-test").onCluster(),
		makes("manual", "manual").onCluster(),
		neighbours("oldest", "RUN=OldestKubernetes"),
		neighbours("newest", "RUN=NewestKubernetes"),
		neighbours("argocd", "RUN=ArgoCD"),
		neighbours("others", "SKIP=OldestKubernetes|NewestKubernetes|ArgoCD"),
	)
}

// shares returns the texts "1/n" to "n/n", for n up to 9.
func shares(n int) (texts []string) {
	for i := range n {
		texts = append(texts, fmt.Sprintf("%d/%d", i+1, n))
	}
	return texts
}
