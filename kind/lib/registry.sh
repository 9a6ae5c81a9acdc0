# shellcheck shell=bash
# These functions pull kind's node image and the pods' images from a registry.

# A registry must send its first response within ANSWER_LIMIT seconds, and a download may stall for
# SILENCE_LIMIT seconds. A download that makes progress has no time limit.
ANSWER_LIMIT=${ANSWER_LIMIT:-15}
SILENCE_LIMIT=${SILENCE_LIMIT:-60}

NGINX_STOCK_IMAGE=nginx:1.29
MULTUS_STOCK_IMAGE=ghcr.io/k8snetworkplumbingwg/multus-cni

# stock_node_image prints the node image that the pinned release of kind names
# as its default, with its digest.
stock_node_image() {
  local source
  source=$(kind_module)/pkg/apis/config/defaults/image.go
  mirrored "$(sed -n 's/^const Image = "\(.*\)"$/\1/p' "$source")"
}

# mirrored IMAGE prints the name by which to pull IMAGE: the name itself, or its path on KIND_REGISTRY. That
# path omits the digest, because `docker push` produces a new digest.
mirrored() {
  local image=$1
  if [[ -n ${KIND_REGISTRY:-} ]]; then
    image=${image%@*}
    case $image in
      *.*/*) image=${image#*/} ;;
      */*) ;;
      *) image=library/$image ;;
    esac
    image=$KIND_REGISTRY/$image
  fi
  echo "$image"
}

# host_obstacle prints why this host cannot run nodes of the stock image, if so.
host_obstacle() {
  if ! may_set_resources; then
    echo 'this host withholds CAP_SYS_RESOURCE'
    return
  fi
  case $(docker info --format '{{.CgroupVersion}}' 2>/dev/null) in
    2) ;;
    1) echo 'this host has cgroup v1, and the systemd of that image needs v2' ;;
    *) echo 'this docker is older than 20.10' ;;
  esac
}

# pull IMAGE downloads IMAGE. It fails, with the reason as its last line, when
# the registry refuses, does not answer, or stops sending.
pull() {
  { set +x; } 2>/dev/null
  local image=$1 output=$BUILD_DIR/pull.out worker status=0 last='' now since=$SECONDS limit=$ANSWER_LIMIT
  # Docker prints download progress only to a terminal, which script(1) provides.
  script --quiet --flush --return --command "docker pull $image" /dev/null >"$output" 2>&1 </dev/null &
  worker=$!
  while kill -0 "$worker" 2>/dev/null; do
    sleep 0.2
    now=$(pull_progress "$output") || true
    if [[ $now != "$last" ]]; then
      echo "$now"
      last=$now since=$SECONDS limit=$SILENCE_LIMIT
    elif ((SECONDS - since >= limit)); then
      kill "$worker"
      wait "$worker" || true
      echo "the registry has sent nothing for $limit s"
      return 1
    fi
  done
  wait "$worker" || status=$?
  if ((status == 0)); then echo "$image" >>"$BUILD_DIR/pulled"; fi
  tail -n 1 "$output" | tr -d '\r' | sed 's/^Error response from daemon: //'
  return "$status"
}

# pull_progress FILE prints the last progress line of `docker pull`, without control characters.
pull_progress() {
  LC_ALL=C grep -aoE '(Pulling|Downloading|Verifying|Extracting|Download complete|Pull complete)[ -~]*' "$1" | tail -n 1
}

# pull_nginx pulls nginx, and adds the programs that the demo and the e2e scenarios run in its pods.
pull_nginx() {
  local image
  image=$(mirrored "$NGINX_STOCK_IMAGE")
  pull "$image"
  image_from "$image" "$NGINX_IMAGE" "$(mktemp -d "$BUILD_DIR/image.XXXXXX")" \
    "RUN which ip ping ps curl || { apt-get -o Acquire::http::Timeout=10 update && \
      apt-get install --yes --no-install-recommends iproute2 iputils-ping procps curl; }"
}

pull_multus() {
  local image
  image=$(mirrored "$MULTUS_STOCK_IMAGE:$(multus_version)")
  pull "$image"
  image_from "$image" "$(multus_image)" "$(mktemp -d "$BUILD_DIR/image.XXXXXX")"
}
