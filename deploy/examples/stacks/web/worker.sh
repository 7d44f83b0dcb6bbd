# Writes a report into the database every two seconds.
while :; do
  wget -qO /dev/null --header "X-Password: $(cat /run/secrets/db_password)" \
    --post-data "report of release $RELEASE, $(date)" "http://db/cgi-bin/store?report-$RELEASE"
  sleep 2
done
