# shellcheck shell=bash
# Our daemon under layout/trace.c.
LD_PRELOAD=/opt/shoal/trace.so TRACE_FUNCTIONS=/opt/shoal/functions TRACE_HITS=/opt/shoal/$NODE_NAME.hits \
  exec /opt/shoal/shoald --data-root "$NODE_DIR/data" --cgroup-parent "/peerlab-$NODE_NAME" -H "unix://$NODE_SOCK" "$@"
