# shellcheck shell=bash disable=SC2016,SC2154 source=/dev/null
# Builds, pods, stacks, backups and the HTTPS proxy with SELinux enforcing.
# debian: trixie
# kernel: security=selinux
# timeout: 2400

. /opt/hosts/selinux.sh
defer 'rm -rf /srv/se'
configure '{"selinux-enabled": true, "cri-socket": "/run/cri.sock"}'
mkdir -p /srv/se/{build,pod,host,backups,app/{conf,seed}}
cd /srv/se || return

cp /usr/bin/ssh-add build/
for library in $(ldd /usr/bin/ssh-add | grep -o '/[^ ]*'); do cp "$library" build/; done
echo hidden >secret
ssh-keygen -q -t ed25519 -N '' -f /root/key
defer 'rm /root/key{,.pub}'
cat >build/Dockerfile <<'END'
FROM busybox AS first
RUN --mount=type=cache,target=/c grep -q container_t /proc/self/attr/current && mkdir /c/d /d && echo a >/c/d/f && echo a >/d/f
FROM first
RUN --mount=type=cache,target=/c --mount=type=secret,id=s --mount=from=first,target=/first --mount=type=tmpfs,target=/t \
  echo b >>/c/d/f && touch /t/f && cat /run/secrets/s /first/d/f >>/d/f
RUN --mount=type=ssh --mount=target=/context /context/ld-linux-x86-64.so.2 --library-path /context /context/ssh-add -l
RUN <<EOF
#!/bin/sh
echo script >>/d/f
EOF
END
denials >/dev/null
succeeds "a build with every kind of mount" ssh-agent sh -c 'ssh-add -q /root/key && shoal build -t built --secret id=s,src=secret --ssh default build'
is "its image runs" "a hidden a script" "$(output_of built cat /d/f | xargs)"
is "no layer keeps a step's label" "" "$(find /var/lib/shoal/layers -context '*container_file_t*')"
no_denials builds

cri() { python3 -S /opt/hosts/cri.py "$@"; }
pod=$(cri pod first)
one=$(cri run "$pod" one /srv/se/pod)
restart_daemon
two=$(cri run "$pod" two /srv/se/pod)
has "a pod's container is confined" "$confined:c" "$(label_in exec "$one")"
is "its first process has the same label" "$(process_label "$one")" "$(docker exec "$two" cat /proc/1/attr/current | tr -d '\0')"
docker exec "$one" sh -c 'echo volume >/x/file; echo memory >/dev/shm/file; echo >>/etc/hosts'
is "its containers share files" "volume memory" "$(docker exec "$two" cat /x/file /dev/shm/file | xargs)"
denied "others are denied them" docker run --rm -v /srv/se/pod:/x busybox cat /x/file
other=$(cri pod second s0:c5,c6)
is "a pod with a chosen level" "$confined:c5,c6" "$(label_in exec "$(cri run "$other" one /srv/se/pod)")"
cri rm "$pod" && cri rm "$other"
no_denials pods

echo conf >app/conf/file
echo seed >app/seed/file
cat >app/compose.yaml <<'END'
x-common: &common {image: busybox, pull_policy: never, command: httpd -f -h /www, stop_signal: KILL}
services:
  web:
    <<: *common
    volumes: ['./conf:/conf:ro,Z', './seed:/seed:Z', 'data:/data']
    secrets: [word]
    deploy: {labels: {shoal.http.host: web.lan, shoal.http.tls: 'off', shoal.backup: disk}}
  side: {<<: *common, command: sleep 10000, network_mode: 'service:web', security_opt: ['label=level:s0:c8,c9'], volumes: ['data:/data']}
  pair: {<<: *common, volumes: ['/srv/se/host:/x:Z'], deploy: {replicas: 2, labels: {shoal.volumes.shared: replicas}}}
volumes: {data: {}}
secrets: {word: {file: ../secret}}
END
outside
defer 'docker swarm leave --force >/dev/null'
docker swarm init --advertise-addr 127.0.0.1 --dispatcher-heartbeat 1m >/dev/null
succeeds "the ingress is enabled" shoal ingress enable --acme-directory https://127.0.0.1:1/unused
succeeds "a backup target is added" shoal backup target add --key-file recovery.key disk /srv/se/backups
succeeds "a stack is deployed" shoal stack deploy -c app/compose.yaml app
tasks() { docker ps -q -f "label=com.docker.swarm.service.name=app_$1"; }
is "project files and secrets" "conf seed hidden" \
  "$(docker exec "$(tasks web)" sh -c 'touch /seed/file && echo data >/data/file && cat /conf/file /seed/file /run/secrets/word' | xargs)"
is "a service's context" "$confined:c8,c9" "$(label_in exec "$(tasks side)")"
is "a group shares its network and volume" "hello data" "$(docker exec "$(tasks side)" sh -c 'wget -qO- localhost; cat /data/file' | xargs)"
for task in $(tasks pair); do docker exec "$task" sh -c 'echo written >>/x/file'; done
is "replicas share a :Z bind" "written written" "$(xargs <host/file)"
denied "others are denied it" docker run --rm -v /srv/se/host:/x busybox cat /x/file
await "the proxy serves" in_outside curl -fsS -m 20 -H 'Host: web.lan' http://198.51.100.1/
succeeds "a backup" shoal backup run
shoal service stop app_web app_side >/dev/null
succeeds "is restored" shoal backup restore --force app_web
shoal service start app_web app_side >/dev/null
appends() { docker exec "$(tasks web)" sh -c 'grep data /data/file && echo more >>/data/file'; }
await "and its files are writable" appends
no_denials stacks
