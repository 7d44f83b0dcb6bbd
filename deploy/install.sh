#!/bin/sh
# Installs or upgrades Shoal from a release, on Linux and macOS. `--help` lists the options.
# The outer braces keep a truncated download from running at all.
{
set -eu
# deploy/release-index fills this in.
published=''

usage() {
  cat <<END
Usage: install.sh [--from URL|FOLDER] [--client] [--prefix FOLDER]

  --from    the release (default: SHOAL_RELEASE_URL, this script's folder, or the URL at which it was published)
  --client  install only the shoal command; this is the default on macOS
  --prefix  copy the programs to FOLDER/bin, and change nothing else (default without root: ~/.local, which is added to PATH)

As root on Linux, it installs the distribution's package and starts the daemon.
END
}

die() { printf 'install.sh: %s\n' "$*" >&2; exit 1; }
have() { command -v "$1" >/dev/null 2>&1; }

read_options() {
  from=${SHOAL_RELEASE_URL:-} client=no prefix=
  while [ $# -gt 0 ]; do
    case $1 in
    --from | --prefix)
      [ -n "${2:-}" ] || die "$1 needs a value"
      if [ "$1" = --from ]; then from=$2; else prefix=$2; fi
      shift
      ;;
    --from=?*) from=${1#*=} ;;
    --prefix=?*) prefix=${1#*=} ;;
    --client) client=yes ;;
    -h | --help) usage; exit ;;
    *) usage >&2; die "unknown argument: $1" ;;
    esac
    shift
  done
}

