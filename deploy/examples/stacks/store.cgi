#!/bin/sh
# A key-value store in /data: POST ?KEY writes, GET ?KEY reads, GET without a key reads every value.
answer() { printf 'Status: %s\r\nContent-Type: text/plain\r\n\r\n' "$1"; }

if [ -e /run/secrets/db_password ] && [ "$HTTP_X_PASSWORD" != "$(cat /run/secrets/db_password)" ]; then
  answer '403 Forbidden'
  exit
fi
key=$(printf %s "$QUERY_STRING" | tr -c 'a-zA-Z0-9-' _)
if [ -z "$key" ]; then
  answer '200 OK'
  cat /data/* 2>/dev/null
elif [ "$REQUEST_METHOD" = POST ]; then
  { head -c "$CONTENT_LENGTH"; echo; } >"/data/.$$" && mv "/data/.$$" "/data/$key" && answer '200 OK'
elif [ -e "/data/$key" ]; then
  answer '200 OK'
  cat "/data/$key"
else
  answer '404 Not Found'
fi
