#!/bin/sh
# Appends numbered records to /data/$1, and acknowledges each with a summary of the whole file: TASK:COUNT for each run of records.
# With $PORT it also runs a web server, which calls this script without an argument for each record of the visitor.

# A pipe that holds one line is the lock between the processes of a task.
lock=/dev/shm/lock

append() {
  until read -r _ <$lock; do :; done
  true >>"/data/$FILE" && awk -v name="$FILE" -v task="$TASK" -v host="$HOST" -v visit="${1:+ #$1}" '
    function add(writer) {
      if (writer != last && count) { runs = runs " " last ":" count; count = 0 }
      last = writer; count++
    }
    { add($1 == NR && NF == 2 + ($3 ~ /^#[0-9]+$/) ? $2 : "damaged") }
    END {
      file = "/data/" name
      print NR + 1, task visit >>file
      if (close(file)) exit 1
      add(task)
      print name, host runs, last ":" count visit >"/ledger/acks"
    }' "/data/$FILE"
  status=$?
  echo >$lock
  return $status
}

# The test breaks the server by creating files.
update_server() {
  if [ -e /ledger/stop-listening ]; then
    [ -z "$server" ] || kill "$server"
    server=
  elif [ -z "$server" ]; then
    if [ -e /ledger/loopback ]; then address=127.0.0.1; else address=0.0.0.0; fi
    httpd -f -p "$address:$PORT" -h /ledger &
    server=$!
  fi
}

if [ $# = 0 ]; then
  # The padding is returned but not stored, because each append reads the whole file.
  record=$(head -c "$CONTENT_LENGTH")
  [ ${#record} = "$CONTENT_LENGTH" ] && append "$QUERY_STRING" || exit
  printf 'Content-Length: %s\r\n\r\n%s' ${#record} "$record"
  exit
fi

export FILE="$1"
trap 'stopping=1' TERM
mkfifo $lock
exec 9<>$lock
echo >$lock
until [ "$stopping" ]; do
  [ -z "$PORT" ] || update_server
  append
  sleep 0.25
done
# Like a database, it writes while it stops. A successor that starts too early is thereby seen.
append; sleep 0.4; append
