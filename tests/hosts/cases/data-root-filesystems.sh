# shellcheck shell=bash
# Containers, layers and volumes work with the data root on xfs and btrfs, and info names the file system.

for type in xfs btrfs; do
  filesystem "$type" "/mnt/$type"
done
for type in xfs btrfs; do
  succeeds "the daemon starts on $type" configure "{\"data-root\": \"/mnt/$type/shoal\"}"
  docker import /opt/hosts/busybox.tar busybox >/dev/null
  has "info names $type" "[Backing Filesystem $type] [Supports d_type true]" "$(docker info -f '{{.DriverStatus}}')"
  docker run --name changed busybox sh -c 'rm -r /www /bin/vi; mkdir /www; touch /www/new'
  docker commit changed committed >/dev/null
  is "deleted files stay deleted on $type" new "$(docker run --rm -v /www committed sh -c 'test ! -e /bin/vi && ls /www')"
done
