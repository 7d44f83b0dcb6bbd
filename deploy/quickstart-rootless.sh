# shellcheck shell=bash disable=SC2154
# Sourced by quickstart for an ordinary user. All three hosts share one user namespace and one cgroup, whose directories are
# listed in $state/cgroups. The checks are not those of `shoal rootless install`: they precede the build, and need no pasta.

user=$(id -un 2>/dev/null || true)
cgroups=/sys/fs/cgroup
[ -w "${XDG_RUNTIME_DIR:-}" ] || export XDG_RUNTIME_DIR=/run/user/$UID

has_cgroup_v2() { [ -e $cgroups/cgroup.controllers ]; }
has_user_systemd() { has_cgroup_v2 && [ -w "$XDG_RUNTIME_DIR/systemd/private" ]; }
in_scope() { systemd-run --user --scope --quiet --collect -p Delegate=yes -p TasksMax=infinity --description 'Shoal quickstart' "$@"; }

# id_range subuid|subgid: the user's first range, as unshare takes it.
id_range() { awk -F: -v name="$user" -v id=$UID '$1 == name || $1 == id {print $2 ",1," $3; exit}' "/etc/$1" 2>/dev/null; }
in_user_namespace() { unshare --map-root-user --map-users="$(id_range subuid)" --map-groups="$(id_range subgid)" "$@"; }

# Prints a cgroup that the user owns, for each hierarchy that has one. A new cpuset of v1 would accept no process.
owned_cgroups() {
  local tree own dir
  while IFS=: read -r _ tree own; do
    has_cgroup_v2 || [[ $tree =~ ^(freezer|memory|pids|blkio|cpu|cpuacct|cpu,cpuacct)$ ]] || continue
    for dir in "$cgroups${tree:+/$tree}$own" ${tree:+"$cgroups/$tree/shoal-user-$UID"}; do
      if [ -w "$dir" ]; then echo "$dir" && break; fi
    done
  done </proc/self/cgroup
}

# Prints each unmet condition with its fix.
unmet_conditions() {
  local kind first group=shoal-user-$UID
  printf '5.11\n%s\n' "$(uname -r)" | sort -CV || echo "Linux $(uname -r) is too old: boot 5.11 or later"
  for kind in subuid subgid; do
    [ -z "$(id_range $kind)" ] || continue
    first=$(awk -F: 'BEGIN {end = 100000} $2 + $3 > end {end = $2 + $3} END {printf "%.0f", end}' /etc/$kind 2>/dev/null) || first=100000
    echo "$user has no subordinate ids in /etc/$kind: sudo usermod --add-${kind}s $first-$((first + 65535)) $user"
  done
  if ! unshare --map-root-user --mount --net true 2>/dev/null; then
    if grep -qsx 1 /proc/sys/kernel/apparmor_restrict_unprivileged_userns; then
      echo "AppArmor restricts user namespaces; until the next boot: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0"
    else
      echo "user namespaces are unavailable; outside a container: sudo sysctl -e user.max_user_namespaces=16384 kernel.unprivileged_userns_clone=1"
    fi
  fi
  if ! has_cgroup_v2; then
    [[ $(owned_cgroups) == *$cgroups/freezer/* ]] ||
      echo "no cgroup is delegated to $user: sudo install -d -o $user $cgroups/{freezer,memory,cpu,cpuacct,pids,blkio}/$group"
  elif [ -d /run/systemd/system ]; then
    in_scope true 2>/dev/null ||
      echo "no cgroup is delegated to $user: install dbus-user-session and libpam-systemd, and log in again by ssh or on the console"
  elif [ -z "$(owned_cgroups)" ]; then
    echo "no cgroup is delegated to $user: sudo mkdir $cgroups/$group && sudo chown -R $user $cgroups/$group && echo \$\$ | sudo tee $cgroups/$group/cgroup.procs"
  fi
}

# run_rootless SCRIPT: runs `SCRIPT --in-cgroup` in a cgroup that the user owns.
run_rootless() { if has_user_systemd; then in_scope "$1" --in-cgroup; else "$1" --in-cgroup; fi; }

# enter_namespaces SCRIPT: runs `SCRIPT --in-namespaces STATE` as root of a user namespace, in a new cgroup.
enter_namespaces() {
  local dir controller
  owned_cgroups | sed "s|\$|/shoal-quickstart-$$|" >"$state/cgroups"
  while read -r dir; do
    mkdir -p "$dir"
    echo $$ >"$dir/cgroup.procs"
    # This fails beside other processes. The daemons then refuse limits, of which the quickstart sets none.
    for controller in cpu memory pids; do echo "+$controller" 2>/dev/null >"$dir/../cgroup.subtree_control" || true; done
  done <"$state/cgroups"
  in_user_namespace --mount --net --cgroup "$1" --in-namespaces "$state"
}

# Provides a writable /run, and makes the quickstart's cgroup the root of each hierarchy.
mount_private_trees() {
  local dir target
  mount -t tmpfs -o mode=755 tmpfs /run
  mkdir /run/cgroup
  while read -r dir; do
    target=/run/cgroup
    has_cgroup_v2 || target+=/$(cut -d/ -f5 <<<"$dir")
    mkdir -p "$target"
    mount --bind "$dir" "$target"
  done <"$state/cgroups"
  mount --rbind /run/cgroup $cgroups
}

down_rootless() {
  local dir end=$((SECONDS + 60))
  [ -e "$state/cgroups" ] || { rm -rf --one-file-system "$state"; return; }
  # A paused container of cgroup v1 ignores SIGKILL.
  while read -r dir; do
    find "$dir" -name freezer.state -exec tee {} + <<<THAWED >/dev/null 2>&1 || true
  done <"$state/cgroups"
  while read -r dir; do
    while [ -d "$dir" ]; do
      [ $SECONDS -lt $end ] || die "could not end the processes in $dir"
      find "$dir" -name cgroup.procs -exec cat {} + 2>/dev/null | grep -vx 0 | xargs -r kill -9 2>/dev/null || true
      find "$dir" -depth -type d -delete 2>/dev/null || sleep 0.1
    done
  done <"$state/cgroups"
  # Containers' files may belong to subordinate ids.
  in_user_namespace rm -rf --one-file-system "$state"
}
