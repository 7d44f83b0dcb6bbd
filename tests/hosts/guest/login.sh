# shellcheck shell=bash
# Sourced by cases in which the ordinary user ann logs in by ssh, on a host where root runs no daemon.

add_user() {
  systemctl --quiet disable --now shoald.socket shoald.service
  systemctl --quiet unmask systemd-logind.service
  # udev, which is masked here, would create it.
  printf '%s\n' 'd /dev/net 0755' 'c /dev/net/tun 0666 - - - 10:200' >/etc/tmpfiles.d/tun.conf
  systemd-tmpfiles --create tun.conf
  systemctl start systemd-logind.service
  ln -s /opt/hosts/bin/docker /usr/local/bin/
  install -d /usr/local/lib/docker/cli-plugins /root/.ssh
  ln -s /opt/hosts/docker-compose /usr/local/lib/docker/cli-plugins/
  useradd --create-home --uid 1000 --shell /bin/bash ann
  ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
  install -D -m 644 /root/.ssh/id_ed25519.pub ~ann/.ssh/authorized_keys
  echo "localhost $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/root/.ssh/known_hosts
  printf 'KexAlgorithms curve25519-sha256\nControlMaster auto\nControlPath /run/ssh-control\n' >/root/.ssh/config
}

log_in() {
  systemctl start ssh
  ssh -fN ann@localhost >/dev/null 2>&1
}

# as_ann COMMAND: prints its output and errors.
as_ann() { ssh -n ann@localhost "$@" 2>&1; }
