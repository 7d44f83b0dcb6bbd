# shellcheck shell=bash disable=SC2034
# Sourced by the SELinux cases: makes the guest enforcing, and logs every denial.

sysctl -q kernel.printk_ratelimit=0
setenforce 1
dmesg -C
is "SELinux is enforcing" Enforcing "$(getenforce)"

confined=system_u:system_r:container_t:s0
shared=container_file_t:s0
# file_label PATH: its type and level.
file_label() { stat -c %C "$1" | cut -d: -f3-; }
process_label() { docker inspect -f '{{.ProcessLabel}}' "$1"; }
level_of() { process_label "$1" | cut -d: -f4-; }
# label_in DOCKER_ARGUMENT...: the label of the process that `docker run` or `docker exec` starts.
label_in() { docker "$@" cat /proc/self/attr/current 2>&1 | tr -d '\0'; }
# denials: those since the last call.
denials() { dmesg -c | grep -oE '(avc: +denied|op=security_).*' | sed -E 's/ (pid|ino)=[0-9]+//g' | sort -u; }
no_denials() { is "no denials: $1" "" "$(denials)"; }
# denied WHAT COMMAND...
denied() {
  no_denials "before the next check"
  has "$1" "Permission denied" "$("${@:2}" 2>&1)"
  denials >/dev/null
}
