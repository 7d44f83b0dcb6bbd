# shellcheck shell=bash disable=SC2016 # the containers' shells expand these
# What users do with kubectl. Each scenario can run alone, on the cluster and the images of lifecycle.sh.
: "${timeout:?}" "${registry:?}"

# Validation would download the API's whole schema.
create() { kubectl create --validate=false -f - >/dev/null || failed "kubectl create"; }
# pod NAME: creates a pod from the spec on standard input.
pod() {
  { printf '%s\n' 'apiVersion: v1' 'kind: Pod' "metadata: {name: $1, labels: {app: $1}}" 'spec:' '  terminationGracePeriodSeconds: 1'
    sed 's/^/  /'; } | create
}
# reaches WHAT OBJECT CONDITION
reaches() { succeeds "$1" kubectl wait "$2" --for "$3" --timeout "$timeout"; }
ready() { reaches "pod $1 is ready" "pod/$1" condition=Ready; }
field() { kubectl get "$1" -o "jsonpath=$2"; }
delete() { succeeds "$* is deleted" kubectl delete --timeout "$timeout" "$@"; }
# prints TEXT COMMAND...
prints() {
  local output
  output=$("${@:2}" 2>&1)
  echo "$output"
  [[ $output == *"$1"* ]]
}
fetch() { curl -fsS -m 5 "http://$1/"; }
# Static busybox's wget needs the host's name service libraries.
get='printf "GET / HTTP/1.0\r\n\r\n" | nc -w 5'

# The pod that several scenarios share. It stays until `down`.
web() {
  [ ! -e /var/tmp/web ] || return 0
  pod web <<<'containers: [{name: web, image: "app:1", ports: [{containerPort: 80, hostPort: 8080}]}]' && ready web && touch /var/tmp/web
}

rolled_out() {
  succeeds "$1" kubectl rollout status deployment/app --timeout "$timeout" && await "it serves version $2" prints "version $2" fetch 10.96.0.20
}
scenario_deployment() {
  create <<'END'
apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  replicas: 2
  selector: {matchLabels: {app: app}}
  template:
    metadata: {labels: {app: app}}
    spec: {terminationGracePeriodSeconds: 1, containers: [{name: app, image: "app:1"}]}
END
  kubectl expose deployment/app --port 80 --cluster-ip 10.96.0.20 >/dev/null
  rolled_out "a Deployment runs an image that is in no registry" 1 || return
  kubectl set image deployment/app app=app:2 >/dev/null
  rolled_out "it rolls" 2
  kubectl rollout undo deployment/app >/dev/null
  rolled_out "it rolls back" 1
  delete deployment/app --cascade=foreground
}

scenario_job() {
  kubectl create job sum --image "$registry/busybox:1" -- busybox expr 40 + 2 >/dev/null
  reaches "a Job of a pulled image completes" job/sum condition=Complete && is "its output" 42 "$(kubectl logs job/sum)"
}

scenario_sidecar() {
  pod sidecar <<END
restartPolicy: Never
volumes: [{name: www, emptyDir: {}}]
initContainers:
- {name: init, image: "app:1", command: [sh, -c, "echo from init >/www/index.html"], volumeMounts: [{name: www, mountPath: /www}]}
- {name: sidecar, image: "app:1", restartPolicy: Always, volumeMounts: [{name: www, mountPath: /www}]}
containers:
- {name: main, image: "app:1", command: [sh, -c, 'until $get 127.0.0.1 80; do sleep 1; done']}
END
  reaches "the sidecar ends with its pod" pod/sidecar 'jsonpath={.status.phase}=Succeeded' &&
    has "it served the init container's file on localhost" "from init" "$(kubectl logs sidecar -c main)"
}

