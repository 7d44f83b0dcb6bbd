# shellcheck shell=bash disable=SC2154
# boot: own
# timeout: 1500
# The steps of docs/start/migrating.md, on a host where a real dockerd runs a Compose project from a user's unit, and the way back.

serves() { [ "$(in_outside curl -fsS -m 5 "http://198.51.100.1:$1/")" = "$2" ]; }
data_root() { docker info -f '{{.DockerRootDir}}'; }
volume() { docker volume inspect -f '{{.Mountpoint}}' shop_data; }

install_docker() {
  ln -s /opt/dockerd/bin/* /opt/dind/usr/sbin/runc /usr/bin/
  ln -s /opt/dockerd/bin/dockerd /usr/sbin/
  cp /opt/dockerd/units/* /usr/lib/systemd/system/
  mkdir -p /usr/libexec/docker/cli-plugins /etc/systemd/system/docker.service.d
  ln -s /opt/dockerd/bin/docker-compose /usr/libexec/docker/cli-plugins/
  printf '%s\n' '[Service]' ExecStart= 'ExecStart=/usr/sbin/dockerd -H fd:// --containerd=/run/containerd/containerd.sock' \
    >/etc/systemd/system/docker.service.d/override.conf
}

write_project() {
  cat >compose.yaml <<END
services:
  web:
    image: shop
    command: httpd -f -h /www
    stop_signal: SIGKILL
    ports: ["8080:80"]
    volumes: ["data:/www"]
volumes:
  data:
networks:
  default:
    ipam: {config: [{subnet: 10.77.0.0/24}]}
END
  cat >/etc/systemd/system/shop.service <<END
[Unit]
Requires=docker.service docker.socket
After=docker.service docker.socket
[Service]
Type=oneshot
RemainAfterExit=yes
WorkingDirectory=/srv/shop
ExecStart=/opt/hosts/bin/docker compose up -d
ExecStop=/opt/hosts/bin/docker compose stop
ExecStop=/usr/bin/touch stopped
[Install]
WantedBy=multi-user.target
END
}

check_shoal() {
  await_seconds=300 await "the user's unit is active" systemctl is-active shop
  is "Shoal has the socket" /var/lib/shoal "$(data_root)"
  fails "dockerd does not run" pgrep -x dockerd
  await "the project's port answers another host, with its data" serves 8080 orders
  await "so does a port on the default bridge" serves 8081 hello
}

mkdir -p /srv/shop
cd /srv/shop || return
outside
if [ "$boot" = 1 ]; then
  systemctl --quiet disable --now shoald.service shoald.socket
  install_docker
  write_project
  systemctl --quiet enable docker.socket docker.service shop.service
  succeeds "Docker starts" systemctl start docker || return
  docker import /opt/hosts/busybox.tar shop >/dev/null
  succeeds "it runs the project" systemctl start shop || return
  echo orders >"$(volume)/index.html"
  await "the port answers under Docker $(docker version -f '{{.Server.Version}}')" serves 8080 orders
  has "the installation names the command" "shoal-switch to-shoal" \
    "$(DPKG_MAINTSCRIPT_PACKAGE=shoal /var/lib/dpkg/info/shoal.postinst configure)"

  docker save -o images.tar shop
  docker compose --progress quiet stop
  tar -C "$(volume)" --numeric-owner --xattrs --xattrs-include='*' -cf data.tar .
  has "the switch names the unit that it stopped" "systemctl start shop.service" "$(shoal-switch to-shoal)" || return
  has "Docker has left its rule" "! -i docker0 -o docker0 -j DROP" "$(iptables -S DOCKER)"
  docker load -qi images.tar >/dev/null
  succeeds "the project gets its subnet" docker compose create
  tar -C "$(volume)" --numeric-owner --xattrs --xattrs-include='*' -xf data.tar
  systemctl start shop
  docker run -d --restart always --stop-signal KILL -p 8081:80 shop httpd -f -h /www >/dev/null
  check_shoal

  rm stopped
  succeeds "the switch can be repeated" shoal-switch to-shoal
  restart_daemon
  # As the removal of Docker's package does.
  systemctl stop docker.service docker.socket 2>/dev/null
  fails "neither Shoal's upgrade nor Docker's removal stops the unit" test -e stopped
  reboot_host
fi

succeeds "the unit stopped its project at shutdown" test -e stopped
check_shoal
lacks "no ordering cycle" "ordering cycle" "$(journalctl -q -o cat _PID=1)"

systemctl start firewalld
await "docker0 is in Shoal's zone" firewall-cmd --zone=trusted --query-interface=docker0
docker volume create only-in-shoal >/dev/null
succeeds "the way back" sh -c 'shoal-switch to-docker >/run/way-back 2>&1 || { cat /run/way-back; exit 1; }' || return
has "it names the data that stays" only-in-shoal "$(cat /run/way-back)"
is "Docker has the socket" /var/lib/docker "$(data_root)"
is "only Docker starts at boot" $'enabled\ndisabled\ndisabled' "$(systemctl is-enabled docker.service shoald.service shoald.socket)"
systemctl start shop
await "the port answers under Docker again" serves 8080 orders
