# `make help` lists what there is. Everything that is built lands in build/.
# Each recipe is one shell script that ends at its first failure.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.ONESHELL:
.DEFAULT_GOAL := help
.PHONY: help demo demo-down test ci soak soak-status soak-parts programs compile verify unit packages shuffle race e2e fuzz judge crash kind-up kind-down generate build image load clean

# The version that programs print: the last tag and what came after it.
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
IMAGE ?= holdfast:dev
BUILD := $(CURDIR)/build
BIN := $(BUILD)/bin
RESULTS := $(BUILD)/test
# sudo drops Go's usual directory from the PATH, and a user's own PATH may lack iptables and dockerd.
export PATH := $(PATH):/usr/local/go/bin:/usr/sbin:/sbin
export KUBECONFIG := $(BUILD)/kind/kubeconfig
# The version comes from above, and git may refuse another user's checkout.
# Paths and C are left out of all that is built, tests too: so each package of
# Kubernetes is compiled once for all of them, and not once for the programs
# and once for their tests.
export GOFLAGS := $(strip $(GOFLAGS) -buildvcs=false -trimpath)
export CGO_ENABLED := 0

DAILY := demo build generate unit verify packages sim e2e test ci

help: ## this list
	@awk -F ':.*## ' -v daily='$(DAILY)' '
	  /^[a-z0-9-]+:.*## / { order[++n] = $$1; line[$$1] = sprintf("  make %-16s %s\n", $$1, $$2) }
	  END {
	    print "Every day:"
	    for (i = 1; i <= split(daily, first, " "); i++) { printf "%s", line[first[i]]; delete line[first[i]] }
	    print "\nNow and then:"
	    for (i = 1; i <= n; i++) printf "%s", line[order[i]]
	  }' $(MAKEFILE_LIST)

demo: ## a StatefulSet keeps its addresses on a real cluster, from nothing
	@cat e2e/demo/intro.txt
	$(MAKE) --no-print-directory kind-up
	$(MAKE) --no-print-directory image
	$(MAKE) --no-print-directory load
	go run ./e2e/demo

demo-down: ## remove the cluster, its images and the docker daemon if the demo started it
	@kind/down --all

# tools/parts has the plans of these targets. Its parts are the targets below.
PARTS_TOOL = go -C tools build -o $(BIN)/parts ./parts; exec $(BIN)/parts

test: ## the tests of every package, the simulation and the basic scenarios, then one summary (15 min)
	@$(PARTS_TOOL) test

ci: ## what CI runs: test, verify, and the race detector and further scenarios for a change (25 min; BASE=main for several commits)
	@$(PARTS_TOOL) $(if $(BASE),-base '$(BASE)') ci

soak: ## before a release: all checks that have not passed on this commit (TIME=2h: begin no part after that, PARTS="race sim": run these)
	@$(PARTS_TOOL) $(if $(TIME),-for '$(TIME)') soak $(PARTS)

soak-status: ## which parts of the soak have passed on this commit
	@$(PARTS_TOOL) status

# The workflow of the soak has a job for each name.
soak-parts:
	@$(PARTS_TOOL) list

# The parts of `make test` share these programs, and two of them must not build one at the same time.
programs: kind-up
	@$(MAKE) --no-print-directory test-programs

# Compiles the tests of all packages, and links none.
compile:
	@for module in . tools; do GOGC=400 kind/huge-pages go -C $$module list -export -test ./... >/dev/null; done

verify: $(BIN)/staticcheck $(BIN)/shellcheck ## format, vet, lint, generated files, import tree
	@kind/huge-pages tools/verify $(RESULTS)/verify.json

# `verify` vets what these two build. Tests that wait for an API server leave the cores to
# others, so more packages and tests than cores run.
GOTESTSUM = kind/huge-pages $(BIN)/gotestsum --format pkgname --hide-summary skipped --jsonfile $(RESULTS)/$@$${run:-}.json -- -vet=off -ldflags='-s -w' -timeout 30m -p $$((2 * $$(nproc))) -parallel $$((2 * $$(nproc)))
# These take the longest, so they start first.
LONGEST = ./internal/manager ./agent/integration ./cmd/... ./agent/sim ./agent ./internal/install ./internal/feature/takeover ./internal/testing/apitest

