# shellcheck shell=bash
# The scenarios of tests/kubernetes with systemd, cgroup v2, AppArmor, swap and ufw; then the cluster survives a reboot.
# only: named
# boot: own
# memory: 4096
# clock: slow
# timeout: 3600

# shellcheck disable=SC2034
await_seconds=300
for file in /opt/kubernetes/tests/{lifecycle,scenarios}.sh; do
  # shellcheck source=/dev/null
  . "$file"
done
read -ra scenarios </opt/kubernetes/scenarios

if [ "${boot:?}" = 1 ]; then
  fallocate -l 64M /swap && chmod 600 /swap && mkswap -q /swap
  succeeds "swap is on" swapon /swap
  succeeds "ufw is on" ufw --force enable
  systemctl --quiet enable ufw.service
  set_up && cluster_up "${scenarios[@]}" || return
  run_scenarios "${scenarios[@]}"
  web
  reboot_host
fi

# The control plane's stop timeout is 30 s.
at_most "milliseconds for the shutdown" 40000 "${shutdown_ms:?}"
await "a pod serves again after a reboot" prints "version 1" fetch 127.0.0.1:8080
await "the cluster is running" shoal kubernetes status
cluster_down
lacks "ufw has no rule for the bridge" kube-shoal "$(ufw show added)"
