# shellcheck shell=bash disable=SC2154
# The default AppArmor profile denies what Docker's denies, even where seccomp and read-only mounts are turned off.

confined='docker-default (enforce)'
is "AppArmor confines" "$confined" "$(output_of busybox cat /proc/self/attr/current)"
is "it denies mounts" denied "$(output_of --cap-add SYS_ADMIN busybox sh -c 'mount -t tmpfs x /tmp 2>/dev/null || echo denied')"
is "unconfined is possible" unconfined "$(output_of --security-opt apparmor=unconfined busybox cat /proc/self/attr/current)"
is "a profile that is not loaded" 1 "$(output_of --security-opt apparmor=nosuch busybox true | grep -c 'apparmor failed to apply profile')"
docker run -d --name one busybox sleep 1000 >/dev/null
is "exec is confined" "$confined" "$(docker exec one cat /proc/self/attr/current)"
is "inspect names the profile" docker-default "$(docker inspect -f '{{.AppArmorProfile}}' one)"
docker rm -f one >/dev/null
echo -n docker-default >/sys/kernel/security/apparmor/.remove
is "an unloaded profile is loaded again" "$confined" "$(output_of busybox cat /proc/self/attr/current)"

probe='
import socket
def attempt(name, action):
    try:
        action()
        print(name, "allowed")
    except OSError as error:
        print(name, "denied" if error.errno == 13 else error)
attempt("unix", lambda: socket.socketpair())
attempt("alg", lambda: socket.socket(socket.AF_ALG, socket.SOCK_SEQPACKET))
attempt("vsock", lambda: socket.socket(socket.AF_VSOCK))
for path in ["sys/net/ipv4/ip_forward", "sys/vm/swappiness", "sys/kernel/shmmax", "self/oom_score_adj"]:
    attempt(path, lambda: open("/proc/" + path, "r+"))
'
results=$(docker run --rm --security-opt seccomp=unconfined --security-opt systempaths=unconfined "${debian[@]}" python3 -c "$probe")
for line in "unix allowed" "alg denied" "vsock denied" "ip_forward denied" "swappiness denied" "shmmax allowed" "oom_score_adj allowed"; do
  has "$line" "$line" "$results"
done
has "the ABI is pinned" "abi <abi/3.0>," "$(cat /run/shoal/apparmor-profile)"

docker run -d --name confined --sysctl net.ipv4.ip_forward=1 busybox sleep 1000 >/dev/null
is "a privileged exec stays confined" "docker-default (enforce)" "$(docker exec --privileged confined cat /proc/self/attr/current)"

# As after an upgrade: the kernel has a weaker profile of the same name.
echo 'profile docker-default flags=(attach_disconnected) { file, capability, network, signal, }' | apparmor_parser --replace --skip-cache
rm /run/shoal/apparmor-profile
systemctl restart shoald
fails "an outdated profile is replaced" docker run --rm --security-opt systempaths=unconfined busybox \
  sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'

# The label that processes get under kernel.apparmor_restrict_unprivileged_unconfined, which this kernel lacks.
# shellcheck disable=SC2016 # the container's shell expands it
succeeds "processes with a stacked label signal each other" docker run --rm --security-opt 'apparmor=docker-default//&unconfined' busybox \
  sh -ec 'grep "//&" /proc/self/attr/current; sleep 1000 & kill $!'
