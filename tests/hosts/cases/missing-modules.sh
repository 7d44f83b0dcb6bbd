# shellcheck shell=bash
# kernel: module_blacklist=veth,vxlan
# An error names the kernel module that is missing.

has "veth" "kernel module veth is missing" "$(docker run --rm busybox true 2>&1)"

docker swarm init --advertise-addr 127.0.0.1 >/dev/null
warns() { grep -q "kernel module $1 is missing" <<<"$(shoal info -f '{{.Warnings}}')"; }
await "vxlan" warns vxlan
docker swarm leave --force >/dev/null

systemctl stop shoald.socket shoald.service
defer 'rm /etc/modprobe.d/missing.conf; restart_daemon'
unload() { lsmod | awk '/^(nft_|nf_tables|overlay)/ {print $1}' | xargs -r rmmod; [ ! -d "/sys/module/$1" ]; }
for module in nft_fib_inet nft_masq nft_chain_nat nf_tables overlay; do
  nft flush ruleset 2>/dev/null
  rm -f /run/shoal/overlay-checked
  echo "install $module /bin/false" >/etc/modprobe.d/missing.conf
  await "$module is unloaded" unload "$module"
  has "the daemon names it" "kernel module $module is missing" "$(timeout 120 shoald 2>&1 | tail -1)"
done
