#!/bin/sh
# The front page: the worker's report, from the cache or else from the database.
key="report-$RELEASE"
if ! report=$(wget -qO- "http://cache/cgi-bin/store?$key"); then
  report=$(wget -qO- --header "X-Password: $(cat /run/secrets/db_password)" "http://db/cgi-bin/store?$key") &&
    wget -qO /dev/null --post-data "$report" "http://cache/cgi-bin/store?$key"
fi
printf 'Content-Type: text/plain\r\n\r\n'
echo "Hello from release $RELEASE on $(hostname)"
echo "${report:-no report yet}"
