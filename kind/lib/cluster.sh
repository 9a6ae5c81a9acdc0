# shellcheck shell=bash
# These functions create, restart, reuse and delete the cluster.

kind_program() { "$BIN_DIR/kind" "$@"; }
kubectl_program() { "$BIN_DIR/kubectl" --kubeconfig "$KUBECONFIG_FILE" "$@"; }

# cluster_is_usable succeeds if the cluster was created completely. kind does not record this, so
# renew_cluster writes a marker file with the nodes' names.
cluster_is_usable() {
  [[ -n $(nodes) && $(sed 1d "$(finished_mark)" 2>/dev/null) == "$(nodes)" ]]
}

reuse_cluster() {
  echo "==> Reusing the cluster $CLUSTER"
  if ! usual_node_images | grep -xF "$(head -n 1 "$(finished_mark)")" >/dev/null; then
    say 'Its node image is not the one of this source tree: kind/down, then kind/up renews it.'
  fi
  resume_nodes
  if [[ -n $(stopped_nodes) ]] && ! restart_nodes; then
    say 'They do not start again; a new cluster takes their place.'
    ensure_images
    renew_cluster
    return
  fi
  finish_cluster
}

# usual_node_images prints the images that a new cluster may be made of.
usual_node_images() {
  if [[ -n ${KIND_KUBERNETES:-} ]]; then
    older_node_image "$KIND_KUBERNETES"
  elif [[ -n ${KIND_NODE_IMAGE:-} ]]; then
    echo "$KIND_NODE_IMAGE"
  else
    stock_node_image
    own_node_image
  fi
}

restart_nodes() {
  echo '==> Starting the stopped nodes (usually 10 s)'
  start_nodes >"$LOG_DIR/start_nodes.log" 2>&1 </dev/null
}

renew_cluster() {
  if [[ -n $(nodes) ]]; then
    step '10 s' "Deleting what is left of another cluster $CLUSTER" delete_cluster
  fi
  step '60 s' "Creating the cluster $CLUSTER: one control plane, two workers" create_cluster
  [[ -n ${KIND_KUBERNETES:-} || $NODE_IMAGE == "$(own_node_image)" ]] || step '20 s' 'Loading nginx and Multus into the nodes' load_pod_images
  { echo "$NODE_IMAGE" && nodes; } >"$(finished_mark)"
  finish_cluster
}

load_pod_images() {
  kind_program load docker-image --name "$CLUSTER" "$NGINX_IMAGE" "$(multus_image)"
  local node
  for node in $(nodes); do name_nginx "$node"; done
}

finish_cluster() {
  [[ -x $BIN_DIR/kubectl ]] || step '1 s' 'Copying kubectl from a node' take_kubectl
  step '2 s' "Putting $UNDERLAY_SUBNET on $UNDERLAY_INTERFACE of every node" ensure_underlay
  step '5 s' 'Waiting for the API server' await_api
  step '1 s, 20 s after a restart' 'Waiting for nodes that have a network' await_nodes
}

finished_mark() { echo "$BUILD_DIR/cluster-$CLUSTER"; }

create_cluster() {
  rm -f "$(finished_mark)"
  kind_program create cluster --name "$CLUSTER" --image "$NODE_IMAGE" --config "$KIND_DIR/cluster.yaml" \
    --kubeconfig "$KUBECONFIG_FILE" --retain --verbosity 1
  local node
  for node in $(nodes); do
    # A starting docker daemon would otherwise restart the nodes with both networks connected (see
    # disconnect_node).
    docker update --restart no "$node"
    install_cni_plugins "$node"
  done
  take_kubectl
}

# take_kubectl copies kubectl from a node into build/bin, so that its version matches the cluster.
take_kubectl() {
  mkdir -p "$BIN_DIR"
  docker cp --follow-link "$CLUSTER-control-plane:/usr/bin/kubectl" "$BIN_DIR/kubectl.new"
  mv -f "$BIN_DIR/kubectl.new" "$BIN_DIR/kubectl"
}

# install_cni_plugins adds the missing CNI plugins to a node. The stock image has only the plugins that kind's
# own CNI needs.
install_cni_plugins() {
  local plugin
  for plugin in $(cni_plugins); do
    docker exec "$1" test -x "/opt/cni/bin/${plugin##*/}" || docker cp "$plugin" "$1:/opt/cni/bin/"
  done
}

stopped_nodes() { nodes --filter status=exited --filter status=created; }

# pause_nodes leaves the cluster of another checkout alone, which may be at work there.
pause_nodes() {
  cluster_is_usable || return 0
  nodes --filter status=running | xargs --no-run-if-empty docker pause >/dev/null
}

resume_nodes() { nodes --filter status=paused | xargs --no-run-if-empty docker unpause >/dev/null; }

# start_nodes returns an error status if a node does not start. A docker daemon that was killed at a bad
# moment can leave containers that neither run nor start.
start_nodes() {
  local node
  for node in $(stopped_nodes); do
    disconnect_node "$node"
    docker start "$node" || return
  done
  kind_program export kubeconfig --name "$CLUSTER" --kubeconfig "$KUBECONFIG_FILE"
}

await_api() {
  { set +x; } 2>/dev/null
  local deadline=$((SECONDS + 180))
  until kubectl_program get --raw /readyz >/dev/null 2>&1; do
    ((SECONDS < deadline)) || die "the API server is not ready after 180 s; look at: docker exec $CLUSTER-control-plane crictl ps -a"
    sleep 0.5
  done
  kubectl_program get nodes -o wide
}

# await_nodes waits for the nodes that have a CNI configuration, because only they can become Ready. A node
# that stays NotReady is not an error: the caller may be about to repair its network.
await_nodes() {
  local node
  for node in $(nodes); do
    docker exec "$node" sh -c 'ls /etc/cni/net.d/*.conf*' || continue
    kubectl_program wait --for=condition=Ready "node/$node" --timeout=60s || true
  done
}

# delete_cluster also works without the kind binary, because another clone of this repository may have created
# the cluster.
delete_cluster() {
  rm -f "$(finished_mark)"
  resume_nodes
  thaw_nodes
  if [[ -x $BIN_DIR/kind ]]; then
    kind_program delete cluster --name "$CLUSTER" --kubeconfig "$KUBECONFIG_FILE"
  else
    nodes | xargs docker rm --force --volumes
  fi
  remove_underlay_network
}

# thaw_nodes thaws the nodes' cgroups. With cgroup v1, a frozen process cannot be killed, and neither can its
# node. A kubelet that is killed while it changes a cgroup may leave that cgroup frozen.
thaw_nodes() {
  local id state
  for id in $(nodes | xargs --no-run-if-empty docker inspect --format '{{.Id}}'); do
    find /sys/fs/cgroup/freezer -path "*$id*" -name freezer.state 2>/dev/null |
      while read -r state; do echo THAWED >"$state"; done || true
  done
}
