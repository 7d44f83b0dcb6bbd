#!/bin/sh
# NAME DIRECTORY PROGRAMS SSHD SUDO KEY: makes new mount and UTS namespaces a server without Shoal, and runs its sshd.
# It has the users root, admin (sudo) and guest (sudo with a password), no package manager, and a stand-in for systemctl.
set -eu
for kind in mnt uts net; do
  [ "$(readlink /proc/self/ns/$kind)" != "$(readlink "/proc/$PPID/ns/$kind")" ] || { echo "needs its own $kind namespace" >&2; exit 1; }
done
umask 022
export PATH=/usr/sbin:/usr/bin:/sbin:/bin
echo "$1" >/proc/sys/kernel/hostname
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -p /run/sshd /run/systemd/system /run/test/host /run/test/programs /run/test/usr/bin /run/test/home "$2/data" "$2/etc" "$2/work"
mount --bind "$2" /run/test/host
mount --bind "$3" /run/test/programs
mount -t overlay -o "lowerdir=/etc,upperdir=$2/etc,workdir=$2/work" overlay /etc
cd /run/test
cp "$4" sshd
cp "$6" key
cp "$6.pub" key.pub
install -m 4755 "$5" usr/bin
mkdir usr/libexec
cp -r "${5%/bin/sudo}/libexec/sudo" usr/libexec
chmod -R a+rX usr key.pub

cat >usr/bin/systemctl <<'END'
#!/bin/sh
is_up() { /run/test/programs/shoal -H unix:///run/docker.sock version >/dev/null 2>&1; }
case " $* " in
*" is-active shoald"*) is_up ;;
*" is-"*) for unit; do :; done; [ -e "/run/test/$unit" ] ;;
*" show "*)
  pid=$(cat /run/shoald.pid 2>/dev/null)
  if [ -e "/proc/$pid/exe" ]; then printf 'MainPID=%s\nSubState=running\n' "$pid"; else printf 'MainPID=0\nSubState=dead\n'; fi
  ;;
*" restart --no-block "*) exec "$0" start shoald ;;
*"restart "*)
  pid=$(cat /run/shoald.pid 2>/dev/null) || exit 0
  kill "$pid"
  # Its program disappears before its last thread has released the data root's lock.
  while grep -qs '^State:.[^ZX]' "/proc/$pid"/task/*/status; do sleep 0.1; done
  exec "$0" start shoald
  ;;
*" start "*)
  is_up && exit
  umask 022
  cd /
  setsid /usr/local/bin/shoald -H unix:///run/docker.sock -H unix:///run/test/host/shoal.sock </dev/null >>/run/test/host/log 2>&1 &
  until is_up; do [ -e "/proc/$!/exe" ] || exit 1; sleep 0.1; done
  ;;
esac
END
chmod +x usr/bin/systemctl
# This hides the machine's own installation.
for program in shoal shoald docker; do mknod usr/bin/$program c 0 0; done
mount -t overlay -o lowerdir=/run/test/usr:/usr overlay /usr
for directory in /usr/local /opt /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs $directory; done
mount -t tmpfs -o mode=755,noexec tmpfs /var/cache
mkdir /var/lib/shoal
mount --bind host/data /var/lib/shoal

rm -rf /etc/shoal /etc/docker /etc/ufw /etc/shadow /etc/gshadow /etc/sudo* /etc/hosts
printf '%s:*:%s:%s::/run/test/home:/bin/sh\n' root 0 0 sshd 100 100 admin 1000 100 guest 1001 100 >/etc/passwd
printf '%s:x:%s:\n' root 0 users 100 >/etc/group
# systemd's module would report root as locked.
printf '%s: files\n' passwd group shadow hosts >/etc/nsswitch.conf
echo "127.0.0.1 localhost $1" >/etc/hosts
printf '%s\n' 'Defaults !fqdn' 'admin ALL=(ALL) NOPASSWD: ALL' 'guest ALL=(ALL) ALL' >/etc/sudoers
printf '%s required pam_permit.so\n' auth account session >/etc/pam.d/sudo
# A provider's image loads its firewall from this file.
mkdir -p /etc/iptables
iptables-save >/etc/iptables/rules.v4
install -m 666 /dev/null logins
echo 'echo >>/run/test/logins' >/etc/ssh/sshrc
echo 'Authorized use only' >banner
exec /run/test/sshd -D -e -f /dev/null -h /run/test/key -p 22 -p 2222 -o AuthorizedKeysFile=/run/test/key.pub -o Banner=/run/test/banner \
  -o LogLevel=ERROR
