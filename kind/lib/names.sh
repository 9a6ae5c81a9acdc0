# shellcheck shell=bash
# shellcheck disable=SC2034 # the other files use these
# This file defines the names, versions and directories that the other files share.

KIND_DIR=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
ROOT_DIR=$(dirname "$KIND_DIR")
BUILD_DIR=$ROOT_DIR/build/kind
BIN_DIR=$ROOT_DIR/build/bin
LOG_DIR=$BUILD_DIR/log

CLUSTER=${KIND_CLUSTER:-holdfast}
KUBECONFIG_FILE=${KIND_KUBECONFIG:-$BUILD_DIR/kubeconfig${KIND_CLUSTER:+-$KIND_CLUSTER}}

# The second network simulates a data centre's network, and has the subnet of the pool in statefulset.md.
# Docker assigns addresses only from the first /24, so that no node gets an address of a pool. Clusters with
# different names share the network, as they would in a data centre.
UNDERLAY_NETWORK=holdfast-underlay
UNDERLAY_SUBNET=10.6.0.0/16
UNDERLAY_GATEWAY=10.6.0.1
UNDERLAY_NODE_RANGE=10.6.0.0/24
UNDERLAY_INTERFACE=ens192

# The cluster, the demo and the scenarios use these networks. No packet from or for them leaves the host.
TEST_NETWORKS=(10.6.0.0/15 10.9.0.0/16 10.66.0.0/15 10.68.0.0/16 10.77.0.0/16 10.78.0.0/16 10.96.0.0/16 10.120.0.0/13 10.128.0.0/12 10.150.0.0/16 10.244.0.0/15)
TEST_NETWORKS_V6=(fd00::/23)

# Every locally built image carries this label, so that kind/down can find it.
IMAGE_LABEL=dev.holdfast.kind

# The root file systems use this Debian release. Newer releases have a systemd (v257) that refuses cgroup v1,
# which CI sandboxes still mount.
DEBIAN_RELEASE=bookworm

# pinned MODULE prints the version that kind/programs pins.
pinned() { go -C "$KIND_DIR/programs" list -m -f '{{.Version}}' "$1"; }

# kind_module prints the directory of kind's source, in the module cache.
kind_module() {
  go -C "$KIND_DIR/programs" mod download sigs.k8s.io/kind
  go -C "$KIND_DIR/programs" list -m -f '{{.Dir}}' sigs.k8s.io/kind
}

kubernetes_version() { pinned k8s.io/kubernetes; }

# The nodes also tag this image as nginx, the name that pods use. The host's docker does not, because a user
# may have another nginx image there.
NGINX_IMAGE=holdfast-nginx
multus_version() { pinned gopkg.in/k8snetworkplumbingwg/multus-cni.v4; }
multus_image() { echo "holdfast-multus:$(multus_version)"; }

# own_node_image prints the name of the locally built node image. The name contains a hash of all inputs, so
# that a change builds a new image.
own_node_image() {
  echo "holdfast-node:$(kubernetes_version)-$(image_inputs | sha256sum | cut -c1-12)"
}

image_inputs() {
  find "$KIND_DIR/programs" "$KIND_DIR/image" -type f -print0 | LC_ALL=C sort -z | xargs -0 cat
  cat "$KIND_DIR"/lib/{binaries,rootfs,workloads,node-image}.sh
  go env GOVERSION GOARCH
}

# take_lock lets one script at a time change the cluster. The lock is released when the process exits, so a
# function that starts a daemon must close $LOCK in the daemon.
take_lock() {
  mkdir -p "$BUILD_DIR"
  exec {LOCK}>"$BUILD_DIR/lock"
  flock --nonblock "$LOCK" || {
    echo '==> Waiting for another kind/up or kind/down to end'
    flock "$LOCK"
  }
  # A kind that was killed leaves its lock on the kubeconfig. Other programs may lock one of the user's.
  [[ -n ${KIND_KUBECONFIG:-} ]] || rm -f "$KUBECONFIG_FILE.lock"
}

# nodes [FLAG...] prints the names of the nodes. The flags are those of docker ps.
nodes() {
  docker ps --all --filter "label=io.x-k8s.kind.cluster=$CLUSTER" "$@" --format '{{.Names}}' | LC_ALL=C sort
}