unit: $(BIN)/gotestsum ## the tests of the product, for a change at work (3 min; the next run tests only changed packages; no root, no docker, installs nothing)
	@mkdir -p $(RESULTS)
	$(GOTESTSUM) -short $(LONGEST) ./agent/... ./cni/... ./crds/... ./internal/... ./lease/...

.PHONY: test-programs
test-programs: $(BIN)/gotestsum $(BIN)/etcd $(BIN)/kube-apiserver $(BIN)/helm $(BIN)/kubectl $(BIN)/prometheus $(BIN)/cosign $(BIN)/multus
	@tools/debian-packages

packages: test-programs ## the tests of every package, also those that install charts, run whole agents, or make network namespaces as root
	@mkdir -p $(RESULTS); failed=0
	$(GOTESTSUM) -count 1 $(LONGEST) ./... || failed=1
	cd tools && $(BIN)/gotestsum --format pkgname --jsonfile $(RESULTS)/tools.json -- -vet=off -count 1 ./... || failed=1
	exit $$failed

# Two runs at a time keep the cores busy, and meet in all that the host has only once.
shuffle: test-programs ## the tests of every package in random order, on busy cores (RUNS=10; ONLY=/cmd/ or WITHOUT=/cmd/ select packages; a failure prints its -test.shuffle)
	@mkdir -p $(RESULTS); failed=0
	packages=$$(go list $(LONGEST) ./... | grep -E '$(ONLY)' | grep -vE '$(or $(WITHOUT),^$$)')
	every_other() { local failed=0; for run in $$(seq $$1 2 $(or $(RUNS),10)); do $(GOTESTSUM) -count 1 -timeout 60m -shuffle on $$packages || failed=1; done; return $$failed; }
	every_other 2 &
	every_other 1 || failed=1
	wait $$! && exit $$failed

# The tests of the manual and the chart only read texts.
race: test-programs ## the tests of packages with the race detector, which needs a C compiler (PACKAGES=./lease/..., by default all; SHORT=yes: without the longest tests)
	@mkdir -p $(RESULTS)
	packages=$$(go list $(or $(PACKAGES),$(LONGEST) ./...) | grep -vE '/(docs|charts)$$')
	CGO_ENABLED=1 $(GOTESTSUM) -count 1 -timeout 60m -race $(if $(SHORT),-short) $$packages

# One process for each core plays runs.
.PHONY: sim
sim: $(BIN)/gotestsum ## whole clusters on one simulated clock, at their worst (SEEDS=1000 FROM=0, or SEED=n for one with its history; MODE=one or any, else both; FORBID=name fails the seeds that need this allowance)
	@mkdir -p $(RESULTS)
	$(if $(SEED),,SEEDS=$(or $(SEEDS),1000)) $(BIN)/gotestsum --format standard-verbose --jsonfile $(RESULTS)/sim.json -- -toolexec $(CURDIR)/tools/fixed-runtime -vet=off -count 1 -timeout 0 -run '^(TestSimulation$(if $(SEED)$(FORBID),,|TestSeedIsTheSameRunEachTime))$$' ./agent/sim

.PHONY: model
model: ## the lease protocol in every order of events, small scopes, by spin (several min; SHORT=yes: what fits one)
	@mkdir -p $(RESULTS)
	MODEL_RESULTS=$(RESULTS)/model.json model/check $(if $(SHORT),--short)

e2e: $(BIN)/gotestsum kind-up image load ## scenarios on the kind cluster, which stays for the next time (SHORT=yes: the basic ones, and others of EXTRA=3m stated time; SHARE=2/5: a fifth of all)
	@mkdir -p $(RESULTS)
	$(BIN)/gotestsum --format standard-verbose --jsonfile $(RESULTS)/e2e.json -- -tags e2e -vet=off -count 1 -p 1 -timeout 3h $(if $(SHORT),-short) ./e2e

