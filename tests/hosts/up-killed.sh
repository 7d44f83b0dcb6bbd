# shellcheck shell=bash
# The steps of up_killed.py, which run on the laptop.

read -ra up <<<"shoal swarm up --from release $HOSTS"

# kill_at TEXT COUNT SECONDS: kills the command and its ssh processes, that long after it has printed TEXT that often.
kill_at() {
  local pid
  : >output
  setsid "${up[@]}" >output 2>&1 &
  pid=$!
  until [ "$(grep -c "$1" output)" -ge "$2" ] || ! kill -0 $pid; do sleep 0.02; done
  sleep "$3"
  kill -KILL -- -$pid
  wait $pid 2>/dev/null
  is "killed at \"$1\"" 137 $? || { cat output; return 1; }
}

form_despite_kills() {
  local n
  kill_at "copying shoal" 3 0.5 &&
    kill_at "installing shoal" 3 3 &&
    kill_at "creating the cluster" 1 0.02 &&
    kill_at "joining as a manager" 1 0.2 &&
    kill_at "probing the overlay" 1 0 &&
    "${up[@]}" || return
  is "the stock client sees three managers" "Ready Leader Ready Reachable Ready Reachable" \
    "$(docker --context swarm node ls --format '{{.Status}} {{.ManagerStatus}}' | sort | xargs)"
  succeeds "the sudo user reaches the daemon" docker -H ssh://admin@node3 version
  for n in 1 2 3; do
    is "node$n starts Shoal at boot, and has neither a temporary file nor a logged token" enabled \
      "$(ssh "root@node$n" 'systemctl is-enabled shoald; ls /var/cache | grep shoal-ssh; journalctl | grep SWMTKN')"
  done
}
