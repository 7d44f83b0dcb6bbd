# shellcheck shell=bash disable=SC2016
# crun as the runtime, and remapped users with it and with the built-in runtime, under cgroup v2.
# boot: own

runtimes='"runtimes": {"crun": {"path": "/usr/bin/crun"}}'${more_settings:-}
configure "{$runtimes}"
is "crun makes containers" $'hi\n7' "$(output_of --runtime crun busybox sh -c 'echo hi; exit 7'; echo $?)"
docker run -d --name two --runtime crun -m 64m busybox sleep 1000 >/dev/null
is "exec by crun" 3 "$(docker exec two sh -c 'exit 3'; echo $?)"
is "a terminal by crun" /dev/pts/0 "$(docker exec -t two tty | tr -d '\r')"
is "its limit counts" 64MiB "$(docker stats --no-stream --format '{{.MemUsage}}' two | sed 's/.* //')"
docker rm -f two >/dev/null
is "no cgroup remains" "" "$(find /sys/fs/cgroup -type d -regextype egrep -regex '.*[0-9a-f]{64}.*')"

configure "{$runtimes, \"userns-remap\": \"default\"}"
for runtime in runc crun; do
  out=$(output_of --runtime "$runtime" -v "ids-$runtime":/v busybox sh -c \
    'touch /v/f /g; chown 5 /v/f; stat -c %u /bin/busybox /v/f /g; awk "{print \$1, \$3}" /proc/self/uid_map' | tr '\n' ' ')
  is "a user namespace by $runtime" "0 5 0 0 65536 " "$out"
  is "and its volume on the disk" 5 "$(stat -c %u "/var/lib/shoal/volumes/ids-$runtime/_data/f")"
done
