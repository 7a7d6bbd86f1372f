# shellcheck shell=bash
# Runs work beside the steps. A job that fails also fails the step that awaits it.

# The process group of each job that has not yet been awaited successfully.
declare -A running=()
trap stop_jobs EXIT

# Starts a job: start_job NAME COMMAND...
start_job() {
  # Job control gives the job a process group, so that a failed run can end all its processes.
  set -m
  (set +m; "${@:2}") </dev/null >"$WORK/$1.log" 2>&1 &
  set +m
  running[$1]=$!
}

is_started() { [ -n "${running[$1]:-}" ]; }

# Waits for a job, if it was started. Prints its output, and returns its exit code.
await_job() {
  local code=0 started=$SECONDS
  is_started "$1" || return 0
  wait "${running[$1]}" || code=$?

  cat "$WORK/$1.log"
  echo "-- the job $1 exited with code $code, after a wait of $((SECONDS - started)) s"
  [ "$code" = 0 ] || return "$code"
  unset "running[$1]"
}

stop_jobs() {
  local group
  for group in "${running[@]}"; do
    kill -- "-$group" 2>/dev/null || true
  done
}

# Runs a job's command with only the processor time that no test wants, so that the tests keep their timing.
when_idle() {
  chrt --idle --pid 0 "$BASHPID"
  # Cargo locks the build directory until its tests begin. A job that got the lock first would delay them.
  sleep 15
  "$@"
}
