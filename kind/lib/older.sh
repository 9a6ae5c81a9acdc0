# shellcheck shell=bash
# These functions derive a node image with an older Kubernetes from the locally built image. etcd, CoreDNS and
# containerd stay as they are.

# older_node_image VERSION prints the image's name, which changes with the inputs of the image.
older_node_image() {
  echo "holdfast-older-node:v$1-$({ image_inputs && cat "${BASH_SOURCE[0]}"; } | sha256sum | cut -c1-12)"
}

build_older_node_image() {
  local version=$1 programs names name container=holdfast-node-build-$$
  programs=$(conda_package kubernetes-server "$version")
  older_components_image "$programs"
  names=$("$programs/kubeadm" config images list --kubernetes-version "v$version")
  docker run --detach --name "$container" --privileged --entrypoint sleep "$(own_node_image)" infinity
  docker exec "$container" sh -c "rm /usr/bin/kubeadm /usr/bin/kubelet && echo v$version >/kind/version"
  docker cp "$programs/kubeadm" "$container:/usr/bin/"
  docker cp "$programs/kubelet" "$container:/usr/bin/"
  docker exec --detach "$container" containerd
  docker exec "$container" timeout 60 sh -c 'until ctr version >/dev/null 2>&1; do sleep 0.2; done'
  docker save holdfast-older-components |
    docker exec --interactive --privileged "$container" ctr --namespace k8s.io images import --all-platforms --no-unpack --digests -
  for name in $names; do
    docker exec "$container" ctr --namespace k8s.io images tag --force "$(image_behind "$name")" "$name"
  done
  docker exec "$container" pkill --exact containerd
  docker commit --change 'ENTRYPOINT ["/usr/local/bin/entrypoint", "/sbin/init"]' --change 'CMD []' "$container" "$(older_node_image "$version")"
  docker rm --force --volumes "$container"
}

# image_behind NAME prints which image of the node serves as the image that the older kubeadm calls NAME.
image_behind() {
  case $1 in
    */coredns:* | */pause:*) component_image_names | grep -F "${1%:*}:" ;;
    *) echo docker.io/library/holdfast-older-components:latest ;;
  esac
}

# older_components_image PROGRAMS builds the image of the control plane and kube-proxy. Older kubeadms pass
# experimental flags that today's etcd refuses, so a script removes them.
older_components_image() {
  local context
  context=$(mktemp -d "$BUILD_DIR/image.XXXXXX")
  cp "$1"/kube-{apiserver,controller-manager,scheduler,proxy} "$context/"
  cat >"$context/etcd" <<'SCRIPT'
#!/bin/sh
for flag; do
  shift
  case $flag in --experimental-*) ;; *) set -- "$@" "$flag" ;; esac
done
exec /usr/local/bin/etcd "$@"
SCRIPT
  chmod 755 "$context/etcd"
  image_from holdfast-components holdfast-older-components "$context" 'COPY kube-* etcd /usr/local/sbin/' \
    'ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
}