scenario_probes() {
  pod probes <<'END'
containers:
- name: app
  image: app:1
  startupProbe: {tcpSocket: {port: 80}, periodSeconds: 2, failureThreshold: 100}
  readinessProbe: {httpGet: {port: 80}, periodSeconds: 2, timeoutSeconds: 30, failureThreshold: 1}
  livenessProbe: {exec: {command: [test, "!", -e, /tmp/dead]}, periodSeconds: 3, timeoutSeconds: 30, failureThreshold: 1}
END
  ready probes || return
  kubectl exec probes -- rm /www/index.html
  reaches "a failed readiness probe counts" pod/probes condition=Ready=false
  is "it restarts nothing" 0 "$(field pod/probes '{.status.containerStatuses[0].restartCount}')"
  kubectl exec probes -- touch /tmp/dead
  reaches "a failed liveness probe restarts the container" pod/probes 'jsonpath={.status.containerStatuses[0].restartCount}=1'
  ready probes
  delete pod/probes
}

scenario_volumes() {
  kubectl create configmap settings --from-literal colour=blue >/dev/null
  kubectl create secret generic login --from-literal password=sesame >/dev/null
  pod volumes <<'END'
securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 2000, seccompProfile: {type: RuntimeDefault}}
volumes:
- {name: settings, configMap: {name: settings}}
- {name: login, secret: {secretName: login, defaultMode: 0440}}
- {name: disk, emptyDir: {}}
- {name: memory, emptyDir: {medium: Memory}}
containers:
- name: app
  image: app:1
  command: [sleep, "100000"]
  securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
  volumeMounts:
  - {name: settings, mountPath: /settings}
  - {name: settings, mountPath: /etc/colour, subPath: colour}
  - {name: login, mountPath: /login}
  - {name: disk, mountPath: /disk}
  - {name: memory, mountPath: /memory}
END
  ready volumes || return
  is "ConfigMap, subPath and Secret" bluebluesesame "$(kubectl exec volumes -- cat /settings/colour /etc/colour /login/password)"
  is "emptyDir on disk and in memory" $'1000:2000\ntmpfs' \
    "$(kubectl exec volumes -- sh -c 'touch /disk/a /memory/a && stat -c %u:%g /disk/a && stat -fc %T /memory')"
  refuses "a Secret is read-only" "Read-only" kubectl exec volumes -- touch /login/a
}

scenario_oom() {
  pod oom <<'END'
restartPolicy: Never
containers:
- {name: app, image: "app:1", command: [dd, if=/dev/zero, of=/dev/null, bs=200M, count=1], resources: {limits: {memory: 32Mi}}}
END
  reaches "a pod over its memory limit fails" pod/oom 'jsonpath={.status.phase}=Failed' &&
    is "its reason and exit code" "OOMKilled 137" "$(field pod/oom "{.status.containerStatuses[0].state.terminated['reason','exitCode']}")"
}

scenario_resize() {
  pod resize <<<'containers: [{name: app, image: "app:1", resources: {limits: {memory: 32Mi, cpu: 100m}, requests: {cpu: 10m}}}]'
  ready resize || return
  kubectl patch pod resize --subresource resize -p '{"spec":{"containers":[{"name":"app","resources":{"limits":{"memory":"64Mi"}}}]}}' >/dev/null
  await "a limit changes in place" prints $((64 << 20)) kubectl exec resize -- cat /sys/fs/cgroup/memory{.max,/memory.limit_in_bytes}
  is "without a restart" 0 "$(field pod/resize '{.status.containerStatuses[0].restartCount}')"
  has "kubelet has its statistics" 'container_memory_working_set_bytes{container="etcd"' "$(kubectl get --raw /api/v1/nodes/shoal/proxy/metrics/resource)"
}

scenario_logs() {
  local files='/var/log/pods/default_logs_*/app/0.log' follower
  pod logs <<'END'
restartPolicy: Never
containers:
- name: app
  image: app:1
  command: [sh, -c, 'mkfifo /tmp/a /tmp/b /tmp/c; echo 1; cat /tmp/a; seq 2 3000; cat /tmp/b; seq 3001 3100 >&2; cat /tmp/c']
END
  ready logs || return
  timeout "$timeout" kubectl logs -f logs >/var/tmp/followed 2>&1 &
  follower=$!
  await "logs -f starts" grep -qx 1 /var/tmp/followed
  kubectl exec logs -- sh -c ': >/tmp/a'
  await "kubelet rotates the log" sh -c "ls $files.* $files"
  kubectl exec logs -- sh -c ': >/tmp/b'
  await "logs -f follows into the new file" grep -qx 3100 /var/tmp/followed
  kubectl exec logs -- sh -c ': >/tmp/c' 2>/dev/null
  wait "$follower"
  succeeds "it printed every line once" cmp <(seq 3100) /var/tmp/followed
  is "logs --tail reads the new file" 3100 "$(kubectl logs --tail 1 logs)"
}

