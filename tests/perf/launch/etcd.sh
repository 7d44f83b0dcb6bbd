# shellcheck shell=bash
# A member of etcd, with TLS to its peers as Shoal has. ETCD_INITIAL_CLUSTER lists the members.
exec etcd --name "$NODE_NAME" --data-dir "$NODE_DIR/data" --log-level warn --peer-auto-tls \
  --listen-peer-urls "https://$NODE_ADDR:2380" --initial-advertise-peer-urls "https://$NODE_ADDR:2380" \
  --listen-client-urls "unix://$NODE_SOCK" --advertise-client-urls "http://$NODE_ADDR:2379" "$@"
