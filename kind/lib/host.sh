# shellcheck shell=bash
# These functions say what a host lacks, before anything is installed or compiled.

DOCKER_SETTINGS=/etc/docker/daemon.json

# check_host names all obstacles at once, so that nobody removes one only to meet the next.
check_host() {
  local obstacles
  obstacles=$(engine_obstacle && go_obstacle && root_obstacle)
  [[ -z $obstacles ]] || die "This host cannot run the cluster yet:"$'\n'"$obstacles"
}

# engine_obstacle asks only the program docker, so it needs no root. The pools' gateway is this host, and so the
# nodes' bridges have to be in its own network namespace.
engine_obstacle() {
  local instead='Use Docker Engine as root, on this host or in a Linux virtual machine.'
  command -v docker >/dev/null || return 0
  case $(timeout 10 docker version 2>&1) in
    *[Pp]odman*) say "- The program docker is podman, which lacks the networks and the firewall chain of Docker. $instead" ;;
    *'Docker Desktop'* | *docker/desktop/*) say "- Docker Desktop runs containers in its own virtual machine, whose networks this host cannot route. $instead" ;;
    *rootlesskit*) say "- This docker is rootless, and this host cannot route its networks. $instead" ;;
    *) docker_answers || command -v dockerd >/dev/null || ! has_package docker-ce-cli ||
      say "- Only Docker's client is installed, as with Docker Desktop, and no daemon answers. Install the package docker-ce." ;;
  esac
}

has_package() { [[ $(dpkg-query --show --showformat '${db:Status-Status}' "$1" 2>/dev/null) == installed ]]; }

# go_obstacle lets Go itself judge its version, because an older one may fetch the right one.
go_obstacle() {
  local wanted said where='Install it from https://go.dev/dl.'
  wanted=$(sed -n 's/^go //p' "$KIND_DIR/programs/go.mod")
  [[ -z ${SUDO_USER:-} ]] || where+=" If you have it, sudo has replaced your PATH: $(as_root)"
  if ! command -v go >/dev/null; then
    say "- Go $wanted or later is not on the PATH. $where"
  elif ! said=$(cd "$KIND_DIR/programs" && go list -m 2>&1); then
    say "- Go $wanted or later is needed, and $(command -v go) says: ${said##*$'\n'}"
    say "  $where"
  fi
}

root_obstacle() {
  [[ $(id -u) == 0 ]] ||
    say "- It needs root, also for a member of the group docker, to change the firewall and two sysctls: $(as_root)"
}

# shellcheck disable=SC2016 # the user's shell expands it
as_root() { echo 'sudo env "PATH=$PATH" make demo'; }

# check_daemon fails if ensure_firewall would, which runs only when the cluster is there.
check_daemon() {
  iptables --list-rules DOCKER-USER >/dev/null 2>&1 ||
    die "Docker has no chain DOCKER-USER in this host's iptables, and the cluster's two networks need it. The daemon" \
      "has to run on this host (see DOCKER_HOST and docker context ls), with \"firewall-backend\": \"iptables\" and" \
      "without \"iptables\": false in $DOCKER_SETTINGS."
  note_daemon_settings
}

# note_daemon_settings names the defaults of newer daemons that .github/prepare-runner changes.
note_daemon_settings() {
  local version
  version=$(docker version --format '{{.Server.Version}}')
  if [[ $version =~ ^[0-9]+ ]] && ((BASH_REMATCH[0] >= 28)) && ! jq -e '."allow-direct-routing"' "$DOCKER_SETTINGS" >/dev/null 2>&1; then
    echo "==> Docker $version drops packets between its networks. The demo sends none, but scenarios of make test may."
    say "For those, set \"allow-direct-routing\": true in $DOCKER_SETTINGS (28.2 or later), and restart docker."
  fi
  if [[ $(docker info --format '{{.DriverStatus}}') == *io.containerd.snapshotter* ]]; then
    echo "==> Docker keeps its images in containerd's store, with which this script has not run. If loading an image fails,"
    say "set \"features\": {\"containerd-snapshotter\": false} in $DOCKER_SETTINGS, and restart docker."
  fi
}

# hand_back lets the user of sudo read the kubeconfig, and go on building without root. The root file systems in
# build/kind keep their owners, because those end up in images.
hand_back() {
  [[ -n ${SUDO_UID:-} && $(stat --format %u "$ROOT_DIR") == "$SUDO_UID" ]] || return 0
  local directories=("$ROOT_DIR"/build{,/_tmp,/test,/bin,/kind})
  mkdir -p "${directories[@]}"
  chown --no-dereference --reference "$ROOT_DIR" "${directories[@]}" "$BIN_DIR"/* "$KUBECONFIG_FILE"
}
