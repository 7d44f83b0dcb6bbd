# The steps of the pipeline. A step fails while its input is missing, and the restart policy tries it again.
set -e
store=http://store/cgi-bin/store
case $1 in
count)
  wget -qO /dev/null --post-data "part $RELEASE $(seq "${RELEASE}00" | wc -l)" "$store?part-$RELEASE-$SLOT"
  ;;
sum)
  total=$(wget -qO- "$store" | grep "^part $RELEASE " | awk '{sum += $3} END {print sum; exit NR < 3}')
  wget -qO /dev/null --post-data "release $RELEASE counted $total" "$store?result"
  ;;
esac
