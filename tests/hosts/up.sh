# shellcheck shell=bash
# The steps of up.py that the laptop's user types. Each `shoal` is an ssh login, and ufw refuses the sixth in 30 s.

# The client's clock runs as slowly as the servers', so that its timeouts keep their meaning.
shoal() { env LD_PRELOAD="${LIBFAKETIME:?}" FAKETIME="+0 x${CLOCK_RATE:?}" shoal "$@"; }

# visit NODE PATH
visit() { curl -fsS -m 300 --cacert ~/ingress.pem --connect-to "::10.0.0.$1:" "https://shop.lan$2"; }
is_served() { [[ $(visit "$1" /) == *" ordered, "* ]]; }

install_client() {
  fails "the laptop has no Docker" docker --version
  release/install.sh --client
}

swarm_up() { shoal swarm up root@10.0.0.1 root@10.0.0.2 admin@10.0.0.3; }

# The shop's name is private, so its certificate is from the cluster's CA.
enable_ingress() { shoal ingress enable --acme-directory https://127.0.0.1:1/unused; }

add_target() {
  AWS_ACCESS_KEY_ID=test-access-key AWS_SECRET_ACCESS_KEY=test-secret-key \
    shoal backup target add --default --key-file ~/recovery.key offsite "s3:https://${INTERNET:?}:8443/backups/shop"
}

deploy_shop() {
  cd shop || return
  # This page crosses every path in packets of full size: from the database to the web server, the proxy and the visitor.
  cat >web/large <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
sql -c "SELECT repeat('x', 99999)"
END
  chmod +x web/large
  POSTGRES_IMAGE=$INTERNET:5000/postgres SHOP_HOST=shop.lan shoal stack deploy
}

visit_shop() {
  local n
  shoal ingress ca >ingress.pem || return
  for n in 1 2 3; do
    await "node$n serves the shop over HTTPS" is_served $n || return
    is "and a large page" 100000 "$(visit $n /cgi-bin/large | wc -c)"
  done
}

check_backup() {
  has "the target has a complete snapshot" shop_data "$(shoal backup ls shop_db)"
  succeeds "the cluster has no problems" shoal status
}

use_context() {
  succeeds "the context takes a change without the first server" shoal node update --label-add reached=yes node2
}
