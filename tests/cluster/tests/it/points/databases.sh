#!/bin/sh
# Runs in shoal-test/databases, as the user postgres. Each transaction moves money between two of 1,000 accounts and adds a
# numbered row to a ledger. PostgreSQL's WAL and MariaDB's redo log are in /logs, and everything else is in /data.
#   write   creates the databases and writes to them for ever
#   count   prints the length of each ledger
#   check   recovers the databases, checks them, and then counts
set -eu
export PGDATA=/data/postgres
options="--no-defaults --datadir=/data/mariadb --innodb-log-group-home-dir=/logs --socket=/tmp/mariadb --skip-networking
  --innodb-log-file-size=4M --innodb-buffer-pool-size=16M --innodb-flush-method=O_DIRECT --innodb-max-dirty-pages-pct=1"
databases="postgres mariadb sqlite_wal sqlite_journal"

sql() {
  case $1 in
    postgres) psql -qAt -v ON_ERROR_STOP=1 ;;
    mariadb) mariadb --no-defaults -S /tmp/mariadb -N test ;;
    *) sqlite3 -bail -cmd '.timeout 60000' "/data/$1" ;;
  esac
}

start() {
  rm -f $PGDATA/postmaster.pid
  # shellcheck disable=SC2086 # The variable holds several arguments.
  /usr/sbin/mariadbd $options --skip-grant-tables >&2 &
  pg_ctl -w -t 300 -o "-c shared_buffers=1MB -c min_wal_size=2MB -c max_wal_size=4MB $*" start >&2
  until echo 'select 1' | sql mariadb >/dev/null 2>&1; do
    kill -0 $!
    sleep 0.2
  done
}

transactions() {
  n=0
  while n=$((n + 1)); do
    payer=$((n * 7919 % 1000)) payee=$((n * 613 % 997))
    echo "begin; update accounts set balance = balance - $n where id = $payer; insert into ledger values ($n, $payer, $payee);
      update accounts set balance = balance + $n where id = $payee; commit;"
    [ $((n % 5)) != 0 ] || sleep 0.1
  done
}

expect() {
  found=$(echo "$2;" | sql "$1" | awk '{print $NF}' | sort -u)
  [ "$found" = "$3" ] || { echo "$1: $2: $found" >&2 && exit 1; }
}

case $1 in
  write)
    initdb -A trust --data-checksums --wal-segsize=1 -X /logs/wal
    mkdir -p /data/mariadb/test
    start -c log_checkpoints=off -c checkpoint_warning=0
    echo 'create extension amcheck' | sql postgres
    echo 'pragma journal_mode = wal' | sql sqlite_wal
    for database in $databases; do
      sql "$database" <<END
create table accounts (id int primary key, balance bigint, filler text);
create table ledger (n int primary key, payer int, payee int);
insert into accounts values $(seq 0 999 | awk '{printf "%s(%d, 0, \047%01000d\047)", (NR > 1 ? "," : ""), $1, 0}');
END
      transactions | sql "$database" &
    done
    touch /tmp/ready
    wait
    ;;
  check)
    start -c fsync=off
    pg_amcheck --heapallindexed -s public postgres >&2
    expect mariadb 'check table accounts, ledger extended' OK
    expect sqlite_wal 'pragma integrity_check' ok
    expect sqlite_journal 'pragma integrity_check' ok
    for database in $databases; do
      expect "$database" 'select max(n) - count(*) from ledger' 0
      expect "$database" 'select count(*) from (select id from (select id, balance from accounts union all
        select payer, n from ledger union all select payee, -n from ledger) a group by id having sum(balance) = 0) b' 1000
    done
    ;;
esac
for database in $databases; do echo 'select count(*) from ledger;' | sql "$database"; done