find_release() {
  # In a pipe, $0 is the shell.
  case $0 in *install.sh)
    for folder in "$(dirname "$0")" "$(dirname "$0")/../target/package"; do
      if [ -z "$from" ] && [ -f "$folder/SHA256SUMS" ]; then from=$folder; fi
    done
    ;;
  esac
  from=${from:-$published}
  case $from in
  '') die "could not find a release: name its URL or folder with --from (in a pipe: sh -s -- --from URL)" ;;
  http://* | https://*)
    authority=${from#*://}
    # It would be recorded in a file that every user can read.
    case ${authority%%/*} in *@*) die "the URL cannot have a user or password: download the release, and name its folder" ;; esac
    from=${from%/}
    ;;
  *)
    [ -d "${from#file://}" ] || die "$from is neither a folder nor an HTTP or HTTPS URL"
    from=$(CDPATH='' cd -- "${from#file://}" && pwd)
    ;;
  esac
}

detect_host() {
  case $(uname -m) in
  x86_64 | amd64) arch=amd64 rpm_arch=x86_64 ;;
  aarch64 | arm64) arch=arm64 rpm_arch=aarch64 ;;
  *) die "Shoal runs on x86-64 and arm64, but this host is $(uname -m)" ;;
  esac
  case $(uname -s) in
  Linux) system=linux ;;
  Darwin)
    system=darwin client=yes
    # A shell under Rosetta reports x86_64.
    [ "$(sysctl -n hw.optional.arm64 2>/dev/null)" != 1 ] || arch=arm64
    ;;
  *) die "this script supports Linux and macOS, not $(uname -s); on Windows, use install.ps1" ;;
  esac
}

# download NAME: saves that file of the release in $scratch.
download() {
  # S3 reads a plus sign as a space.
  url=$from/$(echo "$1" | sed 's/+/%2B/g')
  if [ "${from#/}" != "$from" ]; then
    cp "$from/$1" "$scratch/$1"
  elif have curl; then
    curl -fsSL --proto-redir "=https,${from%%:*}" --connect-timeout 30 --speed-time 60 --retry 2 -o "$scratch/$1" "$url"
  elif have wget; then
    wget -q -O "$scratch/$1" "$url"
  else
    die "downloading needs curl or wget: install one of them"
  fi || die "could not get $1 from $from: check the address and the connection"
}

# listed PATTERN: prints the checksum and name of each matching file. A name with a path never matches.
listed() { tr -d '\r' <"$scratch/SHA256SUMS" | sed -n 's/^\([0-9a-f]\{64\}\) [ *]\([A-Za-z0-9._+~-]*\)$/\1 \2/p' | grep " $1\$"; }

# fetch PATTERN WHAT: downloads and verifies one file, and sets $file to its path.
fetch() {
  entry=$(listed "$1") || die "SHA256SUMS of $from lists no $2 for $system on $arch"
  [ "$(echo "$entry" | wc -l)" -eq 1 ] || die "SHA256SUMS of $from lists several versions: keep one release in a folder"
  name=${entry#* }
  file=$scratch/$name
  echo "Fetching $name"
  download "$name"
  found=$(if have sha256sum; then sha256sum; else shasum -a 256; fi <"$file") || die "verifying needs sha256sum or shasum"
  [ "${found%% *}" = "${entry% *}" ] ||
    die "wrong checksum of $name: it is ${found%% *}, but SHA256SUMS has ${entry% *}. Nothing was installed; download or build the release again"
}

# unpack PROGRAM: unpacks $file into $staged and tries that program. It is in the prefix, because /tmp may forbid execution.
unpack() {
  { mkdir -p "$prefix" && staged=$(mktemp -d "$prefix/.shoal-install.XXXXXX"); } ||
    die "could not write to $prefix: use sudo, or name another folder with --prefix"
  tar -xzof "$file" -C "$staged" --strip-components 1 || die "could not unpack $name into $prefix"
  "$staged/bin/$1" --version >/dev/null ||
    die "$1 of $name does not run on this host, so nothing was installed; on Linux it needs glibc 2.34 or later"
}

install_programs() {
  if [ $client = yes ]; then
    fetch "shoal_client_.*_${system}_$arch\.tar\.gz" "client archive"
    unpack shoal
  else
    fetch "$archive" archive
    unpack shoald
    rm -f "$staged/bin/shoal-switch" "$staged/bin/shoald-rootless"
  fi
  # Older releases lack it.
  mkdir -p "$staged/libexec"
  # A rename leaves running programs intact.
  (cd "$staged" && find libexec bin share -type f) | while read -r path; do
    [ -d "$prefix/${path%/*}" ] || mkdir -p "$prefix/${path%/*}"
    mv -f "$staged/$path" "$prefix/$path"
  done
}

apt_get() {
  # needrestart would restart other services.
  DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get -qq -o DPkg::Lock::Timeout=600 -o Dpkg::Use-Pty=0 \
    -o Acquire::Retries=0 -o Acquire::http::Timeout=15 --no-remove "$@"
}

# A new server often runs an update of its own, and apt's timeout does not cover the lock of the lists.
apt_update() {
  for attempt in $(seq 300); do
    if output=$(LC_ALL=C apt_get update 2>&1); then break; fi
    case $output in *'Could not get lock'*) ;; *) break ;; esac
    [ "$attempt" != 1 ] || echo "waiting for another apt-get update"
    sleep 2
  done
  [ -z "$output" ] || printf '%s\n' "$output"
}

# omitted apt-get|dnf: prints the recommended packages that are not installed.
omitted() {
  if [ "$1" = apt-get ]; then
    for wanted in $(dpkg-query -W -f '${Recommends}' shoal | tr -d ,); do
      [ "$(dpkg-query -W -f '${db:Status-Status}' "$wanted" 2>/dev/null)" = installed ] || printf ' %s' "$wanted"
    done
  else
    rpm -q --recommends shoal | tr -d '()' | while read -r wanted _ condition; do
      if rpm -q --quiet "${condition:-shoal}" && ! rpm -q --quiet "$wanted"; then printf ' %s' "$wanted"; fi
    done
  fi
}

report_omitted() {
  missing=$(omitted "$1")
  [ -z "$missing" ] || echo "Warning: recommended packages were not installed; once the host reaches its mirror, run: $1 install$missing"
}

# Keeps the format of an earlier installation. A host without a package mirror gets no recommended packages.
install_service() {
  deb="shoal_.*_$arch\.deb" rpm="shoal-.*\.$rpm_arch\.rpm" prefix=/usr
  [ ! -e /usr/local/share/shoal/files ] || prefix=/usr/local
  if [ $prefix = /usr ] && have apt-get && listed "$deb" >/dev/null; then
    fetch "$deb" "Debian package"
    # apt reads the file as its own user.
    chmod a+rX "$scratch" "$file"
    have shoald || apt_update
    { apt_get install "$file" || apt_get install --no-install-recommends "$file"; } && report_omitted apt-get
  elif [ $prefix = /usr ] && have dnf && listed "$rpm" >/dev/null; then
    fetch "$rpm" rpm
    # The package has a verified checksum instead of the signature that newer versions of rpm demand.
    { { ! have shoald && dnf -y install "$file"; } || rpm --upgrade --replacepkgs --nosignature "$file"; } && report_omitted dnf
  else
    [ ! -e /usr/bin/shoald ] || die "Shoal was installed as a package, but SHA256SUMS of $from lists none for this host"
    prefix=/usr/local
    fetch "$archive" "package or archive"
    unpack shoald
    sh "$staged/install.sh"
  fi || die "could not install $name: fix the error above, and run this script again"
}

# A script cannot change its caller's PATH. A link in a folder of PATH works at once, and the shell's profile in new terminals.
# shellcheck disable=SC2016 # the user's shell expands these
add_to_path() {
  for folder in "$HOME/bin" /usr/local/bin /opt/homebrew/bin; do
    case :$PATH: in *":$folder:"*) if ! have shoal && ln -s "$prefix/bin/shoal" "$folder/shoal" 2>/dev/null; then
      echo "Linked it as $folder/shoal."
      return
    fi ;; esac
  done
  line='export PATH="$HOME/.local/bin:$PATH"' profile=$HOME/.profile
  case $system:${SHELL:-} in
  */zsh) profile=${ZDOTDIR:-$HOME}/.zshrc ;;
  */fish) profile=${XDG_CONFIG_HOME:-$HOME/.config}/fish/conf.d/shoal.fish ;;
  linux:*/bash) profile=$HOME/.bashrc ;;
  */bash) [ ! -e "$HOME/.bash_profile" ] || profile=$HOME/.bash_profile ;;
  *: | */sh | */dash | */ksh) ;;
  *) return 1 ;;
  esac
  grep -qsxF "$line" "$profile" || { mkdir -p "${profile%/*}" && printf '\n# Added by the installer of Shoal.\n%s\n' "$line" >>"$profile"; } || return
  echo "$profile adds that folder to PATH. Open a new terminal, or run: $line"
}

