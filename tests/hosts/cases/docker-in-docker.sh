# shellcheck shell=bash disable=SC2016,SC2154
# dockerd and shoald run containers with limits inside a privileged container.
# timeout: 900

# dockerd exits if a containerd that it starts takes over 15 s, which happens under emulation.
nest='cd /sys/fs/cgroup && mkdir init && echo $$ >init/cgroup.procs &&
  sed "s/[a-z]*/+&/g" cgroup.controllers >cgroup.subtree_control && cd / || exit
  echo "disabled_plugins = [\"cri\"]" >/run/containerd.toml
  containerd --config /run/containerd.toml --address /run/containerd.sock --root /var/lib/docker/containerd &
  until [ -S /run/containerd.sock ]; do sleep 1; done
  exec dockerd --containerd /run/containerd.sock --bridge=none --iptables=false'
# By exit status, so that a missing line points to our exec and not to the inner engine's attach.
inner='import /busybox.tar busybox >/dev/null && CLIENT run --rm --network none -m 32m busybox grep -qx 33554432 /sys/fs/cgroup/memory.max
  echo "status $?"'
image=(-v /opt/hosts/busybox.tar:/busybox.tar:ro "${debian[@]}")

docker run -d --name dockerd --privileged -m 400m -v /var/lib/docker "${image[@]}" sh -c "$nest" >/dev/null
await "dockerd answers" docker exec dockerd docker version
is "dockerd limits a container" "status 0" "$(docker exec dockerd sh -c "docker ${inner/CLIENT/docker}")" || docker logs -n 20 dockerd
docker rm -fv dockerd >/dev/null

# shoald makes room in its cgroup by itself.
client='shoal -H unix:///run/inner.sock'
docker run -d --name shoald --privileged -v /data "${image[@]}" shoald --data-root /data -H unix:///run/inner.sock >/dev/null
await "shoald answers" docker exec shoald sh -c "$client version"
is "shoald limits a container" "status 0" "$(docker exec shoald sh -c "$client ${inner/CLIENT/$client}")"

has "shoald refuses a data root on the container's overlay" "cannot hold containers" \
  "$(docker run --rm --privileged "${debian[@]}" timeout 60 shoald 2>&1)"
