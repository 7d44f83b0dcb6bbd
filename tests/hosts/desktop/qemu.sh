# shellcheck shell=bash
# One guest in qemu, with what both providers give it: a shared folder, forwarded listening ports, and the engine's socket.
# BASE is the output of ./base-image, and WORK a scratch folder.
SLOWDOWN=${SHOAL_SLOWDOWN:-4}

connect() { ssh -F "$WORK/ssh_config" "$@"; }
as_root() { connect guest "sudo ${*@Q}"; }
is_running() { [ -e "$WORK/qemu.pid" ]; }

# wait_for COMMAND...
wait_for() {
  local deadline=$((SECONDS + 150 * SLOWDOWN))
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "timed out: $*" >&2; "$@"; return; }
    sleep 2
  done
}

make_key() {
  ssh-keygen -q -t ed25519 -N '' -f "$WORK/key"
  echo "[127.0.0.1]:2222 $(cat "$BASE/root/etc/ssh/ssh_host_ed25519_key.pub")" >"$WORK/known_hosts"
  printf '%s\n' 'HostName 127.0.0.1' 'Port 2222' 'User ann' "IdentityFile $WORK/key" "UserKnownHostsFile $WORK/known_hosts" \
    "ControlPath $WORK/control" 'BatchMode yes' 'ConnectTimeout 60' 'StreamLocalBindUnlink yes' 'KexAlgorithms curve25519-sha256' \
    >"$WORK/ssh_config"
}

# make_disk ROOT FILE SHARE: adds a user, and a unit that does the provider's part of the boot. SHARE is mounted early, or empty.
make_disk() {
  local unit
  chroot "$1" useradd -m -s /bin/bash -p '*' ann
  install -D -m 644 "$WORK/key.pub" "$1/home/ann/.ssh/authorized_keys"
  printf '%s\n' 'Defaults !fqdn' 'ann ALL=(ALL) NOPASSWD: ALL' >"$1/etc/sudoers.d/ann"
  echo machine >"$1/etc/hostname"
  echo '127.0.0.1 localhost machine' >"$1/etc/hosts"
  echo 'nameserver 127.0.0.1' >"$1/etc/resolv.conf"
  # The second address on lo is that of WSL's DNS proxy.
  cat >"$1/etc/systemd/system/provider.service" <<END
[Unit]
Before=ssh.service shoald.service
[Service]
Type=oneshot
RemainAfterExit=yes
PassEnvironment=NETWORK
ExecStart=sh -ec 'ip link set eth0 up; ip address add \${NETWORK}.15/24 dev eth0; ip route add default via \${NETWORK}.2'
${3:+ExecStart=ip address add 10.255.255.254/32 dev lo}
${3:+ExecStart=mount --mkdir -t 9p -o trans=virtio share $3}
END
  ln -s ../provider.service "$1/etc/systemd/system/multi-user.target.wants/"
  # These only cost time under emulation.
  for unit in systemd-udevd{.service,-control.socket,-kernel.socket} systemd-{udev-trigger,logind,hwdb-update}.service {getty,timers}.target \
    {apparmor,ldconfig,e2scrub_reap,modprobe@}.service; do
    ln -sf /dev/null "$1/etc/systemd/system/$unit"
  done
  mke2fs -q -t ext4 -d "$1" "$2" 4G >/dev/null
}

# Like Lima and WSL, this sees only listening sockets.
forward_ports() {
  local port seen=' 22 '
  connect -n guest 'while ss -Hltn; do sleep 3; done' | while read -r _ _ _ port _; do
    port=${port##*:}
    [[ $seen == *" $port "* ]] || { connect -n -O forward -L "127.0.0.1:$port:127.0.0.1:$port" guest && seen+="$port "; }
  done
}

# boot NETWORK SOCKET DISK...: NETWORK is the first three numbers of the guest's address. HOME is shared.
boot() {
  local disk drives=()
  for disk in "${@:3}"; do drives+=(-drive "file=$disk,format=raw,if=virtio,cache=unsafe"); done
  LD_PRELOAD=/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1 NO_FAKE_STAT=1 FAKETIME="+0 x$(awk "BEGIN {print 1 / $SLOWDOWN}")" \
    qemu-system-x86_64 -nodefaults -display none -accel tcg -cpu Westmere,+rdrand -m 1536 -pidfile "$WORK/qemu.pid" \
    -serial "file:$LOGS/desktop.console" -kernel "$BASE/vmlinuz" -initrd "$BASE/initrd" "${drives[@]}" \
    -append "console=ttyS0 quiet no_timer_check tsc=reliable mitigations=off nokaslr norandmaps init_on_alloc=0 cryptomgr.notests nowatchdog NETWORK=$1" \
    -netdev "user,id=net,ipv6=off,net=$1.0/24,hostfwd=tcp:127.0.0.1:2222-:22" -device virtio-net-pci,netdev=net,romfile= \
    -virtfs "local,path=$HOME,mount_tag=share,security_model=none" </dev/null >"$LOGS/desktop.qemu" 2>&1 &
  wait_for connect -M -fN -L "$2:/run/docker.sock" guest
  forward_ports </dev/null >/dev/null 2>&1 &
}

# Without a shutdown, which is the worst that a provider's stop does.
power_off() {
  kill "$(cat "$WORK/qemu.pid")"
  wait_for test ! -e "$WORK/qemu.pid" -a ! -e "$WORK/control"
}
