# shellcheck shell=bash
# Runs its arguments, followed by the socket's URL, as an ordinary user with a delegated cgroup and a runtime directory in memory.
set -eu
cd "$NODE_DIR"
mkdir etc xdg
printf '%s\n' root:x:0:0::/root:/bin/sh "tester:x:20000:20000::$NODE_DIR:/bin/sh" >etc/passwd
echo tester:1000000:65536 | tee etc/subuid >etc/subgid
echo 'nameserver 10.99.0.254' >etc/resolv.conf
chown 20000:20000 .
mount -t tmpfs -o uid=20000,gid=20000,mode=700 tmpfs xdg
exec env -i PATH=/usr/sbin:/usr/bin /opt/harness/as-user "$NODE_DIR" "peerlab-$NODE_NAME-login" /opt setsid --fork --wait "$@" "unix://$NODE_SOCK"