# tools/guest boots the kernels of these suites of Debian: the oldest and the newest one that it offers.
SUITES ?= $(if $(SHORT),bookworm,bullseye trixie-backports)
GUEST_PLUGINS := $(BUILD)/_guest-plugins
IN_GUEST = HOLDFAST_PLUGINS=$(GUEST_PLUGINS) $(BIN)/gotestsum --format pkgname --jsonfile $(RESULTS)/$@-$$suite$${run:-}.json -- \
  -exec "$(CURDIR)/tools/guest $(BUILD)/_kernels/$$suite" -tags e2e -vet=off -ldflags='-s -w' -count 1 -p 1 -parallel 4
SHORT_KERNELS := WholeNetworks/(macvlan-on-802.3ad|ipvlan-on-active-backup|^vlan-on-nic|bridge)|UnderLoad/^bridge$$|TestBondTakesNoNICThatCarriesTheNodesVLAN

.PHONY: kernels kernels-plugins guest-plugins
kernels: $(BIN)/gotestsum guest-plugins ## VLANs, bonds and SR-IOV on Debian's oldest and newest kernel, in QEMU (as root; SHORT=yes: four networks on Debian 12's kernel; SUITES=trixie, RUN=Bond select)
	@mkdir -p $(RESULTS); failed=0; guests=()
	for suite in $(SUITES); do tools/debian-kernel $$suite $(BUILD)/_kernels/$$suite; done
	on_kernel() {
	  local suite=$$1 failed=0 run=
	  echo "Linux $$(basename $(BUILD)/_kernels/$$suite/lib/modules/*)"
	  $(IN_GUEST) -timeout 60m -run '$(or $(RUN),$(if $(SHORT),$(SHORT_KERNELS)))' ./e2e/kernels || failed=1
	  $(if $(SHORT),run=-packages; $(IN_GUEST) -timeout 60m -run '$(RUN)' ./cni/ifacer || failed=1)
	  return $$failed
	}
	for suite in $(SUITES); do { on_kernel $$suite 2>&1 | sed -u "/./!d; s/^/$$suite: /"; } & guests+=($$!); done
	for guest in "$${guests[@]}"; do wait $$guest || failed=1; done
	exit $$failed

kernels-plugins: $(BIN)/gotestsum $(BIN)/etcd $(BIN)/kube-apiserver guest-plugins ## the tests of cni/ifacer and cni/detect on the same kernels, and those of cmd/holdfast-cni on the oldest (as root)
	@mkdir -p $(RESULTS); failed=0; oldest=./cmd/holdfast-cni
	for suite in $(SUITES); do
	  tools/debian-kernel $$suite $(BUILD)/_kernels/$$suite
	  $(IN_GUEST) -timeout 60m -run '$(RUN)' ./cni/ifacer ./cni/detect $$oldest || failed=1
	  oldest=
	done
	exit $$failed

# A guest is too slow to compile. The tests of cmd/holdfast-cni expect this version.
guest-plugins:
	@tools/debian-packages
	mkdir -p $(GUEST_PLUGINS)
	go build -ldflags "-s -w -X main.version=v1.2.3" -o $(GUEST_PLUGINS)/ ./cmd/holdfast-cni
	for name in spiderpool coordinator ifacer holdfast-quiet; do ln -f $(GUEST_PLUGINS)/holdfast-cni $(GUEST_PLUGINS)/$$name; done
	go -C kind/programs build -ldflags "-s -w" -o $(GUEST_PLUGINS)/ github.com/containernetworking/plugins/plugins/{main/{bridge,host-device,ipvlan,macvlan,vlan},meta/{portmap,sbr}}

.PHONY: kind-test
kind-test: $(BIN)/gotestsum kind-up ## where kind/up gets its images from, with registries on loopback (as root, 5 min)
	@mkdir -p $(RESULTS)
	cd kind/test && $(BIN)/gotestsum --format standard-verbose --jsonfile $(RESULTS)/kind-test.json -- -vet=off -count 1 -timeout 60m -skip 'Manual|Demo' ./...

