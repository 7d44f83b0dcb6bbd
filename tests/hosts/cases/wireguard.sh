# shellcheck shell=bash disable=SC2154
# An encrypted cluster network over the kernel's WireGuard.
# timeout: 1200

# shellcheck source=/dev/null
. /opt/hosts/world.sh
docker_on 1 network create -d overlay --opt encrypted sealed >/dev/null
docker_on 1 service create --detach --no-resolve-image --name web --replicas 2 --replicas-max-per-node 1 --network sealed --stop-signal KILL \
  busybox httpd -f -p 80 -h /www >/dev/null
task() { docker_on "$1" ps -q --filter label=com.docker.swarm.service.name=web | head -1; }
address() { docker_on "$1" inspect -f '{{(index .NetworkSettings.Networks "sealed").IPAddress}}' "$(task "$1")"; }
running() { [ "$(docker_on 1 service ls --format '{{.Replicas}}' --filter name=web | cut -c1-3)" = 2/2 ]; }
await "two tasks run" running
reach() { docker_on "$1" exec "$(task "$1")" sh -c "printf 'GET /index.html HTTP/1.0\r\n\r\n' | nc -w 3 $(address "$2") 80" | grep -q hello; }
await "host 1 reaches host 2" reach 1 2
await "host 2 reaches host 1" reach 2 1
link() { echo "ow$(cut -c1-6 "$world/host$1/data/engine-id")"; }
is "by the kernel's WireGuard" wireguard "$(on 1 ip -d -o link show "$(link 1)" | grep -o wireguard | head -1)"
# Probes use the VXLAN ids of the beacon and of the ingress network.
for n in 1 2; do
  on $n nft 'add table inet seen; add chain inet seen out { type filter hook postrouting priority 300; }
    add rule inet seen out oifname "eth0" udp dport 4789 @th,96,24 != 0xffff5a @th,96,24 != 0x101000 counter comment "plain"
    add rule inet seen out oifname "eth0" udp dport 4790 counter comment "tunnel"'
done
for _ in $(seq 10); do reach 1 2 && reach 2 1; done
seen() { on "$1" nft list table inet seen | sed -n "s/.*packets \([0-9]*\) .*\"$2\"/\1/p"; }
for n in 1 2; do
  is "no plain frame leaves host $n" 0 "$(seen $n plain)"
  is "frames leave host $n by the tunnel" yes "$([ "$(seen $n tunnel)" -gt 20 ] && echo yes)"
done

# The private key is in the kernel and in the daemon's memory, and nowhere else.
key=$(on 1 wg show "$(link 1)" private-key)
is "a key" 44 "${#key}"
is "it is on no disk and in no log" "" "$(grep -rlF "$key" "$world" 2>/dev/null)"
is "nor in its bytes" 0 "$(KEY=$key python3 - "$world"/host[12]/data <<'P'
import base64, os, sys
key, found = base64.b64decode(os.environ["KEY"]), 0
for top in sys.argv[1:]:
    for folder, _, files in os.walk(top):
        for name in files:
            path = os.path.join(folder, name)
            if os.path.isfile(path) and not os.path.islink(path):
                found += key in open(path, "rb").read()
print(found)
P
)"

# A daemon that starts again takes up the tunnel as it is; what goes through it meanwhile is not disturbed.
second=$(task 2)
docker_on 2 exec -d "$second" sh -c 'ping -i 0.5 -c 60 '"$(address 1)"' >/pings'
await "pings are under way" docker_on 2 exec "$second" grep -q seq=3 /pings
kill -9 "$(cat "$world/host2/shoald.pid")"; sleep 1; start_daemon 2
is "the key is the same" "$(on 1 wg show "$(link 1)" peers)" "$(on 2 wg show "$(link 2)" public-key)"
await "the pings end" docker_on 2 exec "$second" grep -q 'packet loss' /pings
is "no packet is lost over a daemon's restart" "0%" "$(docker_on 2 exec "$second" sed -n 's/.* \([0-9]*%\) packet loss.*/\1/p' /pings)"
on 2 ip link del "$(link 2)"
await "a tunnel that was deleted is there again" reach 2 1
forge() { # a frame for the task of host 1, as host 2 would send it
  on 3 python3 - "$@" <<'P'
import socket, struct, sys
vni, mac, address = sys.argv[1:]
def ip(protocol, source, target, body):
    head = struct.pack(">BBHHHBBH4s4s", 0x45, 0, 20 + len(body), 7, 0, 64, protocol, 0, socket.inet_aton(source), socket.inet_aton(target))
    total = sum(struct.unpack(">10H", head)); total = (total & 0xffff) + (total >> 16)
    return head[:10] + struct.pack(">H", ~((total & 0xffff) + (total >> 16)) & 0xffff) + head[12:] + body
def udp(port, body): return struct.pack(">HHHH", 40000, port, 8 + len(body), 0) + body
inner = bytes.fromhex(mac.replace(":", "")) + b"\x02\0\0\0\0\7\x08\0" + ip(17, address.rsplit(".", 1)[0] + ".250", address, udp(9, b"forged"))
raw = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
for _ in range(5):
    raw.sendto(ip(17, "10.84.0.12", "10.84.0.11", udp(4789, struct.pack(">II", 0x08000000, int(vni) << 8) + inner)), ("10.84.0.11", 0))
P
}
came() { docker_on 1 exec "$(task 1)" sh -c 'grep ^Udp: /proc/net/snmp | tail -1' | cut -d' ' -f3; }
mac=$(docker_on 1 inspect -f '{{(index .NetworkSettings.Networks "sealed").MacAddress}}' "$(task 1)")
vni=$(docker_on 1 network inspect -f '{{index .Options "com.docker.network.driver.overlay.vxlanid_list"}}' sealed)
before=$(came)
forge "$vni" "$mac" "$(address 1)"
sleep 0.5
is "forged frames are not delivered" "$before" "$(came)"

for n in 2 1; do docker_on $n swarm leave --force >/dev/null; done
is "no tunnel stays" "" "$(for n in 1 2; do on $n ip -o link | grep -o ': ow[^:]*'; done)"
is "no rules of it stay" "" "$(for n in 1 2; do on $n nft list ruleset | grep "set sealed"; done)"
