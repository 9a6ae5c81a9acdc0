# shellcheck shell=bash
# These functions build the programs of a cluster. The programs are in one Go module, kind/programs, so they
# share one version of each library, and no library is compiled twice.

PROGRAMS=$BUILD_DIR/bin

PLUGINS=github.com/containernetworking/plugins/plugins
MULTUS=gopkg.in/k8snetworkplumbingwg/multus-cni.v4
CONTAINERD=github.com/containerd/containerd/v2

# The stock node image lacks most of the CNI plugins.
KIND=(sigs.k8s.io/kind
  "$PLUGINS"/{ipam/host-local,main/{bridge,ipvlan,loopback,macvlan,ptp,vlan},meta/{bandwidth,portmap,tuning}})
HELM=helm.sh/helm/v3/cmd/helm
MULTUS_PROGRAMS=("$MULTUS"/cmd/{multus,multus-daemon,multus-shim,thin_entrypoint})
NODE_PROGRAMS=(./kubernetes ./etcd ./coredns "$CONTAINERD"/cmd/{containerd,containerd-shim-runc-v2,ctr} sigs.k8s.io/cri-tools/cmd/crictl)

# Kubernetes' own packages are compiled without inlining, which takes a sixth less time. The libraries that
# Kubernetes shares with Holdfast are still inlined.
BUILD_FLAGS=(-trimpath -tags 'no_btrfs,no_devmapper,no_zfs,seccomp' -gcflags k8s.io/kubernetes/...=-l)

# build PACKAGE... compiles programs into build/kind/bin, with one go command, which keeps all
# cores busy. It first prints how many packages there are to compile, for how_far. The standard
# library is compiled while modules are downloaded.
build() {
  local turn
  mkdir -p "$PROGRAMS"
  cd "$KIND_DIR/programs" || return
  if [[ $CGO_ENABLED == 0 ]]; then
    # Concurrent builds would compile the same packages twice.
    exec {turn}>"$BUILD_DIR/compiler"
    flock "$turn"
    "$KIND_DIR/huge-pages" go build "${BUILD_FLAGS[@]}" net/http/pprof &
  fi
  # Go sends one request to the module proxy for each core, and these requests mostly wait, so GOMAXPROCS is
  # raised.
  echo "packages to compile: $(GOMAXPROCS=16 go list -deps "${BUILD_FLAGS[@]}" -f '{{if .Stale}}{{.ImportPath}}{{end}}' "$@" | grep -c .), from second $SECONDS"
  wait
  "$KIND_DIR/huge-pages" go build -v "${BUILD_FLAGS[@]}" -ldflags "-s -w $(versions)" -o "$PROGRAMS/" "$@"
}

# versions prints the linker flags that set the programs' versions. Without them, kubeadm and the kubelet
# refuse to work together, and helm rejects the API server.
versions() {
  local version minor package
  version=$(kubernetes_version)
  minor=${version#v*.}
  for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
    printf -- '-X %s.%s ' "$package" "gitVersion=$version" "$package" gitTreeState=clean "$package" gitMajor=1 "$package" "gitMinor=${minor%%.*}"
  done
  printf -- '-X %s=%s ' "$CONTAINERD/version.Version" "$(pinned "$CONTAINERD")" "$MULTUS/pkg/multus.version" "$(multus_version)"
}

export CGO_ENABLED=0
build_kind() { build "${KIND[@]}"; }
build_helm() { build "$HELM"; }
build_multus() { build "${MULTUS_PROGRAMS[@]}"; }
build_programs() { build "${KIND[@]}" "$HELM" "${MULTUS_PROGRAMS[@]}" "${NODE_PROGRAMS[@]}"; }
# runc is partly written in C.
build_runc() { CGO_ENABLED=1 build github.com/opencontainers/runc; }

# cni_plugins prints the paths of the CNI plugins.
cni_plugins() {
  local package
  for package in "${KIND[@]}"; do
    [[ $package != "$PLUGINS"/* ]] || echo "$PROGRAMS/${package##*/}"
  done
}

# publish PROGRAM [NAME] links a program into build/bin, where tests and users call it.
publish() {
  mkdir -p "$BIN_DIR"
  ln -f "$PROGRAMS/$1" "$BIN_DIR/${2:-$1}" 2>/dev/null || cp -f "$PROGRAMS/$1" "$BIN_DIR/${2:-$1}"
}
