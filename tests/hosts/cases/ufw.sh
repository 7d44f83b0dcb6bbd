# shellcheck shell=bash
# Containers work under ufw as installed, and the administrator's own rules keep their effect.
# timeout: 1500

modprobe br_netfilter
outside
docker network create lan >/dev/null
docker run -d --name web --network lan -p 8080:80 busybox httpd -f -h /www >/dev/null
docker run -d --name client --network lan busybox sleep 10000 >/dev/null
docker run -d --name plain busybox sleep 10000 >/dev/null
web=$(docker inspect -f '{{.NetworkSettings.Networks.lan.IPAddress}}' web)

published() { in_outside curl -fs -m 5 "http://198.51.100.1:$1/"; }
get='printf "GET / HTTP/1.0\r\n\r\n" | nc -w 5'
gets() { docker exec "$1" sh -c "$get $2 80 | grep -q hello"; }
check() {
  await "$1: a container reaches outside" gets client 198.51.100.2
  await "$1: so does one on the default bridge" gets plain 198.51.100.2
  succeeds "$1: containers reach each other" gets client "$web"
  is "$1: a published port answers" hello "$(published 8080)"
}

ufw --force enable >/dev/null
defer 'ufw --force reset'
check "after ufw's start"
ufw reload >/dev/null
check "after a reload"

ufw route deny proto tcp to "$web" port 80 >/dev/null
fails "a route deny closes a published port" published 8080
ufw route delete deny proto tcp to "$web" port 80 >/dev/null
in_outside ip route add "$web" via 198.51.100.1
fails "a container's own address stays closed" in_outside curl -fs -m 3 "http://$web/"

docker swarm init --advertise-addr 198.51.100.1 >/dev/null
defer 'docker swarm leave --force'
docker network create -d overlay mesh >/dev/null
docker service create -d --no-resolve-image --name app --network mesh -p 8081:80 busybox httpd -f -h /www >/dev/null
await "a service's port answers" published 8081
await "a task reaches outside" gets "$(docker ps -q --filter name=app.1)" 198.51.100.2
lacks "docker info has no warning" "host's firewall" "$(docker info -f '{{.Warnings}}')"

# A second node, without a firewall and without tasks: requests to it cross the ingress network.
second=$(mktemp -d)
nsenter --net=/run/netns/outside shoald --data-root "$second/data" --exec-root "$second/run" --pidfile "$second/pid" \
  -H "unix://$second/sock" >/dev/null 2>&1 &
defer "kill $!; timeout 30 tail --pid $! -f /dev/null; rm -rf $second"
await "the second daemon starts" docker -H "unix://$second/sock" version
ufw allow 2377/tcp >/dev/null
succeeds "it joins" docker -H "unix://$second/sock" swarm join --advertise-addr 198.51.100.2 \
  --token "$(docker swarm join-token -q worker)" 198.51.100.1:2377
defer "docker -H unix://$second/sock swarm leave"
blocked() { grep -q 4789/udp <<<"$(shoal network doctor)"; }
await "the doctor reports the closed data path" blocked
ufw allow 4789/udp >/dev/null
await "the doctor is content once it is open" shoal network doctor
await "a service's port answers on the other node" in_outside curl -fs -m 5 http://198.51.100.2:8081/
