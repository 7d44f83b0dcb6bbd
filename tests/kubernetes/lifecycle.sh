# shellcheck shell=bash
# `shoal kubernetes up`, `status` and `down` on a disposable host, with the helpers of tests/hosts/guest/lib.sh.

PATH=/opt/kubernetes/bin:$PATH
registry=127.0.0.1:5000
timeout=${await_seconds:-120}s
# As sudo runs it for the user ann.
up=(env SUDO_UID=1500 SUDO_GID=1500 shoal kubernetes up --timeout "$((2 * ${timeout%s}))s")
options=(--image-repository "$registry" --kubeadm-config /opt/kubernetes/tests/kubeadm.yaml)

as_ann() { HOME=/home/ann setpriv --reuid 1500 --regid 1500 --clear-groups "$@"; }
cluster_state() { shoal kubernetes status --format '{{.State}}'; }
pod_containers() { shoal ps -q --filter label=io.kubernetes.pod.uid | sort; }

# refuses WHAT TEXT COMMAND...
refuses() {
  local output
  if output=$("${@:3}" 2>&1); then failed "$1: succeeded: $output"; else has "$1" "$2" "$output"; fi
}

# Everything that `down` has to restore.
host_state() {
  find /etc /usr/libexec /var/lib /var/log /run /sys/fs/cgroup -maxdepth 4 -regextype egrep -regex '/run/systemd|.*\.slice' -prune -o \
    -regex '.*/([^/]*kube[^/]*|cni|etcd|cri.sock|daemon.json)|/var/log/(pods|containers)' -not -name '*.log' -print | sort
  findmnt -rn -o TARGET | grep -E 'kube|shoal/.*/'
  ip -o link | cut -d: -f2
  nft list ruleset 2>/dev/null | grep -iE 'kube|cni'
  sysctl vm.overcommit_memory kernel.panic{,_on_oops} kernel.keys.root_max{keys,bytes}
  pgrep -l '^(kube|etcd)'
  pgrep -lx shoal
  shoal ps -aq --filter label=io.kubernetes.pod.uid
  shoal images --format '{{.Repository}}:{{.Tag}}' | grep -E 'kube|etcd|^app' | sort
  stat -c '%U %a' /home/ann/.kube/config
  cat /home/ann/.kube/config /root/.kube/config 2>&1
}
is_restored() { succeeds "$1" diff /var/tmp/host-state <(host_state); }

build_app() {
  local context=/var/tmp/app version
  mkdir -p "$context"/root/{bin,www,tmp}
  cp /bin/busybox "$context/root/bin/"
  printf '%s\n' 'FROM scratch' 'COPY root /' 'RUN ["/bin/busybox", "--install", "-s", "/bin"]' 'COPY index.html /www/' \
    'CMD ["httpd", "-f", "-h", "/www"]' >"$context/Dockerfile"
  for version in 1 2; do
    echo "version $version" >"$context/index.html"
    succeeds "docker builds app:$version" env DOCKER_BUILDKIT=0 docker build -q -t "app:$version" "$context" || return
  done
}

set_up() {
  mkdir -p /opt/cni /home/ann/.kube
  ln -s /opt/kubernetes/cni /opt/cni/bin
  echo 'ann:x:1500:1500::/home/ann:/bin/sh' >>/etc/passwd
  printf '%s\n' 'apiVersion: v1' 'clusters: []' 'contexts:' '- context: {}' '  name: work' 'current-context: work' 'kind: Config' \
    'users: []' | install -m 600 /dev/stdin /home/ann/.kube/config
  chown -R 1500:1500 /home/ann
  echo "{version: 0.1, storage: {filesystem: {rootdirectory: /opt/kubernetes/registry}}, http: {addr: '$registry'}}" >/var/tmp/registry.yml
  docker-registry serve /var/tmp/registry.yml >/var/log/registry.log 2>&1 &
  await "the registry starts" curl -fs "http://$registry/v2/" && build_app || return
  host_state >/var/tmp/host-state
  return 0
}

# These two scenarios need a host without a cluster.
before_up=(refusals interrupted)

