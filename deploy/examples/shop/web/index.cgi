#!/bin/sh
# Counts the orders. /?order places one first.
[ "$QUERY_STRING" != order ] || sql -qc 'INSERT INTO orders DEFAULT VALUES'
counts=$(sql -c "SELECT count(*) || ' ordered, ' || count(shipped) || ' shipped' FROM orders")
printf 'Content-Type: text/plain\r\n\r\nHello from the shop: %s\n' "${counts:-the database is unavailable}"
