# shellcheck shell=bash
# What a user does with a machine. `docker` is the stock CLI outside the guest.

# expect WHAT PATTERN COMMAND...: the pattern is matched against the exit code, a colon and the output.
expect() {
  local output code=0
  output=$("${@:3}" 2>&1 </dev/null) || code=$?
  # shellcheck disable=SC2053 # a pattern
  [[ $code:$output == $2 ]] || { echo "  FAILED: $1: $code:$output"; return 1; }
  echo "  ok: $1"
}

docker() { timeout $((150 * SLOWDOWN)) "$DOCKER" "$@"; }
get() { curl -fsS -m 30 "http://127.0.0.1:$1/"; }
started() { docker ps -aq | sort | xargs "$DOCKER" inspect -f '{{.Id}} {{.State.StartedAt}} {{.State.Running}}'; }
has_tasks() { [ "$(docker service ls --format '{{.Replicas}}')" = "$1/$1" ]; }
host_page() { docker exec site wget -qO- http://host.docker.internal:9000/; }

prepare_laptop() {
  mkdir -p "$HOME/my site" "$WORK"/{image/bin,release}
  cp "$BASE/root/usr/bin/busybox" "$WORK/image/bin/"
  chroot "$WORK/image" /bin/busybox --install -s /bin
  "$WORK/image/bin/busybox" httpd -p 127.0.0.1:9000 -h "$HOME/my site"
  cp "$DEB" "$WORK/release/shoal_$(dpkg-deb -f "$DEB" Version)_amd64.deb"
  (cd "$WORK/release" && sha256sum -- *.deb >SHA256SUMS)
  make_key
}

# serves WHEN
serves() {
  echo "$1" >"$HOME/my site/index.html"
  wait_for get 8080
  wait_for get 8081
  expect "$1, the container serves the bind on localhost" "0:$1" get 8080
  expect "$1, the service serves the bind on localhost" "0:$1" get 8081
}

# deploy SOURCE: SOURCE is the user's name for the site's folder.
deploy() {
  rm -f "$HOME/my site/stopped"
  tar -C "$WORK/image" -c . | docker import - busybox >/dev/null
  docker run -d --name site --restart unless-stopped -p 8080:80 -v "$1:/www" -v notes:/notes busybox \
    sh -c 'trap "sleep 2; echo cleanly | tee /www/stopped >/notes/stopped; exit" TERM; httpd -f -h /www & wait' >/dev/null
  docker swarm init >/dev/null
  docker service create -d --no-resolve-image --name web --stop-grace-period 1s -p 8081:80 \
    --mount "type=bind,source=$1,target=/www" busybox httpd -f -h /www >/dev/null
  serves 'at first'
  expect 'host.docker.internal is the laptop' '0:at first' host_page
  expect 'a missing folder outside the shares is refused' '125:*shared*' docker run --rm -v /Volumes/usb:/x busybox true
}

pause_and_step_clock() {
  local before
  before=$(started)
  kill -STOP "$(cat "$WORK/qemu.pid")"
  sleep $((30 * SLOWDOWN))
  kill -CONT "$(cat "$WORK/qemu.pid")"
  as_root sh -ec 'date -s "+8 hours"; sleep 8; date -s "-8 hours"; sleep 8' >/dev/null
  serves 'after a pause and two clock steps'
  expect 'no container was restarted or replaced' "0:$before" started
  docker service scale -d web=2 >/dev/null
  expect 'the swarm still schedules tasks' '0:*' wait_for has_tasks 2
}

lima_first_start() {
  expect 'the first start' '0:*now shoal-machine*' shoal machine start --from "$WORK/release"
  expect 'status' '0:running' shoal machine status --format '{{.State}}'
  expect 'emulators are registered' '0:enabled*' shoal machine shell cat /proc/sys/fs/binfmt_misc/qemu-aarch64
  deploy "$HOME/my site"
  expect "containers' memory is limited" '0:[1-9]*' shoal machine shell cat /sys/fs/cgroup/containers.slice/memory.max
}

lima_upgrade() {
  local before daemon
  before=$(started) daemon=$(as_root cat /run/shoald.pid)
  mkdir -p "$WORK/broken"
  (cd "$WORK/broken" && head -c 100000 "$DEB" >shoal_9_amd64.deb && sha256sum -- *.deb >SHA256SUMS)
  expect 'a broken package is refused' '1:*nothing was changed*' shoal machine upgrade --from "$WORK/broken"
  expect 'upgrade' '0:*is running*' shoal machine upgrade --from "$WORK/release"
  expect 'the daemon was replaced' '1:' as_root test -e "/proc/$daemon"
  expect 'a repeated start' '0:*is running*' shoal machine start
  expect 'rm without a terminal only names the volumes' '1:*notes*--force*' shoal machine rm
  expect 'no container was restarted or replaced' "0:$before" started
}

lima_restart() {
  local disk=/mnt/lima-shoal-data
  expect 'stop' '0:*' shoal machine stop
  expect 'the container had time to stop' '0:cleanly' cat "$HOME/my site/stopped"
  touch "$WORK/no-mounts"
  NETWORK=192.168.77 expect 'no engine without the data disk' '1:*data disk is not mounted*' shoal machine start
  rm "$WORK/no-mounts"
  expect 'nothing was written in its place' '0:' as_root ls -A $disk
  as_root mount -t tmpfs empty $disk
  expect 'no engine on an empty disk' '1:*data is missing*' shoal machine start
  as_root sh -c "umount $disk && mount /dev/vdb $disk"
  expect 'no engine without the shared folder' '1:*shared folder*' as_root shoal-machine daemon
  as_root mount -t 9p -o trans=virtio share "$HOME"
  serves 'after late mounts and a new address'
  expect 'host.docker.internal has followed' '0:after late*' host_page
  expect 'the node has followed' '0:192.168.77.15' docker info -f '{{.Swarm.NodeAddr}}'
}

lima_replace() {
  expect 'rm --keep-data' '0:*' shoal machine rm --force --keep-data
  expect 'a new machine' '0:*' shoal machine start --from "$WORK/release"
  serves 'in the new machine'
  expect 'the volume has its data' '0:before the stop' docker exec site cat /notes/note
  expect 'rm' '0:*' shoal machine rm --force
  expect 'the context is gone' '0:default' docker context ls -q
}

test_lima() {
  lima_first_start
  pause_and_step_clock
  lima_upgrade
  docker exec site sh -c 'echo before the stop >/notes/note'
  lima_restart
  lima_replace
}

wsl_boot() {
  SHOAL_GZIP_LEVEL=1 deploy/machine/wsl-image "$DEB" "$WORK/shoal.wsl" "$BASE/root"
  mkdir "$WORK/wsl"
  tar -C "$WORK/wsl" --numeric-owner -xzf "$WORK/shoal.wsl"
  expect "WSL's configuration belongs to root" '0:0 644 0 644 ' stat --printf '%u %a ' "$WORK"/wsl/etc/wsl{,-distribution}.conf
  # WSL's kernel lacks the first module, and older ones also the second.
  echo 'install nft_fwd_netdev /bin/false' >"$WORK/wsl/usr/lib/modprobe.d/wsl.conf"
  echo 'install nft_fib_inet /bin/false' >"$WORK/wsl/usr/lib/modprobe.d/old.conf"
  sed -i '/^docker:/s/$/ann/' "$WORK/wsl/etc/group"
  make_disk "$WORK/wsl" "$WORK/wsl.img" /mnt/c
  rm -r "$WORK/wsl" "$WORK/shoal.wsl"
  boot 172.29.80 "$WORK/wsl.sock" "$WORK/wsl.img"
  export DOCKER_HOST=unix://$WORK/wsl.sock
  expect 'the engine is enabled' '0:enabled' as_root systemctl is-enabled shoald.service
  expect 'an old kernel is explained' '1:*nft_fib_inet*wsl --update*' as_root shoal-machine start
  as_root rm /usr/lib/modprobe.d/old.conf
  expect 'the engine starts once it has the module' '0:*' wait_for docker version
}

wsl_stop() {
  sleep infinity | { as_root shoal-machine hold || touch "$WORK/released"; } &
  wait_for as_root test -s /run/shoal-machine/holder
  expect 'stop' '0:*' as_root shoal-machine stop
  expect 'the container had time to stop' '0:cleanly' cat "$HOME/my site/stopped"
  expect "the pipe's server is released" '0:' wait_for test -e "$WORK/released"
  expect "only the user's firewall table remains in the shared kernel" '0:table inet shoal-user' as_root nft list tables
  # A terminated distribution loses its processes, mounts and /run, but not its links or the kernel's boot id.
  as_root sh -c 'pkill -KILL -x shoal-shim; findmnt -rno TARGET | grep /shoal/ | sort -r | xargs -r umount -l && rm -r /run/shoal'
  expect 'start' '0:*' as_root shoal-machine start
  serves 'after a restart in the same kernel'
}

test_wsl() {
  wsl_boot
  deploy 'C:\my site'
  expect "only WSL's own network is in its range" '0:1' as_root sh -c 'ip route | grep -c "^172\."'
  pause_and_step_clock
  wsl_stop
  power_off
  unset DOCKER_HOST
}
