#!/bin/sh
# SSHD KEY SHOAL SOCKET: runs an sshd in a new mount namespace, where `docker` is SHOAL and the usual socket is SOCKET.
set -eu
for kind in mnt net; do
  [ "$(readlink /proc/self/ns/$kind)" != "$(readlink "/proc/$PPID/ns/$kind")" ] || { echo "needs its own $kind namespace" >&2; exit 1; }
done
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -m 755 /run/sshd /run/home /run/bin
ln -s "$3" /run/bin/docker
ln -s "$3" /run/bin/shoal
ln -s "$4" /run/docker.sock
printf '%s:*:%s:%s::/run/home:/bin/sh\n' root 0 0 sshd 100 100 >/run/passwd
printf '%s: files\n' passwd group shadow hosts >/run/nsswitch.conf
touch /run/shadow
for file in passwd shadow nsswitch.conf; do mount --bind /run/$file /etc/$file; done
exec "$1" -D -e -f /dev/null -h "$2" -o "AuthorizedKeysFile=$2.pub" -o StrictModes=no -o SetEnv=PATH=/run/bin:/usr/bin:/bin -o LogLevel=FATAL
