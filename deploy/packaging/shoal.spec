# deploy/package passes the version and the prepared tree, and inserts the shared shell functions.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
# xz, which every rpm since RHEL 6 unpacks.
%global _binary_payload w6.xzdio

Name: shoal
Version: %{shoal_version}
Release: 1
Summary: Docker-compatible container engine with clustering built in
License: Apache-2.0 AND BSD-2-Clause
Requires(post): /usr/sbin/groupadd
Recommends: ca-certificates
Recommends: passt
Recommends: (container-selinux if selinux-policy)
Conflicts: podman-docker

# Not recursive, since a data root may be large. New files inherit the labels of these directories.
%global restore_labels restorecon -i /usr/bin/shoald /usr/bin/shoal-shim /etc/shoal /run/shoal /var/lib/shoal /var/lib/shoal/*

%description
Every host runs one daemon, shoald, and the daemons run services across all
hosts. The docker command line, Compose and the SDKs work with it, on any
node; the package brings a command line of its own, shoal.

%install
cp -a %{shoal_tree}/. %{buildroot}
# The types that container-selinux gives to Docker's paths. An empty context keeps restorecon from undoing the daemon's labels.
# Older policies look /run up as /var/run.
cat >%{buildroot}/usr/share/shoal/shoal-paths.cil <<'END'
(optional shoal_paths
  (filecon "/usr/bin/shoald" file (system_u object_r container_runtime_exec_t ((s0) (s0))))
  (filecon "/usr/bin/shoal-shim" file (system_u object_r container_runtime_exec_t ((s0) (s0))))
  (filecon "/etc/shoal(/.*)?" any (system_u object_r container_config_t ((s0) (s0))))
  (filecon "/run/shoal(/.*)?" any (system_u object_r container_var_run_t ((s0) (s0))))
  (filecon "/var/run/shoal(/.*)?" any (system_u object_r container_var_run_t ((s0) (s0))))
  (filecon "/var/lib/shoal(/.*)?" any (system_u object_r container_var_lib_t ((s0) (s0))))
  (filecon "/var/lib/shoal/(layers|skeleton|snapshots)(/.*)?" any (system_u object_r container_ro_file_t ((s0) (s0))))
  (filecon "/var/lib/shoal/(containers|pods)/.*/(hosts|hostname|resolv[.]conf)" file ())
  (filecon "/var/lib/shoal/volumes/[^/]+/_data(/.*)?" any ()))
END

%files
%dir /etc/shoal
/usr/bin/*
/usr/lib/systemd/system/*
/usr/libexec/shoal
/usr/share/shoal
/usr/share/doc/shoal
/usr/share/man/man?/*
/usr/share/bash-completion/completions/shoal
/usr/share/fish/vendor_completions.d/shoal.fish
/usr/share/zsh/site-functions/_shoal

# The argument is 1 at the first installation and more at an upgrade, which restarts only the daemon.
%post
# free_to_start
# docker_stand_in
add_stand_in /usr
groupadd --force --system docker
if [ -e /etc/selinux/config ] && command -v semodule >/dev/null; then
  semodule -X 200 -i /usr/share/shoal/shoal-paths.cil && %{restore_labels} ||
    echo "could not label Shoal's files for SELinux: see /usr/share/doc/shoal/docs/security/selinux.md" >&2
fi
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
systemctl reset-failed shoald.socket shoald.service 2>/dev/null
if [ "$1" -gt 1 ]; then
  systemctl try-restart shoald.service
elif free_to_start; then
  systemctl enable --quiet --now shoald.socket shoald.service
fi || echo "shoald did not start: see journalctl -u shoald" >&2

# Also runs after the script above, when the daemon has created its data root.
%triggerin -- container-selinux
%{restore_labels} || true

# The argument is 0 when the package is removed. Data is never deleted.
%preun
# docker_stand_in
[ "$1" = 0 ] || exit 0
remove_stand_in /usr
rm -f /usr/share/shoal/release-url
report_switch
[ -d /run/systemd/system ] || exit 0
systemctl disable --quiet --now shoald.service shoald.socket
systemctl stop shoal-shutdown.service || true

%postun
[ "$1" != 0 ] || semodule -X 200 -r shoal-paths >/dev/null 2>&1 || true
[ ! -d /run/systemd/system ] || systemctl daemon-reload
