kind: ClusterConfiguration
etcd:
  local:
    # Debian's release. kubeadm chooses etcd's flags by the tag.
    imageTag: 3.5.16-0
---
kind: KubeletConfiguration
containerLogMaxSize: 64Ki
containerLogMonitorInterval: 3s
---
kind: KubeProxyConfiguration
# Also the default of `up`. kube-proxy has a /proc of its own, so nothing else protects this machine's conntrack limit.
conntrack: {maxPerCore: 0}