.PHONY: demo-test
demo-test: $(BIN)/gotestsum ## the demo, killed at six points and then run to its end (replaces the kind cluster)
	@mkdir -p $(RESULTS)
	cd kind/test && $(BIN)/gotestsum --format standard-verbose --jsonfile $(RESULTS)/demo-test.json -- -vet=off -count 1 -timeout 60m -run Demo ./...

.PHONY: manual
manual: $(BIN)/gotestsum ## the manual's commands of the tutorial, three guides, install, upgrade, takeover and uninstall, with a release of the last commit (replaces the kind cluster)
	@mkdir -p $(RESULTS)
	cd kind/test && $(BIN)/gotestsum --format standard-verbose --jsonfile $(RESULTS)/manual.json -- -vet=off -count 1 -timeout 60m -run Manual ./...

.PHONY: neighbours
neighbours: $(BIN)/gotestsum $(BIN)/etcd $(BIN)/kube-apiserver $(BIN)/helm $(BIN)/kubectl ## Holdfast beside real flannel, kube-router, Istio, CloudNativePG, Argo CD and Flux, with the oldest and newest Kubernetes and Helm (needs micromamba; replaces the kind cluster; RUN=ArgoCD or SKIP=ArgoCD select tests)
	@mkdir -p $(RESULTS)
	$(BIN)/gotestsum --format standard-verbose --jsonfile $(RESULTS)/neighbours.json -- -tags e2e -vet=off -count 1 -timeout 3h -run '$(RUN)' -skip '$(SKIP)' ./e2e/neighbours

.PHONY: conformance
conformance: demo ## Kubernetes' conformance tests of the network, with all pods on the default network, then on the underlay (15 min; 30 more with a cold Go cache; NETWORK=default or underlay for one, NETWORK=policies for Kubernetes' tests of NetworkPolicies)
	@RESULTS=$(RESULTS) e2e/conformance/run $(NETWORK)

fuzz: ## every fuzz target for TIME each (20s)
	@tools/fuzz $(TIME)

judge: ## plant each bug of mutants/seeds, and see that the simulation's judge catches it within SEEDS=200 (ONLY=keep: those whose names begin so)
	@go run ./mutants -json $(RESULTS)/judge.json $(if $(SEEDS),-seeds $(SEEDS)) $(ONLY)

LAST_RELEASE := $(BUILD)/_releases/$(lastword $(file <internal/testing/compat/releases.txt))
$(LAST_RELEASE)/holdfast-cni:
	rm -rf $(@D) $(@D).tree && mkdir -p $(@D).tree
	git archive $(notdir $(@D)) | tar --extract --directory $(@D).tree
	go -C $(@D).tree build -ldflags "-s -w" -o programs/ ./cmd/holdfast-agent ./cmd/holdfast-controller ./cmd/holdfast-cni
	mv $(@D).tree/programs $(@D) && rm -rf $(@D).tree

crash: build $(LAST_RELEASE)/holdfast-cni $(BIN)/etcd $(BIN)/kube-apiserver ## break eight real agents, three controllers and their API server at random (MINUTES=2 SEED=1)
	@mkdir -p $(RESULTS)
	go build -o $(BIN)/crash ./e2e/crash
	$(BIN)/crash -earlier $(LAST_RELEASE) -json $(RESULTS)/crash.json $(if $(MINUTES),-minutes $(MINUTES)) $(if $(or $(SEED),$(FROM)),-seed $(or $(SEED),$(FROM)))

