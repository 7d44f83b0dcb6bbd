# shellcheck shell=bash disable=SC2016,SC2154 source=/dev/null
# The engine's and the runtimes' cases, with SELinux enforcing.
# debian: trixie
# kernel: security=selinux
# timeout: 2400

. /opt/hosts/selinux.sh
configure '{"selinux-enabled": true}'
security_module=selinux . /opt/hosts/cases/engine.sh
is "only the mount was denied" "" "$(denials | grep -v 'comm="mount".*scontext=[^ ]*container_t')"
remove_objects
more_settings=', "selinux-enabled": true' . /opt/hosts/cases/runtimes.sh
docker run -d --name other --runtime crun --init busybox sleep 1000 >/dev/null
is "crun confines an exec" "$confined:$(level_of other | cut -d: -f2)" "$(label_in exec other)"
no_denials "other runtimes and remapped users"