report() {
  version=$("$prefix/bin/shoal" --version)
  echo "Installed $version, in $prefix/bin."
  cmp -s "$(command -v shoal)" "$prefix/bin/shoal" || case :$PATH: in
  *":$prefix/bin:"*) echo "Warning: $(command -v shoal) comes first in PATH." ;;
  *) { [ $in_home = yes ] && add_to_path; } || echo "Add this line to your shell's profile: export PATH=\"$prefix/bin:\$PATH\"" ;;
  esac
  if [ ! -x "$prefix/libexec/shoal/docker-compose" ]; then
    echo "This package has no Docker Compose: 'shoal stack deploy' needs your own, version 2 or later."
    [ $system != darwin ] || echo "To install it: brew install docker-compose"
  fi
  [ $client = yes ] || [ -x "$prefix/libexec/shoal/restic" ] || echo "This package has no restic: backups need restic 0.17.1 or later in the daemon's PATH."
  if [ $client = yes ]; then
    echo "Next: 'shoal swarm up HOST...' turns servers into a cluster, and 'shoal machine start' runs a local engine."
  elif [ "$service" = no ]; then
    echo "No daemon was started or restarted. Run 'shoal rootless install' for your own, or this script as root for the system's."
  elif [ ! -d /run/systemd/system ]; then
    echo "systemd is not running: start or restart $prefix/bin/shoald yourself."
  elif systemctl --quiet is-enabled shoald.service && ! systemctl --quiet is-active shoald.service; then
    die "the daemon is not running: see 'shoal doctor' and 'journalctl -u shoald'"
  else
    echo "Next: 'shoal doctor' checks this host."
  fi
}

main() {
  read_options "$@"
  find_release
  detect_host
  umask 022
  PATH=$PATH:/usr/sbin:/sbin
  archive="shoal-[0-9].*-linux-$arch\.tar\.gz" staged='' service=no in_home=no
  scratch=$(mktemp -d)
  trap 'rm -rf "$scratch" ${staged:+"$staged"}' EXIT
  trap 'exit 130' INT TERM HUP
  download SHA256SUMS
  [ "$(id -u)" = 0 ] || [ -n "$prefix" ] || prefix=$HOME/.local in_home=yes
  if [ -z "$prefix" ] && [ $client = no ]; then
    service=yes
    install_service
  else
    case ${prefix:=/usr/local} in /*) ;; *) prefix=$PWD/$prefix ;; esac
    install_programs
  fi
  # `shoal swarm up` and `shoal machine` take their packages from there.
  mkdir -p "$prefix/share/shoal"
  printf '%s\n' "$from" >"$prefix/share/shoal/release-url"
  report
}

main "$@" </dev/null
}
