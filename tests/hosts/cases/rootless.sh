# shellcheck shell=bash disable=SC2154,SC2016
# debian: trixie
# boot: own
# timeout: 1500
# A user who logs in by ssh installs a rootless node. Its Compose project has limits, stops in order at a reboot, and returns
# without a login: first with a running daemon, then with a stopped one.
# shellcheck source=/dev/null
. /opt/hosts/login.sh

page() { curl -fsS --max-time 10 http://127.0.0.1:8080/; }
pid() { as_ann "shoal inspect -f '{{.State.Pid}}' shop-web-1"; }
check_limits() {
  is "the limits are in force" $'67108864\n50000 100000\n40' "$(cd "/sys/fs/cgroup$(cut -d: -f3 "/proc/$(pid)/cgroup")" && cat {memory,cpu,pids}.max)"
}
check_return() {
  await_seconds=300 await "the project returns without a login" page
  log_in
  is "each stop handler ran to its end" "$1" "$(as_ann 'shoal exec shop-web-1 grep -c stopped /data/log')"
  is "and only the first process was signalled" 0 "$(as_ann 'shoal exec shop-web-1 grep -c child /data/log')"
}

install_node() {
  has "root is refused" "without sudo" "$(shoal rootless install 2>&1)"
  mv /etc/subuid{,.saved}
  has "a missing condition has its fix" "sudo usermod --add-subuids" "$(as_ann shoal rootless install)"
  fails "and nothing is written" test -e ~ann/.config/systemd
  mv /etc/subuid{.saved,}
  succeeds "Ubuntu's AppArmor profile loads" apparmor_parser /usr/share/shoal/apparmor-profile
  succeeds "one command installs the node" as_ann shoal rootless install
  has "the daemon has that profile" shoald-rootless "$(cat "/proc/$(cat /run/user/1000/shoald.pid)/attr/current")"
  has "docker uses the context" name=rootless "$(as_ann "docker info -f '{{.SecurityOptions}}'")"
  succeeds "the doctor finds no error" as_ann shoal doctor
}

start_project() {
  cat >~ann/compose.yaml <<'END'
name: shop
services:
  web:
    image: busybox
    command:
      - sh
      - -c
      - |
        sh -c 'trap "echo child >>/data/log" TERM; while :; do sleep 1000 & wait; done' &
        trap 'sleep 3; echo stopped >>/data/log; exit' TERM
        httpd -p 80 -h /www; wait
    restart: unless-stopped
    stop_grace_period: 60s
    ports: ["8080:80"]
    volumes: ["data:/data"]
    mem_limit: 64m
    cpus: 0.5
    pids_limit: 40
volumes:
  data:
END
  succeeds "Compose starts a project" as_ann 'shoal import /opt/hosts/busybox.tar busybox && docker compose up -d'
  await "its port is published" page
  check_limits
  is "it reaches another host" hello "$(as_ann 'shoal exec shop-web-1 timeout 60 wget -qO- http://198.51.100.2/')"
}

replace_daemons() {
  local container daemon
  container=$(pid) daemon=$(cat /run/user/1000/shoald.pid)
  succeeds "the installation can be repeated" as_ann shoal rootless install
  is "which keeps the daemon" "$daemon" "$(cat /run/user/1000/shoald.pid)"
  has "but not with other data" "was installed with" "$(as_ann 'XDG_DATA_HOME=~/other shoal rootless install')"
  succeeds "the daemon restarts" as_ann 'systemctl --user restart shoald shoal-shutdown && systemctl --user stop shoald'
  is "the port works without a daemon" hello "$(page)"
  as_ann 'shoald >shoald.log 2>&1 &'
  await "plain shoald runs containers" as_ann 'shoal run --rm -m 32m busybox true'
  has "the installation notices it" "outside its unit" "$(as_ann shoal rootless install)"
  daemon=$(cat /run/user/1000/shoald.pid)
  kill "$daemon"
  await "it exits" test ! -e "/proc/$daemon"
  succeeds "the unit takes over" as_ann shoal rootless install
  is "the container ran throughout" "$container" "$(pid)"
}

case $boot in
1)
  add_user
  outside
  log_in
  install_node
  start_project
  replace_daemons
  reboot_host
  ;;
2)
  check_return 1
  check_limits
  succeeds "the daemon stops" as_ann systemctl --user stop shoald
  reboot_host
  ;;
3)
  check_return 2
  succeeds "the node is uninstalled" as_ann shoal rootless uninstall
  await "no process remains" bash -c '! pgrep -lu ann "shoal|pasta|passt|httpd"'
  is "nor a unit or context" default "$(as_ann 'find .config/systemd -name "shoal*"; docker context ls -q')"
  is "the volume is kept" 3 "$(grep -c stopped ~ann/.local/share/shoal/volumes/shop_data/_data/log)"
  as_ann 'mkdir -p .config/shoal && echo "{\"group\": \"users\"}" >.config/shoal/daemon.json'
  has "a failed start shows the daemon's error" 'remove the option "group"' "$(as_ann shoal rootless install)"
  ;;
esac
