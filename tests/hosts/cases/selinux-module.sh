# shellcheck shell=bash disable=SC2016,SC2154 source=/dev/null
# The daemon adds its module to Debian's policy.
# debian: trixie
# kernel: security=selinux
# timeout: 2400
# boot: own

. /opt/hosts/selinux.sh
rm -r /var/lib/selinux/default
tar -C / -xf /opt/selinux/original-policy.tar
restorecon -R /etc/selinux /var/lib/selinux
load_policy
lacks "the policy is Debian's" shoal "$(semodule -l)"
denials >/dev/null
configure '{"selinux-enabled": true}'
has "a container is confined" "$confined:c" "$(label_in run --rm busybox)"
no_denials "the installation"
restart_daemon
is "the module is installed once" 1 "$(journalctl -q -u shoald | grep -c 'installing the SELinux policy module')"
