# Appends numbered records to /data/$1, and acknowledges each with a summary of the whole file: TASK:COUNT for each run of records.
append() {
  true >>"/data/$1" && awk -v name="$1" -v task="$TASK" -v host="$HOST" '
    function add(writer) {
      if (writer != last && count) { runs = runs " " last ":" count; count = 0 }
      last = writer; count++
    }
    { add($1 == NR && NF == 2 ? $2 : "damaged") }
    END {
      file = "/data/" name
      print NR + 1, task >>file
      if (close(file)) exit 1
      add(task)
      print name, host runs, last ":" count >"/ledger/acks"
    }' "/data/$1"
}
trap 'stopping=1' TERM
until [ "$stopping" ]; do append "$1"; sleep 0.25; done
# Like a database, it writes while it stops. A successor that starts too early is thereby seen.
append "$1"; sleep 0.4; append "$1"
