# shellcheck shell=bash
# ssh:// reaches a host that has only the package, and a docker CLI can be installed and removed beside it.
defer 'systemctl stop ssh; rm -rf /root/.ssh'
mkdir -p /root/.ssh
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
cp /root/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
echo "localhost $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/root/.ssh/known_hosts
printf 'KexAlgorithms curve25519-sha256\nControlMaster auto\nControlPath /run/ssh-control\nControlPersist 60\n' >/root/.ssh/config
systemctl start ssh
ssh -fN localhost >/dev/null 2>&1
defer 'ssh -qO exit localhost'

lacks "the far side has no docker CLI" "Docker version" "$(ssh localhost docker --version)"
is "the docker CLI" hi "$(echo hi | docker -H ssh://localhost run --rm -i busybox cat)"
is "with the socket's path" "$HOSTNAME" "$(docker -H ssh://localhost/run/docker.sock info -f '{{.Name}}')"
is "the shoal CLI" "$HOSTNAME" "$(shoal -H ssh://localhost info -f '{{.Name}}')"

cli=$(mktemp -d)
mkdir -p "$cli"/{DEBIAN,usr/bin}
chmod 755 "$cli"
printf '#!/bin/sh\necho another CLI\n' >"$cli/usr/bin/docker"
chmod +x "$cli/usr/bin/docker"
is "a CLI later in PATH is preferred" "another CLI" "$(PATH=/usr/bin:/bin:$cli/usr/bin docker)"

printf 'Package: docker-cli\nVersion: 1\nArchitecture: all\nMaintainer: nobody\nDescription: a CLI\n' >"$cli/DEBIAN/control"
dpkg-deb -Znone --build "$cli" "$cli.deb" >/dev/null
succeeds "a CLI's package is installed later" dpkg -i "$cli.deb"
is "and has the name" "another CLI" "$(/usr/bin/docker)"
succeeds "Shoal is upgraded" dpkg -i /opt/hosts/shoal.deb
is "and leaves it alone" "another CLI" "$(/usr/bin/docker)"
succeeds "the CLI is removed" dpkg -P docker-cli
is "ssh:// works again" "$HOSTNAME" "$(docker -H ssh://localhost info -f '{{.Name}}')"

succeeds "Shoal is removed" dpkg -r shoal
fails "with its stand-in" test -e /usr/bin/docker
succeeds "and installed again" dpkg -i /opt/hosts/shoal.deb
