# Shoal in a Lima instance (experimental). `shoal machine start` does the following, and creates a Docker context:
#
#   limactl disk create shoal-data --size 100GiB --format raw
#   limactl start --name shoal shoal-lima.yaml
#   limactl shell shoal sudo shoal-machine install <shoal_VERSION_ARCHITECTURE.deb
#   export DOCKER_HOST="unix://$HOME/.lima/shoal/sock/docker.sock"
minimumLimaVersion: 2.0.0
base:
- template:_images/debian-13
containerd:
  system: false
  user: false
mounts:
- location: "~"
  writable: true
# Lima would watch the whole home directory, and set the times of every file that changes there.
mountInotify: false
# The data root, which outlasts the instance. Lima formats a disk on which it does not find the label lima-NAME, and ext4
# truncates labels, so with a name of over 11 characters it would do that at every boot.
additionalDisks:
- name: shoal-data
  format: true
  fsType: ext4
# `shoal machine` recognizes its instance by this parameter.
param:
  shoalDisk: shoal-data
hostResolver:
  hosts:
    host.docker.internal: host.lima.internal
portForwards:
- guestSocket: /run/docker.sock
  hostSocket: "{{.Dir}}/sock/docker.sock"
provision:
- mode: system
  script: |
    #!/bin/sh
    exec /usr/local/sbin/shoal-machine lima "{{.User}}" "$PARAM_shoalDisk"
# Lima copies data files before it runs scripts. The content is guest.sh, which lima-template and the CLI append.
- mode: data
  path: /usr/local/sbin/shoal-machine
  permissions: "755"
  content: |
