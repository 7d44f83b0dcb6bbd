ARG BASE=postgres:17-alpine

FROM $BASE AS client
COPY sql /usr/local/bin/
ENTRYPOINT []

FROM client AS migrate
COPY migrate/ /migrate/
CMD ["sql", "--single-transaction", "-f", "/migrate/schema.sql"]

FROM client AS worker
COPY worker/ /worker/
CMD ["/worker/ship"]

FROM client AS web
RUN command -v httpd || apk add --no-cache busybox-extras
COPY web/ /www/cgi-bin/
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
