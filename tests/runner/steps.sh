# shellcheck shell=bash
# Runs named steps, saves their output and times, and ends with what was slowest and what failed. Sourced after deploy/build-env.

shopt -s inherit_errexit
declare -A results=() seconds=()
steps=() failed=() interrupted='' running=''
[ ! -t 1 ] || [ -n "${NO_COLOR:-}" ] || export CARGO_TERM_COLOR=${CARGO_TERM_COLOR:-always}

# open_logs NAME: sets $logs to SHOAL_LOGS, or to a new directory beside those of the last 30 runs.
open_logs() {
  local runs=$SHOAL_CACHE/runs
  packages python3
  logs=${SHOAL_LOGS:-$runs/$(date -u +%Y%m%d-%H%M%S)-$1-$$}
  mkdir -p "$runs" "$logs"
  find "$runs" -mindepth 1 -maxdepth 1 -print0 | sort -z | head -z -n -30 | xargs -0 rm -rf
  # Steps add a line for each test that failed or leaked.
  : >"$logs/failures"
  export SHOAL_TEST_LOGS=$logs/hosts
}

# interrupt STATUS: stops the running step as Ctrl-C would, so that it can clean up.
interrupt() {
  interrupted=$1
  [ -z "$running" ] || kill -INT -- "-$running" 2>/dev/null || true
}

# run_step FUNCTION NAME. The status 77 means that this machine cannot run the step, which is no failure.
run_step() {
  local log=$logs/$2.log start=$SECONDS result=passed follower
  printf '\n== %s (%s so far)\n' "$2" "$(format_time $SECONDS)"
  : >"$log"
  # Job control gives each job a process group. The step writes to a file, because a process that it leaks would hold a pipe open.
  set -m
  (
    trap 'exit 130' INT
    "$1" "$2"
  ) </dev/null >>"$log" 2>&1 &
  running=$!
  tail -n +1 -f -s 0.1 --pid "$running" "$log" &
  follower=$!
  set +m
  [ -z "$interrupted" ] || interrupt "$interrupted"
  wait "$running" || if [ $? = 77 ]; then result='not run'; else result=FAILED; fi
  # A signal ends `wait` early.
  while kill -0 "$follower" 2>/dev/null; do wait "$follower" || true; done
  running=''
  [ -z "$interrupted" ] || result=interrupted
  [ "$result" != FAILED ] || failed+=("$2")
  results[$2]=$result seconds[$2]=$((SECONDS - start))
}

# run_steps FUNCTION NAME...: calls the function with each name, in a subshell and until its first failed command.
# It continues after a failure, unless the name ends with `!`. Never call it under `if`, `||` or `&&`: they turn off `set -e`.
run_steps() {
  local name
  steps+=("${@:2}")
  trap 'interrupt 129' HUP
  trap 'interrupt 130' INT
  trap 'interrupt 143' TERM
  for name in "${@:2}"; do
    [ -z "$interrupted" ] || break
    run_step "$1" "${name%!}"
    [[ $name != *! || ${results[${name%!}]} = passed ]] || break
  done
}

format_time() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

print_summary() {
  local name result=Passed
  printf '\n%-20s %-12s %6s\n' step result time
  for name in "${steps[@]%!}"; do
    printf '%-20s %-12s %6s\n' "$name" "${results[$name]:-not run}" "$(format_time "${seconds[$name]:-0}")"
  done
  printf '\nThe slowest steps and tests:\n'
  for name in "${!seconds[@]}"; do echo "$name ${seconds[$name]}"; done | python3 -B tests/runner/report.py slowest "$logs"
  printf '\nThe logs are in %s\n' "$logs"
  cat "$logs/failures"
  [ -z "$interrupted" ] || result=Interrupted
  [ ${#failed[@]} = 0 ] || result="FAILED (${failed[*]})"
  echo "$result after $(format_time $SECONDS)"
}

# Exits with 1 if a step failed, and with 128 plus the signal's number after an interruption.
finish() {
  # An interrupted test cannot remove its hosts.
  [ -z "$interrupted" ] || [ ! -e "$logs/before" ] || "$CARGO_TARGET_DIR/debug/shoal-test-host" clean
  print_summary | tee "$logs/summary"
  exit "${interrupted:-$((${#failed[@]} > 0))}"
}
