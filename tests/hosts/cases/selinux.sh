# shellcheck shell=bash disable=SC2016,SC2154 source=/dev/null
# SELinux separates containers: the opt-in, labels, options and relabelling.
# debian: trixie
# kernel: security=selinux
# timeout: 2400

. /opt/hosts/selinux.sh
defer 'rm -rf /srv/se'
mkdir -p /srv/se/{old,one/sub,all,plain,big/z}
for dir in old one one/sub all plain; do echo "$dir" >"/srv/se/$dir/file"; done
# start NAME ARGUMENT...
start() { docker run -d --stop-signal KILL --name "$@" busybox sleep 10000 >/dev/null; }

has "a request for labels is not ignored silently" "set selinux-enabled" "$(start old -v /srv/se/old:/x -v /srv/se/one:/y:Z 2>&1)"
# As an earlier release left it.
rm /var/lib/shoal/selinux-allowed
configure '{"selinux-enabled": true}'
has "an upgrade asks for an opt-in" "touch /var/lib/shoal/selinux-allowed" "$(docker info 2>&1)"
is "and locks nobody out" old "$(output_of -v /srv/se/old:/x busybox cat /x/file)"
touch /var/lib/shoal/selinux-allowed
restart_daemon
has "the opt-in counts" name=selinux "$(docker info -f '{{.SecurityOptions}}')"
docker restart old >/dev/null
is "an existing container keeps its bind" old "$(docker exec old cat /x/file)"

ln -s /srv/se/plain /srv/se/one/link
start one -v /srv/se/one:/x:Z -v /srv/se/all:/all:z -v data:/data --tmpfs /t --ipc shareable --init \
  --health-cmd 'grep container_t /proc/self/attr/current' --health-interval 1h --health-start-period 10m --health-start-interval 1s
start two -v /srv/se/one:/x -v /srv/se/one/sub:/sub -v /srv/se/all:/all:z -v data:/data -v /srv/se/plain:/plain
level=$(level_of one)
has "a container has categories" "$confined:c" "$(process_label one)"
is "an exec has the same" "$(process_label one)" "$(label_in exec --privileged one)"
is_healthy() { [ "$(docker inspect -f '{{.State.Health.Status}}' one)" = healthy ]; }
await "a health check is confined" is_healthy
succeeds "it writes to all its mounts" docker exec one sh -ec 'for dir in / /x /x/sub /all /data /t /dev /dev/shm; do echo one >$dir/new; done
  touch /dev/mqueue/q; echo >>/etc/hosts; cat /etc/resolv.conf /etc/hostname; echo >/dev/stdout; echo >/proc/1/fd/1
  mkdir /data/dir; chown 5:5 /data/dir; mknod /null c 1 3; su -c true root; ping -c1 127.0.0.1; ps; df'
is "the labels on the host" "container_file_t:$level $shared var_t:s0" \
  "$(for file in one/sub/new all/new plain/file; do file_label /srv/se/$file; done | xargs)"
succeeds "another changes the shared files" docker exec two sh -ec 'echo two >>/all/new; echo two >>/data/new; touch /data/dir/file'
denied "a container is denied another's :Z directory" docker exec two cat /x/file
denied "and a directory in it" docker exec two cat /sub/new
denied "and a bind without a label" docker exec two touch /plain/new
denied "and the API socket" docker run --rm -v /run/docker.sock:/s "${debian[@]}" python3 -SIc \
  'import _socket; _socket.socket(_socket.AF_UNIX).connect("/s")'
succeeds "a server changes its user and listens in a volume" docker run --rm -v redis:/data -w /data "${debian[@]}" bash -ec \
  'chown redis .; setpriv --reuid redis python3 -SIc "
