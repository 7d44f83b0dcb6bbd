# shellcheck shell=bash disable=SC2154,SC2016 # `run` sets the variables; containers expand the quoted ones.
# A case runs in an empty folder, whose Windows path is $here, and names its objects $id.

shoal() { timeout 300 wine shoal.exe "$@"; }
native() { env -u DOCKER_CONTEXT "$SHOAL_TEST_BIN/shoal" -H "unix://$world/server/shoal.sock" "$@"; }
# As Windows PowerShell's `>` writes a file.
utf16() { sed 's/$/\r/' | iconv -t UTF-16; }

# prints TEXT COMMAND...
prints() {
  local output
  output=$("${@:2}") && [ "$output" = "$1" ] && return
  echo "${*:2}: expected '$1', got '$output'" >&2 && return 1
}

# fails PATTERN COMMAND...
fails() {
  local output
  ! output=$("${@:2}" 2>&1) && grep -q -- "$1" <<<"$output" && return
  echo "${*:2}: expected a failure with '$1', got '$output'" >&2 && return 1
}

eventually() {
  local deadline=$((SECONDS + 90))
  until "$@" &>/dev/null; do
    [ $SECONDS -lt $deadline ] || { "$@"; return; }
    sleep 0.5
  done
}

case_run() {
  local status=0
  shoal run --rm busybox sh -c 'echo out; echo error >&2; exit 7' >out 2>error || status=$?
  prints '7 out error' echo "$status" "$(<out)" "$(<error)"
  # The output starts only after the input has ended.
  head -c 1000000 /dev/urandom >data
  shoal run --rm -i busybox sh -c 'cat >/tmp/data; cat /tmp/data' <data >copy
  cmp data copy
  echo 'WORD=grüß' | utf16 >variables
  prints 'grüß' shoal run --rm --env-file "$here\\variables" busybox sh -c 'echo "$WORD"'
  prints $'out\nout\nout' shoal run --rm -v "$here:/a:ro" -v '.\out:/b' --mount type=bind,src=.,dst=/c busybox cat /a/out /b /c/out
}

case_build() {
  mkdir -p app/src/deep
  touch app/src/deep/{kept,private.key}
  echo 'src/*/*.key' | utf16 >app/.dockerignore
  printf hidden >token
  utf16 >Dockerfile <<'END'
FROM busybox AS image
COPY src/deep /deep
FROM image AS secret
RUN --mount=type=secret,id=token cp /run/secrets/token /deep/
FROM scratch
COPY --from=secret /deep /deep
END
  local buildkit
  for buildkit in 0 1; do
    DOCKER_BUILDKIT=$buildkit shoal build -t "$id" --target image -f "$here\\Dockerfile" "$here\\app"
    prints '/deep/kept 755 0' native run --rm "$id" sh -c 'stat -c "%n %a %u" /deep/*'
  done
  shoal build -f Dockerfile --secret "id=token,src=$here\\token" -o "$here\\out" --cache-to "type=local,dest=$here\\cache" '.\app'
  prints hidden cat out/deep/token
  test -s cache/index.json
}

case_copy() {
  native run -d --name "$id" busybox sleep 1000
  mkdir -p tree/a/b
  head -c 300000 /dev/urandom >tree/a/b/größe
  touch -d @1000000000 tree/a/b/größe
  shoal cp "$here\\tree" "$id:/whole"
  shoal cp '.\tree\.' "$id:/tmp"
  prints $'755\n755' native exec "$id" stat -c %a /{whole,tmp}/a/b/größe
  shoal cp "$id:/whole" 'tree\..\back'
  diff -r tree back
  prints 1000000000 stat -c %Y back/a/b/größe
  shoal cp "$id:/whole" "C:\\$id"
  diff -r tree "../$id"

  native exec "$id" sh -c 'mkdir /odd; cd /odd; for name; do echo "$name" >"$name"; done; mkfifo fifo; ln -s z link' \
    sh '..\escaped' 'z:stream' 'nul.txt' 'z.' Case case z
  fails 'skipped [56] of the files' shoal cp "$id:/odd" .
  prints $'Case\nz' cat odd/{Case,z}
  prints $'back\nodd\ntree' ls
}