scenario_exec() {
  web || return
  is "exec passes input" HELLO "$(echo hello | kubectl exec -i web -- tr a-z A-Z)"
  is "it separates the streams and returns the exit code" $'out\n7' "$(kubectl exec web -- sh -c 'echo out; echo err >&2; exit 7' 2>/dev/null; echo $?)"
  refuses "it reports a missing program" "not found" kubectl exec web -- absent
  # A FIFO that is open for writing too never ends, like a keyboard.
  mkfifo /var/tmp/keyboard
  has "exec -it has a terminal of the client's size" "/dev/pts/0 31 101" \
    "$(timeout "$timeout" script -qec 'stty rows 31 cols 101; kubectl exec -it web -- sh -c '\''until [ "$(stty size)" = "31 101" ]; do sleep 1; done; echo $(tty; stty size)'\' /dev/null <>/var/tmp/keyboard)"
}

scenario_attach() {
  pod attach <<<$'restartPolicy: Never\ncontainers: [{name: app, image: "app:1", command: [tr, a-z, A-Z], stdin: true, stdinOnce: true}]'
  ready attach || return
  is "attach passes input, its end, and output" HELLO "$(echo hello | timeout "$timeout" kubectl attach -qi attach)"
}

scenario_cp() {
  web || return
  succeeds "cp into a pod" kubectl cp /bin/busybox web:/tmp/copy
  succeeds "cp out of it" kubectl cp web:/tmp/copy /var/tmp/copy
  succeeds "the file is intact" cmp /bin/busybox /var/tmp/copy
}

scenario_port_forward() {
  web || return
  kubectl port-forward web 8081:80 >/var/log/port-forward.log 2>&1 &
  local forwarder=$!
  await "port-forward reaches the pod" prints "version 1" fetch 127.0.0.1:8081
  is "so do five connections at once" 5 "$(curl -sZ --parallel-immediate -m 60 'http://127.0.0.1:8081/?[1-5]' 2>/dev/null | grep -c 'version 1')"
  kill "$forwarder"
}

scenario_debug() {
  web || return
  succeeds "debug adds a container" kubectl debug web --image app:2 --target web --profile general -c debugger -- \
    cat /www/index.html /proc/1/root/www/index.html
  await "it sees its own files and the target's process" prints $'version 2\nversion 1' kubectl logs web -c debugger
}

scenario_service() {
  web || return
  create <<'END'
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, clusterIP: 10.96.0.21, ports: [{port: 80}]}
END
  kubectl create service nodeport client --tcp 80 --node-port 30080 >/dev/null
  pod client <<<$'shareProcessNamespace: true\ncontainers: [{name: app, image: "app:2"}]'
  ready client || return
  await "the host reaches a ClusterIP" prints "version 1" fetch 10.96.0.21
  has "so does another pod" "version 1" "$(kubectl exec client -- sh -c "$get 10.96.0.21 80")"
  has "and the service's own pod" "version 1" "$(kubectl exec web -c web -- sh -c "$get 10.96.0.21 80")"
  has "a pod reaches the API server" "HTTPS server" "$(kubectl exec client -- sh -c "$get 10.96.0.1 443")"
  is "a host port answers on localhost" "version 1" "$(fetch 127.0.0.1:8080)"
  outside
  has "a pod reaches another host" hello "$(kubectl exec client -- sh -c "$get 198.51.100.2 80")"
  await "that host reaches a node port" prints "version 2" in_outside curl -fsS -m 5 http://198.51.100.1:30080/
  in_outside ip route add 10.244.0.0/24 via 198.51.100.1
  fails "it does not reach a pod's own address" in_outside curl -fs -m 2 "http://$(field pod/web '{.status.podIP}')/"
  ip netns pids outside | xargs kill
  ip link del uplink
  ip netns del outside
}
