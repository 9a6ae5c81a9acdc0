# shellcheck shell=bash
# These functions install and start a docker engine that can run privileged containers, even on a host that
# withholds CAP_SYS_RESOURCE.

DOCKERD_PID_FILE=$BUILD_DIR/dockerd.pid
NARROW_RUNTIME=/usr/local/sbin/holdfast-narrow-runtime
CAP_SYS_RESOURCE_BIT=24

docker_answers() { docker info >/dev/null 2>&1; }

# need PROGRAM PACKAGE... prints Debian's packages of a missing program, or on a host without apt-get its name.
need() {
  command -v "$1" >/dev/null && return
  if has_apt; then echo "${@:2}"; else echo "$1"; fi
}

has_apt() { command -v apt-get >/dev/null; }

# missing_for_docker prints what this host still needs to run a cluster.
missing_for_docker() {
  docker_answers || { need dockerd docker.io && need docker docker.io; } | uniq
  need iptables iptables
  need ip iproute2
  need jq jq
  need script bsdutils
}

# missing_for_images prints what this host still needs to build images.
missing_for_images() {
  need mmdebstrap mmdebstrap debian-archive-keyring
  need gcc gcc libc6-dev
  need pkg-config pkg-config
  pkg-config --exists libseccomp 2>/dev/null || echo libseccomp-dev
}

install_packages() {
  local packages=("$@")
  export DEBIAN_FRONTEND=noninteractive
  # After an interrupted installation, apt-get refuses to work until dpkg has finished it.
  dpkg --configure --pending || true
  apt-get update -q
  # From Debian 13 on, the client is a package of its own, which docker.io only recommends.
  if [[ " $* " == *' docker.io '* && $(LC_ALL=C apt-cache depends docker.io) == *'Recommends: docker-cli'* ]]; then
    packages+=(docker-cli)
  fi
  apt-get install -q -y --fix-broken --no-install-recommends --no-remove "${packages[@]}"
}

# ensure_packages LIST installs the packages that the function LIST prints.
ensure_packages() {
  local packages
  read -ra packages <<<"$("$1" | tr '\n' ' ')"
  ((${#packages[@]} == 0)) && return
  has_apt || die "this host has no apt-get, so install these yourself and run this again: ${packages[*]}"
  step '20 s' "Installing ${packages[*]}" install_packages "${packages[@]}"
}

ensure_docker() {
  if docker_answers; then
    check_runtime
    return
  fi
  step '5 s' 'Starting the docker daemon' start_docker
}

# check_runtime fails if the host needs narrow-runtime and the running daemon was started without it.
check_runtime() {
  if ! may_set_resources && [[ $(docker info --format '{{.DefaultRuntime}}') != narrow ]]; then
    die 'this host withholds CAP_SYS_RESOURCE, and the running docker cannot start nodes without it: stop that daemon and run this again'
  fi
}

start_docker() {
  if [[ -d /run/systemd/system ]] && may_set_resources; then
    rm -f "$DOCKERD_PID_FILE"
    systemctl start docker
  else
    forget_dead_daemon
    start_dockerd_by_hand
  fi
  await_docker
}

# forget_dead_daemon removes the pid files of a killed daemon. If the pid has been reused, dockerd would
# mistake that process for a dockerd or for its containerd, and wait for it in vain.
forget_dead_daemon() {
  forget_unless_running /var/run/docker.pid dockerd
  forget_unless_running /var/run/docker/containerd/containerd.pid containerd
}

forget_unless_running() {
  local file=$1 program=$2
  [[ -f $file ]] || return 0
  process_runs "$(cat "$file")" "$program" || rm -f "$file"
}

# process_runs PID PROGRAM succeeds if PID is running PROGRAM. It checks the executable, because a zombie
# still has a pid and a name.
process_runs() { [[ $(readlink "/proc/$1/exe") == */$2* ]]; }

start_dockerd_by_hand() {
  local flags=()
  if ! may_set_resources; then
    # The daemon gets a copy, because it may outlive this directory.
    install -m 755 "$KIND_DIR/narrow-runtime" "$NARROW_RUNTIME"
    flags=(--add-runtime "narrow=$NARROW_RUNTIME" --default-runtime narrow --oom-score-adjust 0)
  fi
  mkdir -p "$BUILD_DIR"
  setsid nohup dockerd "${flags[@]}" >"$BUILD_DIR/dockerd.log" 2>&1 </dev/null {LOCK}>&- &
  echo $! >"$DOCKERD_PID_FILE"
}

await_docker() {
  { set +x; } 2>/dev/null
  local deadline=$((SECONDS + 60))
  until docker_answers; do
    if ((SECONDS >= deadline)) || ! daemon_starts; then
      tail -n 20 "$BUILD_DIR/dockerd.log" || true
      die "dockerd does not start; its log is $BUILD_DIR/dockerd.log"
    fi
    sleep 0.3
  done
}

# daemon_starts fails if the dockerd that this script started has exited. It always succeeds if systemd starts
# the daemon, because the script then has no pid to check.
daemon_starts() {
  # At first the process is still the shell, setsid or nohup, so any executable counts.
  [[ ! -f $DOCKERD_PID_FILE ]] || process_runs "$(cat "$DOCKERD_PID_FILE")" ''
}

# may_set_resources succeeds if CAP_SYS_RESOURCE is in the bounding set (bit 24, see capabilities(7)).
may_set_resources() {
  local bounding
  bounding=$(awk '/^CapBnd:/ {print $2}' /proc/self/status)
  (((16#$bounding >> CAP_SYS_RESOURCE_BIT) & 1))
}

stop_own_docker() {
  [[ -f $DOCKERD_PID_FILE ]] || return 0
  local pid
  pid=$(cat "$DOCKERD_PID_FILE")
  if process_runs "$pid" dockerd; then
    kill "$pid"
    while process_runs "$pid" dockerd; do sleep 0.2; done
  fi
  rm -f "$DOCKERD_PID_FILE"
}

# Every kubelet, containerd and systemd of every node holds inotify instances,
# and the default of 128 is shared by all containers of a host.
raise_inotify_limits() {
  raise fs.inotify.max_user_instances 8192
  raise fs.inotify.max_user_watches 524288
}

raise() {
  local name=$1 wanted=$2 file=/proc/sys/${1//.//}
  (($(cat "$file") >= wanted)) && return
  echo "$wanted" >"$file" || die "cannot set $name from here: on the host, run: sysctl -w $name=$wanted"
}