scenario_refusals() {
  is "status without a cluster" absent "$(cluster_state)"
  refuses "up needs root" "sudo shoal kubernetes up" as_ann shoal kubernetes up "${options[@]}"
  refuses "a missing kubeadm is named" "kubeadm, kubelet" env PATH="${PATH#*:}" "${up[@]}" "${options[@]}"
  has "a dry run lists the sysctls" "kernel.panic=10 (now 0)" "$("${up[@]}" "${options[@]}" --dry-run 2>&1)"
  refuses "a routed network is refused" "on docker0" "${up[@]}" "${options[@]}" --pod-network-cidr 172.17.0.0/24
  refuses "a misspelled field is refused" maxPodz "${up[@]}" --image-repository "$registry" \
    --kubeadm-config <(echo '{kind: KubeletConfiguration, maxPodz: 1}')
  install -D /dev/null /etc/kubernetes/kubelet.conf
  refuses "up leaves another cluster alone" "did not create" "${up[@]}" "${options[@]}"
  has "so does down" "nothing was changed" "$(shoal kubernetes down)"
  succeeds "its files stay" rm /etc/kubernetes/kubelet.conf
  rmdir /etc/kubernetes
  is_restored "refusals change nothing"
  refuses "an empty mirror is reported" "could not pull $registry/none/kube-apiserver" "${up[@]}" --image-repository "$registry/none"
  succeeds "down follows a failed up" shoal kubernetes down
  is_restored "it leaves nothing"
}

has_pods() { [ -n "$(pod_containers)" ]; }
scenario_interrupted() {
  "${up[@]}" "${options[@]}" >/var/log/interrupted.log 2>&1 &
  local pid=$!
  await "the first pod starts" has_pods
  refuses "one command runs at a time" "is running" shoal kubernetes down
  kill -KILL "$pid"
  wait "$pid" 2>/dev/null
  is "status after a killed up" incomplete "$(cluster_state)"
}

# cluster_up [SCENARIO...]
cluster_up() {
  local name
  for name in "${before_up[@]}"; do
    if [[ $# = 0 || " $* " == *" $name "* ]]; then "scenario_$name"; fi
  done
  "${up[@]}" "${options[@]}" || { failed "up"; return; }
  is "the user who called sudo sees it running" running "$(as_ann shoal kubernetes status --format '{{.State}}')"
  has "the node's runtime is Shoal" shoal:// "$(kubectl get node shoal -o 'jsonpath={.status.nodeInfo.containerRuntimeVersion}')"
}

# run_scenarios [SCENARIO...]
run_scenarios() {
  local name names=("$@")
  [ $# != 0 ] || mapfile -t names < <(compgen -A function scenario_ | cut -d_ -f2-)
  for name in "${names[@]}"; do
    [[ " ${before_up[*]} " != *" $name "* ]] || continue
    echo "-- $name (at $SECONDS s)"
    "scenario_$name" || kubectl get events --field-selector type=Warning | tail -5
  done
}

scenario_restarts() {
  local before
  web || return
  before=$(pod_containers)
  refuses "up refuses other options" "another --service-cidr" "${up[@]}" --service-cidr 10.97.0.0/16
  kill -KILL "$(cat /run/shoald.pid)" "$(pgrep -x kubelet)"
  await "the daemon restarts" shoal info
  await "so does kubelet" shoal kubernetes status
  refuses "without the daemon, down only stops kubelet" "kubelet is stopped" shoal -H unix:///run/absent.sock kubernetes down
  await "status reports a stopped kubelet" prints degraded cluster_state
  succeeds "up starts it" "${up[@]}"
  succeeds "up can be repeated" "${up[@]}"
  succeeds "prune runs" docker system prune -f
  await "exec works again" kubectl exec web -- true
  is "the containers are the same" "$before" "$(pod_containers)"
}

cluster_down() {
  shoal kubernetes status
  shoal kubernetes down || failed "down"
  is_restored "down leaves nothing behind"
  has "down can be repeated" "nothing was changed" "$(shoal kubernetes down)"
}
