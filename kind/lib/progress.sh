# shellcheck shell=bash
# These functions run steps, and print each step's title, usual duration and actual duration.

STEP=0
# These arrays map the command of each launched step to its pid, log file and start time.
declare -A WORKER LOG_OF STARTED
trap end_workers EXIT

# launch COMMAND... runs COMMAND in the background, with its output in a log. A later call of step with the
# same COMMAND waits for it. COMMAND runs in a subshell, so it cannot change the caller's variables. COMMAND
# is killed when the script exits.
launch() {
  local log
  STEP=$((STEP + 1))
  mkdir -p "$LOG_DIR"
  log=$LOG_DIR/$(printf '%02d' "$STEP")-$1.log
  (
    trap 'echo $SECONDS >"$log.end"' EXIT
    set -x
    "$@"
  ) >"$log" 2>&1 </dev/null &
  WORKER[$1]=$! LOG_OF[$1]=$log STARTED[$1]=$SECONDS
}

end_workers() {
  local worker
  for worker in "${WORKER[@]}"; do end_tree "$worker"; done
}

# end_tree PID kills a process and its descendants.
end_tree() {
  local children child
  read -ra children 2>/dev/null <"/proc/$1/task/$1/children" || true
  kill "$1" 2>/dev/null || true
  for child in "${children[@]}"; do end_tree "$child"; done
}

# step USUAL WHAT COMMAND... runs COMMAND as attempt does, and ends the script
# with the log's last lines when COMMAND fails.
step() {
  attempt "$@"
  ((STATUS == 0)) && return
  tail -n 40 "$LOG" >&2
  die "$2: failed; the whole log is in $LOG"
}

# attempt USUAL WHAT COMMAND... runs COMMAND, or waits for it if launch has started it. It prints the progress
# every 20 seconds, and sets LOG to the log file and STATUS to the exit status. COMMAND runs in the
# background, because bash would ignore `set -e` in a foreground command within a `||`. For the same reason,
# attempt and step must never be part of a `||`.
attempt() {
  local usual=$1 what=$2
  shift 2
  echo "==> $what (usually $usual)"
  [[ -n ${WORKER[$1]:-} ]] || launch "$@"
  LOG=${LOG_OF[$1]}
  watch_step "$1"
  STATUS=0
  wait "${WORKER[$1]}" || STATUS=$?
  unset "WORKER[$1]"
  local spent=$(($(cat "$LOG.end" || echo $SECONDS) - STARTED[$1]))
  if ((STATUS == 0)); then
    say "done in $spent s"
  else
    say "failed after $spent s"
  fi
}

watch_step() {
  local since=$SECONDS
  while kill -0 "${WORKER[$1]}" 2>/dev/null; do
    sleep 0.2
    ((SECONDS - since >= 20)) || continue
    since=$SECONDS
    say "... $((SECONDS - STARTED[$1])) s$(how_far)"
  done
}

# how_far prints the progress of the compilation, even while another step runs. `go build -v` logs each
# package that it begins, and build (binaries.sh) logs the total number.
how_far() {
  local step all since begun
  for step in "${!WORKER[@]}"; do
    read -r all since < <(sed -n 's/^packages to compile: \(.*\), from second /\1 /p' "${LOG_OF[$step]}") || continue
    begun=$(grep -cE '^[a-zA-Z0-9][^ :]*$' "${LOG_OF[$step]}") || true
    ((all >= 100 && begun > 0 && begun < all)) || continue
    echo ", $((100 * begun / all)) % compiled, about $(((SECONDS - since) * (all - begun) / begun / 60 + 1)) min left"
  done
}

say() { echo "    $*"; }

die() {
  echo "!!! $*" >&2
  exit 1
}