case_logs() {
  native run -d --name "$id" busybox sh -c 'echo first; until [ -e /go ]; do sleep 0.2; done; seq 20000'
  shoal logs -f "$id" >log &
  eventually grep first log
  shoal exec -d "$id" touch /go
  wait $!
  { echo first && seq 20000; } | cmp - log
  { shoal logs "$id" 2>error || true; } | head -1
  prints '' cat error
}

case_stack() {
  mkdir -p site/css data app
  echo page >site/css/main
  touch site/css/draft
  echo 'site/css/draft' >.shoalignore
  for file in data/seed settings password app/built; do echo "${file#*/}" >$file; done
  printf 'FROM busybox\nCOPY built /\n' >app/Dockerfile
  cat >compose.yaml <<'END'
services:
  web:
    build: app
    command: sh -c 'echo $$(ls /site/css; cat /site/css/main /data/seed /settings /run/secrets/password /built); exec sleep 1000'
    stop_grace_period: 1s
    volumes: ["./site:/site:ro", "./data:/data", "./settings:/settings:ro"]
    secrets: [password]
secrets:
  password: {file: password}
END
  # Compose for Linux resolves the project, and its paths get the form that they have on Windows.
  env -u DOCKER_CONTEXT "$SHOAL_TEST_COMPOSE" -p "$id" config | sed "\\|$drive|{s||C:|; s|/|\\\\|g}" | utf16 >resolved
  shoal stack deploy -c - "$id" <resolved
  eventually prints 'main page seed settings password built' shoal service logs --raw "${id}_web"
  local mounts=(native service inspect --format '{{range .Spec.TaskTemplate.ContainerSpec.Mounts}}{{.Type}} {{end}}' "${id}_web")
  [[ $("${mounts[@]}") != *bind* ]]
  local tasks
  tasks=$(native service ps -q "${id}_web")
  shoal stack deploy -c - "$id" <resolved
  prints "$tasks" native service ps -q "${id}_web"
  shoal stack rm "$id"
}

case_files() {
  native run --rm -v "$id:/data" busybox touch /data/file
  shoal volume backup -o "$here\\volume.tar" "$id"
  shoal swarm backup --key-file key -o swarm.backup
  # Wine derives a mode from the access list, and gives the group the same access as the user.
  [[ $(stat -c %a volume.tar key) == ??0?*0 ]]
  printf '@echo %%1>helper.log\r\n' >"$drive/bin/docker-credential-script.cmd"
  echo '{"credsStore": "script"}' | utf16 >config.json
  shoal --config "$here" --context default logout registry.test
  grep erase helper.log
  fails 'only on a Linux host' shoal kubernetes status
  fails 'expected npipe:' shoal -H 'npipe://C:/key' ps
}

case_console() {
  mkfifo keys
  exec 3<>keys
  local program='stty raw -echo; printf "\377ready"; head -c 3 | od -An -tx1; stty size; exit 5' status=0
  echo "$program" >program
  # Wine leaves the Unix terminal's signal keys on.
  timeout 300 script -qefc "stty -isig rows 31 cols 97; wine shoal.exe run -it --name $id -v .:/a busybox sh /a/program" screen <&3 &
  eventually grep ready screen
  # Ctrl-Z is a key, and the input continues after it. Ctrl-C cannot be tested: under wine 8 it gives an empty read.
  for key in '\032' a b; do printf %b "$key" >&3 && sleep 1; done
  wait $! || status=$?
  prints 5 echo $status
  native logs "$id" >log
  grep -a '1a 61 62' log
  grep -a '31 97' log
}