.PHONY: bench bench-docs regression counts microbench
bench: build $(BIN)/etcd $(BIN)/kube-apiserver $(if $(QUICK),,$(BIN)/whereabouts $(BIN)/multus $(BIN)/helm) ## what a pod start costs beside the alternatives, as root (EXTENT=manual or goals for a short run, HOLDFAST=directory of another build, OUT=directory, PODS=1000 ROUNDS=5 LIMIT=2m PEER_LIMIT=5s IDLE=1m CROWD=10000, RESUME=yes after an interruption)
	@go build -o $(BIN)/bench ./bench
	$(BIN)/bench $(if $(QUICK),--quick --json $(RESULTS)/counts.json) $(if $(EXTENT),--extent $(EXTENT)) $(if $(HOLDFAST),--holdfast $(HOLDFAST)) $(if $(OUT),--out $(OUT)) $(if $(PODS),--pods $(PODS)) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(SYSTEMS),--systems $(SYSTEMS)) $(if $(SCENARIOS),--scenarios $(SCENARIOS)) $(if $(LIMIT),--limit $(LIMIT)) $(if $(PEER_LIMIT),--peer-limit $(PEER_LIMIT)) $(if $(IDLE),--idle $(IDLE)) $(if $(CROWD),--crowd $(CROWD)) $(if $(RESUME),--resume)
	$(if $(QUICK),exit 0)
	echo "==> figures and tables are in $(or $(OUT),build/bench); make bench-docs shows those of build/bench in docs/reference/performance.md"

regression: build $(LAST_RELEASE)/holdfast-cni $(BIN)/etcd $(BIN)/kube-apiserver $(BIN)/host-local $(BIN)/multus $(BIN)/helm ## the IPAM's times beside those of the last release, in turns: a quarter more fails, and so does a slow dual-stack pod or long probe (as root, on idle cores; ROUNDS=5)
	@go build -o $(BIN)/bench ./bench
	$(BIN)/bench --previous $(LAST_RELEASE) --systems holdfast,host-local --scenarios chain,plenty,scarce --extent goals --rounds $(or $(ROUNDS),5) --out $(BUILD)/regression --json $(RESULTS)/regression.json

# The page has its table between two marks. All others are in bench/tables.md.
bench-docs: ## put what `make bench` has found last into docs/reference/performance.md
	@test -s $(BUILD)/bench/manual.md || { echo "no run is fit for the manual: run make bench EXTENT=manual on an idle machine" >&2; exit 1; }
	sed -i -e '/^<!-- table -->$$/,/^<!-- end of table -->$$/{//!d}' -e '/^<!-- table -->$$/r $(BUILD)/bench/manual.md' docs/reference/performance.md
	cp $(BUILD)/bench/tables.md bench

counts: $(BIN)/etcd $(BIN)/kube-apiserver $(BIN)/helm $(BIN)/kubectl ## what is the same on any machine, judged: requests, failures and leaks of a few pods, the allocations of an ADD, the coordinator's netlink traffic among 10 and 250 pods (needs root), and the lookups of collector, survey and webhook among 64 and 2,560 pods
	@$(MAKE) --no-print-directory bench QUICK=yes
	go test -count 1 -v -run '^TestAddStaysWithinItsAllocations$$' ./agent
	LONG=yes go test -count 1 -v -run '^(TestCoordinatorStaysWithinItsNetlinkBudgets|TestPluginsStayWithinTheirSystemCalls)$$' ./cmd/holdfast-cni
	LONG=yes go test -count 1 -p 1 -v -run '^TestLookupsCostTheSameInALargeNamespace$$' ./internal/controller/admission ./internal/feature/dns ./internal/feature/backups ./internal/controller/gc ./internal/controller/pins
	LONG=yes go test -count 1 -v -run '^TestAffinityCostsTheSameInALargeCluster$$' ./internal/controller/admission

.PHONY: scale scale-controller
scale: $(BIN)/etcd $(BIN)/kube-apiserver ## what many agents cost an API server, and how it grows (AGENTS="100 300 1000" PODS=3000 RATE=100 REPLICAS=5000 IDLE=1m HOLDDOWN=1m)
	@go build -o $(BIN)/scale ./bench/scale
	$(BIN)/scale $(if $(AGENTS),--agents "$$(tr -s ' ' , <<<"$(strip $(AGENTS))")") $(if $(PODS),--pods $(PODS)) $(if $(RATE),--rate $(RATE)) $(if $(REPLICAS),--replicas $(REPLICAS)) $(if $(IDLE),--idle $(IDLE)) $(if $(HOLDDOWN),--hold-down $(HOLDDOWN))

