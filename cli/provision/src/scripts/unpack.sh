# shellcheck shell=sh
# FORMAT FILE: unpacks an uploaded package without running its scripts. Prints the path of shoal, and the version of shoald.
enter_scratch
rm -rf unpacked
mkdir unpacked
programs=$PWD/unpacked/usr/bin
case $1 in
deb) dpkg-deb -x "$2" unpacked ;;
# A minimal host may have neither cpio nor tar.
rpm) rpm --root "$PWD/unpacked" --install --nodeps --noscripts --notriggers --noplugins --nosignature --excludedocs "$2" ;;
archive)
  programs=$PWD/unpacked/bin
  tar -xzf "$2" -C unpacked --strip-components 1
  ;;
esac >&2
echo "$programs/shoal"
"$programs/shoald" --version ||
  die "fix: its shoald does not run here; use an intact package for this architecture, on a host with libstdc++ and glibc 2.34 or later"
