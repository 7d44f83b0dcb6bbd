# shellcheck shell=bash
# `down` cleans up after a killed `up`, beside a packaged kubelet.service and a ufw that has stopped since.
# only: named
# boot: own
# memory: 4096
# clock: slow

# shellcheck source=/dev/null
. /opt/kubernetes/tests/lifecycle.sh
succeeds "ufw is on" ufw --force enable

# The unit of Kubernetes' package, which fails until kubeadm has run.
printf '%s\n' '[Service]' 'ExecStart=/bin/false' 'Restart=always' 'RestartSec=10' '[Install]' 'WantedBy=multi-user.target' \
  >/usr/lib/systemd/system/kubelet.service
systemctl --quiet enable --now kubelet.service
set_up || return
scenario_interrupted
succeeds "ufw is stopped but still enabled" /lib/ufw/ufw-init flush-all
cluster_down
