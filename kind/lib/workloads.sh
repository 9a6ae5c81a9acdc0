# shellcheck shell=bash
# These functions build the images that pods run: Multus, nginx, and Kubernetes' components under the names
# that kubeadm expects.

# image_of_files NAME DIRECTORY INSTRUCTION... makes an image whose whole file
# system is DIRECTORY, with the given Dockerfile instructions.
image_of_files() {
  local name=$1 directory=$2 layer
  shift 2
  layer=$(tar -C "$directory" --numeric-owner -c . | docker import -)
  image_from "$layer" "$name" "$(mktemp -d "$BUILD_DIR/image.XXXXXX")" "$@"
}

# image_from BASE NAME CONTEXT INSTRUCTION... builds NAME on BASE and removes the CONTEXT directory. It uses
# the classic builder, because Debian's docker has no other.
image_from() {
  local base=$1 name=$2 context=$3
  shift 3
  printf '%s\n' "FROM $base" "LABEL $IMAGE_LABEL=true" "$@" >"$context/Dockerfile"
  DOCKER_BUILDKIT=0 docker build --tag "$name" "$context"
  rm -rf "$context"
}

# The Debian userland is one layer, which all images except the Multus image share.
userland_image() { image_of_files holdfast-userland "$(rootfs_of "$PACKAGES")"; }

nginx_image() {
  image_from holdfast-userland "$NGINX_IMAGE" "$(mktemp -d "$BUILD_DIR/image.XXXXXX")" \
    'STOPSIGNAL SIGQUIT' 'CMD ["nginx", "-g", "daemon off; error_log stderr;"]'
}

userland_nginx_image() {
  userland_image
  nginx_image
}

component_image_names() {
  kubeadm config images list --kubernetes-version "$(kubernetes_version)"
}

kubeadm() (exec -a kubeadm "$PROGRAMS/kubernetes" "$@")

# component_images builds the images of Kubernetes' components. They share one layer with all programs, so a
# node stores and unpacks the programs once. The control plane's manifests call a program by its name. CoreDNS
# and pause are the entrypoints of their images.
component_images() {
  local context name program
  context=$(mktemp -d "$BUILD_DIR/image.XXXXXX")
  mkdir "$context/bin"
  cp "$PROGRAMS"/{kubernetes,etcd,coredns} "$context/bin/"
  for program in kube-{apiserver,controller-manager,proxy,scheduler}; do ln -s kubernetes "$context/bin/$program"; done
  gcc -static -Os -s -o "$context/bin/pause" "$KIND_DIR/image/pause.c"
  image_from holdfast-userland holdfast-components "$context" 'COPY bin /usr/local/bin/'
  for name in $(component_image_names); do
    program=${name##*/}
    program=${program%%:*}
    case $program in
      coredns | pause) image_from holdfast-components "$name" "$(mktemp -d "$BUILD_DIR/image.XXXXXX")" "ENTRYPOINT [\"/usr/local/bin/$program\"]" ;;
      etcd | kube-*) docker tag holdfast-components "$name" ;;
      *) die "kubeadm asks for $name, and kind/lib/workloads.sh does not know how to make it" ;;
    esac
  done
}

# The image uses the same paths as the upstream Multus image, so that the chart works with either.
multus_workload_image() {
  local directory
  directory=$(mktemp -d "$BUILD_DIR/image.XXXXXX")
  chmod 755 "$directory"
  install -D -m 755 --target-directory "$directory/usr/src/multus-cni/bin" "$PROGRAMS"/{multus,multus-daemon,multus-shim}
  install -m 755 "$PROGRAMS/thin_entrypoint" "$directory/"
  image_of_files "$(multus_image)" "$directory" 'ENTRYPOINT ["/thin_entrypoint"]'
  rm -rf "$directory"
}

# images_for_pods prints the names of all images that pods run.
images_for_pods() {
  component_image_names
  echo "$NGINX_IMAGE"
  multus_image
}