scale-controller: build $(BIN)/etcd $(BIN)/kube-apiserver $(BIN)/helm ## the controller's memory and times in clusters of growing size, which fails if they grow faster (PODS=1500,15000,150000; the largest needs 16 GiB)
	@go run ./bench/elected $(if $(PODS),--pods $(PODS))

microbench: ## the hot paths with their allocations, ten times, for benchstat (into build/bench/micro.txt)
	@mkdir -p $(BUILD)/bench
	go test -run '^$$' -bench . -benchmem -count $(or $(COUNT),10) ./lease/... ./agent/journal ./internal/base/metrics ./internal/kube/ipblock ./internal/ipam/selection ./cni | tee $(BUILD)/bench/micro.txt

kind-up: ## start the kind cluster, or reuse it
	@kind/up

kind-down: ## delete the kind cluster, keep the images
	@kind/down

generate: ## API types to deepcopy, CRDs, the chart's copy of them, and the manual's pages about API and settings
	@crds/generate.sh
	rm -f charts/holdfast/crds/*.yaml
	cp crds/yaml/*.yaml charts/holdfast/crds/
	go -C tools run ./reference ../charts/holdfast/values.yaml ../crds/yaml ../docs/reference

.PHONY: pictures
pictures: $(BIN)/etcd $(BIN)/kube-apiserver $(BIN)/kubectl ## the manual's pictures of kubectl holdfast show, from its output beside real agents
	@PICTURES=$(CURDIR)/docs/pictures NO_COLOR= go test -count 1 -v -run '^TestPictures$$' ./cmd/kubectl-holdfast/internal/command

.PHONY: align
align: ## one version of each library in all Go modules of this repository: the highest that one of them has
	@go -C tools run ./align -w ..

# From another file system, Go would copy a program into its place, and later take half a copy as up to date.
build: ## the programs, static, into build/bin
	@mkdir -p $(BUILD)/_tmp
	GOTMPDIR=$(BUILD)/_tmp go build -ldflags "-s -w -X main.version=$(VERSION)" -o $(BIN)/ ./cmd/...

# The image has these reference plugins. The release reads the same list.
PLUGINS := github.com/containernetworking/plugins
PLUGIN_LIST := internal/install/reference-plugins.txt

image: build ## the product's image, holdfast:dev
	@rm -rf $(BUILD)/image && mkdir -p $(BUILD)/image
	cp Dockerfile $(BIN)/holdfast $(BIN)/holdfast-agent $(BIN)/holdfast-controller $(BIN)/holdfast-cni $(BIN)/holdfast-multus $(BIN)/holdfast-node $(BUILD)/image/
	GOTMPDIR=$(BUILD)/_tmp go -C kind/programs build -ldflags "-s -w -X $(PLUGINS)/pkg/utils/buildversion.BuildVersion=$$(go -C kind/programs list -m -f '{{.Version}}' $(PLUGINS))" \
	  -o $(BUILD)/_reference-plugins/ $(addprefix $(PLUGINS)/plugins/,$(strip $(file <$(PLUGIN_LIST))))
	cp -r $(BUILD)/_reference-plugins $(BUILD)/image/cni
	DOCKER_BUILDKIT=0 docker build --tag $(IMAGE) $(BUILD)/image >$(BUILD)/image.log 2>&1 || { cat $(BUILD)/image.log >&2; exit 1; }

load: ## copy the image into the cluster's nodes
	@kind/load $(IMAGE)

.PHONY: release vulnerabilities
release: $(BIN)/helm $(if $(SIGN),$(BIN)/cosign) ## images, chart, kubectl-holdfast and notes of a version, in build/release, without docker (VERSION=0.6.0, REGISTRY=registry.example/team to push there, PUSH=no to only name it, SIGN=cosign.key, ARCH=amd64 for one platform, URL=where files will be downloaded from)
	@go -C tools build -o $(BIN)/release ./release
	$(BIN)/release -helm $(BIN)/helm -out $(BUILD)/release -version '$(VERSION)' -registry '$(REGISTRY)' $(if $(filter no,$(PUSH)),-no-push) -url '$(URL)' -arch '$(ARCH)' -cosign $(BIN)/cosign -sign '$(SIGN)'

vulnerabilities: ## govulncheck on all programs of a release, Multus and the plugins too (VULNDB=file:///directory for a copy of the database)
	@go -C tools build -o $(BIN)/release ./release
	$(BIN)/release -scan '$(or $(VULNDB),https://vuln.go.dev)'

clean: ## remove what was built here, but not the cluster (demo-down does)
	@rm -rf $(BUILD)/_tmp $(BUILD)/test $(BUILD)/image $(BUILD)/release
	find $(BIN) -maxdepth 1 -type f -delete 2>/dev/null || true

# Tools, each from the module that pins it.
$(BIN)/gotestsum: tools/go.mod tools/go.sum
	@echo "==> Building gotestsum"
	go -C tools build -o $@ gotest.tools/gotestsum && touch $@

$(BIN)/staticcheck: tools/go.mod tools/go.sum
	@echo "==> Building staticcheck (usually 20 s)"
	go -C tools build -o $@ honnef.co/go/tools/cmd/staticcheck && touch $@

$(BIN)/shellcheck:
	@tools/shellcheck $(BIN)

$(BIN)/prometheus:
	@tools/prometheus $(BIN)

$(BIN)/cosign:
	@tools/cosign $(BIN)

.PHONY: api-server
api-server: $(BIN)/etcd $(BIN)/kube-apiserver ## the programs that some tests start, see internal/testing/apitest

# `make kind-up` builds them too, where it compiles Kubernetes.
$(BIN)/etcd $(BIN)/kube-apiserver &:
	@kind/api-server

# What Holdfast is measured against.
$(BIN)/whereabouts $(BIN)/nodeslicecontroller $(BIN)/host-local &: bench/modules/whereabouts/go.mod kind/programs/go.mod
	@echo "==> Building Whereabouts and host-local (usually 1 min)"
	mkdir -p $(BIN)
	cd kind/programs && go build -ldflags "-s -w" -o $(BIN)/ github.com/containernetworking/plugins/plugins/ipam/host-local
	cd $(CURDIR)/bench/modules/whereabouts
	whereabouts=github.com/k8snetworkplumbingwg/whereabouts
	go build -ldflags "-s -w" -o $(BIN)/nodeslicecontroller $$whereabouts/cmd/nodeslicecontroller
	go build -ldflags "-s -w" -o $(BIN)/whereabouts $$whereabouts/cmd
	rm -rf $(BIN)/whereabouts-crds && mkdir $(BIN)/whereabouts-crds
	install -m 644 "$$(go list -m -f '{{.Dir}}' $$whereabouts)"/doc/crds/$${whereabouts##*/}.cni.cncf.io_*.yaml $(BIN)/whereabouts-crds/

# The other programs of the benchmark's whole chain.
$(addprefix $(BIN)/,multus multus-shim multus-daemon thin_entrypoint macvlan ptp) &: kind/programs/go.mod
	@echo "==> Building Multus, macvlan and ptp"
	mkdir -p $(BIN)
	cd kind/programs && go build -ldflags "-s -w" -o $(BIN)/ github.com/containernetworking/plugins/plugins/main/{macvlan,ptp} gopkg.in/k8snetworkplumbingwg/multus-cni.v4/cmd/{multus,multus-shim,multus-daemon,thin_entrypoint}

$(BIN)/helm:
	@echo "==> Building helm (usually 3 min, with a warm Go cache 20 s)"
	mkdir -p $(BIN)
	cd kind/programs && go build -ldflags "-s -w" -o $(BIN)/ helm.sh/helm/v3/cmd/helm

# `make kind-up` replaces it with the one of a new cluster's nodes.
$(BIN)/kubectl:
	@echo "==> Building kubectl"
	mkdir -p $(BIN)
	cd kind/programs && go build -ldflags "-s -w" -o $(BIN)/ k8s.io/kubernetes/cmd/kubectl