from _socket import *
server = socket(AF_UNIX); server.bind(\"socket\"); server.listen(); socket(AF_UNIX).connect(\"socket\")"'

is "a shared IPC namespace" one "$(output_of --ipc container:one busybox cat /dev/shm/new)"
is "a shared PID namespace" "$(process_label one)" "$(label_in run --rm --pid container:one busybox)"
has "two partners must agree" "between the SELinux levels" "$(output_of --ipc container:one --pid container:two busybox true)"
has "a shared network has its files" localhost "$(output_of --network container:one busybox cat /etc/hosts)"
is "--volumes-from takes no :Z directory away" "one one" "$(output_of --volumes-from one busybox cat /x/new) $(docker exec one cat /x/new)"
is "a chosen level" one "$(output_of --security-opt "label=level:$level" -v /srv/se/one:/x busybox cat /x/file)"
has "a chosen type" :spc_t: "$(label_in run --rm --security-opt label=type:spc_t busybox)"
has "an unknown type" "invalid SELinux label" "$(output_of --security-opt label=type:none_t busybox true)"
has "an unknown option" "invalid label option" "$(output_of --security-opt label=colour:red busybox true)"
for option in --privileged --pid=host --ipc=host --security-opt=label=disable; do
  is "$option is not confined" one "$(output_of $option -v /srv/se/one:/x busybox cat /x/file)"
done
is "no-new-privileges, a terminal and an image mount" hello "$(docker run --rm -t -u 7 --read-only --security-opt no-new-privileges \
  --mount type=image,src=busybox,dst=/i busybox cat /i/www/index.html 2>/dev/null | tr -d '\r')"

ln -s /etc /srv/se/etc
docker volume create -o type=none -o o=bind -o device=/etc etc >/dev/null
for source in / /usr /etc/shadow /home /root /var/lib/shoal /srv/se/etc etc; do
  has ":Z on $source is refused" "is not allowed" "$(output_of -v $source:/x:Z busybox true)"
done
succeeds "a volume that binds /etc" docker run --rm -v etc:/x busybox true
is "leaves its labels" etc_t:s0 "$(file_label /etc)"
no_denials "options and refusals"
MOUNT_OPTIONS=context=system_u:object_r:$shared filesystem ext4 /srv/se/fixed
denials >/dev/null
succeeds "a file system with one label" docker run --rm -v /srv/se/fixed:/x:Z busybox touch /x/new

touch /srv/se/big/{1..300} /srv/se/big/z/last
chattr +i /srv/se/big/z/last
has "a failed relabel names the file" "/srv/se/big/z/last: operation not permitted" "$(start big -v /srv/se/big:/x:Z 2>&1)"
chattr -i /srv/se/big/z/last
docker start big >/dev/null
succeeds "the next start finishes it" docker exec big touch /x/z/last
chcon -l s0 /srv/se/big/z/last
docker restart big >/dev/null
is "later starts do not read the whole tree" "$shared" "$(file_label /srv/se/big/z/last)"

docker cp -q /srv/se/plain/file one:/running
docker stop one >/dev/null
docker cp -q /srv/se/plain/file one:/stopped
docker cp -q /srv/se/plain/file one:/data/stopped
restart_daemon
docker start one >/dev/null
is "the level outlasts restarts" "$level" "$(label_in exec one | cut -d: -f4-)"
is "copied files are readable" "plain plain plain" "$(docker exec one cat /running /stopped /data/stopped | xargs)"
docker commit -c 'HEALTHCHECK NONE' one committed >/dev/null
is "a commit runs at another level, and fills a volume" "one hello" "$(output_of -v /www committed cat /new /www/index.html | xargs)"
is "its layers have no labels" 0 "$(docker save committed | grep -ac container_file_t)"
shoal volume backup --live -o /srv/se/data.tar data >/dev/null 2>&1
shoal volume restore -i /srv/se/data.tar restored >/dev/null 2>&1
succeeds "a restored volume is writable" docker run --rm -v restored:/data busybox touch /data/dir/file
before=$(level_of big)
succeeds "a recreate" shoal container recreate big
is "keeps the level" "$before" "$(level_of big)"
pid=$(docker inspect -f '{{.State.Pid}}' big)
kill -9 "$(ps -o ppid= -p "$pid")"
await "a container ends with its shim" test ! -e "/proc/$pid"

configure '{}'
is "after switching off, an exec stays confined" "$level $level" "$(label_in exec one | cut -d: -f4-) $(level_of one)"
docker restart two >/dev/null
is "and a restart ends the confinement" one "$(docker exec two cat /x/file)$(process_label two)"
no_denials "the rest"
