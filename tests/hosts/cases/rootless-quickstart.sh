# shellcheck shell=bash disable=SC2154
# debian: trixie
# boot: own
# clock: slow
# The quickstart passes for a user who logs in by ssh, and leaves nothing behind.
# shellcheck source=/dev/null
. /opt/hosts/login.sh

# The reboot unloads the kernel modules of root's daemon.
[ "$boot" != 1 ] || { add_user; reboot_host; }
quickstart=/opt/hosts/deploy/quickstart
has "without a login it says what is missing" "no cgroup is delegated" "$(setpriv --reuid ann --regid ann --clear-groups --reset-env $quickstart 2>&1)"
log_in
succeeds "the quickstart passes" as_ann $quickstart
succeeds "its cluster keeps running" as_ann shoal -H unix:///home/ann/.local/share/shoal-quickstart/n2/shoal.sock service ps web
succeeds "it is removed" as_ann $quickstart down
await "no process remains" bash -c '! pgrep -lu ann "shoal|httpd"'
is "nor a file or cgroup" "" "$(find ~ann /sys/fs/cgroup -name 'shoal-quickstart*')"
