# shellcheck shell=bash
# The functions of the cases, and the objects that they start with. lab.rs sets the variables.

# shellcheck source=/dev/null
[ ! -e "$FILES/variables" ] || . "$FILES/variables"

docker() {
  local status=0
  "$CLIENT" "$@" || status=$?
  printf ' %s' "$status" >>"$FILES/statuses"
  return "$status"
}

# settings JSON: writes config.json. Single quotes become double quotes.
settings() { echo "${1//\'/\"}" >~/.docker/config.json; }

plugins() { ln -s "$FILES/plugins" ~/.docker/cli-plugins; }

save_variable() { echo "$1=$2" >>"$FILES/variables"; }

create_files() {
  cd "$FILES" || return
  mkdir bin plugins context
  ln -s "$COMPOSE" bin/docker-compose
  ln -s "$COMPOSE" plugins/docker-compose
  ln -s "$BUILDX" plugins/docker-buildx
  printf 'A=1\n# comment\nHOME\nB="two words"\n' >pairs
  tar cf small.tar pairs
  printf 'FROM %s\nARG A\nLABEL built=%s\n' "$IMAGE" "\$A" >context/Dockerfile
  echo "services: {web: {image: '$IMAGE', command: sleep 1d, stop_signal: KILL, deploy: {labels: {team: a}}}}" >stack.yml
  cat >plugins/docker-hello <<'END'
#!/bin/sh
[ "$1" != docker-cli-plugin-metadata ] || exec echo '{"SchemaVersion": "0.1.0", "Vendor": "test"}'
printf '<%s>\n' "$@"
cat
"$DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND" context show
exit 7
END
  cat >bin/docker-credential-test <<'END'
#!/bin/sh
case $1 in
  get) echo '{"Username": "user", "Secret": "secret"}' ;;
  list) echo "{\"$PRIVATE\": \"user\"}" && exit ;;
  *) [ -e ~/"$1" ] || exec cat >~/"$1" ;;
esac
cat >/dev/null
END
  chmod +x plugins/docker-hello bin/docker-credential-test
}

# A swarm with the image $IMAGE, and more images in the registries.
create_base() {
  create_files
  docker swarm init --advertise-addr 127.0.0.1
  docker node update --label-add team=a "$(docker node ls -q)"
  save_variable HOST "$(docker node ls --format '{{.Hostname}}')"
  docker login -u user -p secret "$PRIVATE"
  for name in "$IMAGE" "$REGISTRY/absent:1" "$PRIVATE/absent:1" "$REGISTRY/pinned:latest"; do
    docker import -c 'LABEL team=a' -c 'ENV FROM_IMAGE=yes' -c 'CMD ["sh"]' -m "$name" "$ROOTFS" "$name"
    DIGEST=$(docker push "$name" | grep -o 'sha256:[0-9a-f]*')
  done
  save_variable DIGEST "$DIGEST"
  docker import small.tar small
  docker save -o image.tar small
  docker rmi small "$REGISTRY/absent:1" "$PRIVATE/absent:1" "$REGISTRY/pinned"
}

# The objects of the cases that only read.
create_fixture() {
  local label=--label=team=a
  sleep 1
  save_variable SINCE "$(date +%s)"
  save_variable NODE "$(docker node ls -q)"
  docker import -c 'LABEL team=a' -c 'CMD ["sh"]' "$ROOTFS" shoaltest:latest
  docker pull "$REGISTRY/pinned@$DIGEST"
  docker volume create $label data
  docker network create $label net
  docker network create $label -d overlay mesh
  docker secret create $label token "$FILES/pairs"
  docker config create $label conf "$FILES/pairs"
  docker service create -d $label --name api -p 8081:80 --secret token --config conf --network mesh "$IMAGE" sh -c 'echo ready; exec httpd -f'
  docker stack deploy -c "$FILES/stack.yml" shop
  docker run -d $label --name web -p 8080:80 -p 8443:443 -v data:/data -v "$FILES/context:/bind" --network net \
    --health-cmd true --health-interval 1h --health-start-period 1h --health-start-interval 100ms \
    shoaltest sh -c 'echo one; echo two; echo error >&2; touch /new; exec sleep 1d'
  docker run $label --name 'done' shoaltest sh -c 'exit 3' || true
  docker create --name fresh shoaltest
  docker context create other --docker "host=$DOCKER_HOST"
  mv ~/.docker/contexts "$FILES"
  until [ "$(docker service ls | grep -c 1/1)" = 2 ] && docker ps | grep '(healthy)'; do sleep 0.2; done
  sleep 1
  save_variable UNTIL "$(date +%s)"
}
