//! The table of options. `docs/options.md` shows it.

use super::Shape::{Bool, List, Map, Number, Size, Text};
use super::{Known, file, file_works, letter, none, works};

/// All options, in the order of `--help`.
pub fn known() -> impl Iterator<Item = &'static Known> {
    [DAEMON, CONTAINERS, IMAGES, NETWORKS, CLUSTER, IGNORED]
        .into_iter()
        .flatten()
}

/// The daemon's process, files and log, and its API.
#[rustfmt::skip]
const DAEMON: &[Known] = &[
    letter('H', works("host", "hosts", List,
        "Serve the API at this address: unix://PATH, tcp://HOST:PORT or fd://")),
    works("data-root", "data-root", Text,
        "Directory for images, containers, volumes and the cluster's state (default /var/lib/shoal)"),
    works("exec-root", "exec-root", Text,
        "Directory for sockets and other state of running containers (default /run/shoal)"),
    letter('p', works("pidfile", "pidfile", Text,
        "File that holds the daemon's PID (default /run/shoald.pid)")),
    works("config-file", "", Text, "JSON file with options (default /etc/shoal/daemon.json)"),
    works("validate", "", Bool, "Check the options and the configuration file, and exit"),
    works("stop-containers", "", Bool, "Stop containers that are still running after the daemon has exited, then exit"),
    letter('G', works("group", "group", Text,
        "Group whose members may use the Unix socket (default docker)")),
    letter('D', works("debug", "debug", Bool, "Same as --log-level debug")),
    letter('l', works("log-level", "log-level", Text,
        "Lowest level that is logged: debug, info, warn, error or fatal")),
    works("log-format", "log-format", Text, "Format of the daemon's own log: text or json"),
    works("tls", "tls", Bool, "Serve TCP addresses over TLS, without client certificates"),
    works("tlsverify", "tlsverify", Bool, "Serve TCP addresses over TLS, and require a client certificate"),
    works("tlscacert", "tlscacert", Text,
        "CA certificate file for verifying client certificates (default ~/.docker/ca.pem)"),
    works("tlscert", "tlscert", Text, "Server certificate file (default ~/.docker/cert.pem)"),
    works("tlskey", "tlskey", Text, "Private key file of the server certificate (default ~/.docker/key.pem)"),
    works("live-restore", "live-restore", Bool,
        "Leave containers running when the daemon exits (default true)"),
    works("shutdown-timeout", "shutdown-timeout", Number,
        "Seconds to wait for containers to stop when the daemon shuts down (default 15)"),
    works("allow-plain-tcp", "allow-plain-tcp", Bool,
        "Allow serving the API without TLS on addresses that other machines can reach"),
    works("authorization-plugin", "authorization-plugins", List, "Authorization plugin that approves or denies each API request"),
    works("experimental", "experimental", Bool,
        "Report experimental mode, which the docker CLI requires for build --squash"),
    works("feature", "features", Map, "Turn a feature on or off (NAME=true or NAME=false)"),
    works("metrics-addr", "metrics-addr", Text, "Serve Prometheus metrics at HOST:PORT"),
    works("min-api-version", "min-api-version", Text, "Oldest API version that is served (default 1.24)"),
    works("oom-score-adjust", "oom-score-adjust", Number,
        "OOM score adjustment of the daemon's process (-1000 to 1000)"),
    works("raw-logs", "raw-logs", Bool, "Log without colours, even on a terminal"),
];

/// Defaults of containers, and runtimes.
#[rustfmt::skip]
const CONTAINERS: &[Known] = &[
    works("log-driver", "log-driver", Text, "Default log driver for containers (default json-file)"),
    works("log-opt", "log-opts", Map, "Setting of the default log driver (KEY=VALUE)"),
    works("init", "init", Bool, "Run containers with --init by default"),
    works("default-shm-size", "default-shm-size", Size,
        "Default size of /dev/shm in containers (default 64MiB)"),
    works("default-ulimit", "default-ulimits", List,
        "Default resource limit for containers (nofile=SOFT[:HARD])"),
    works("no-new-privileges", "no-new-privileges", Bool,
        "Keep new containers from gaining privileges through setuid programs"),
    works("cgroup-parent", "cgroup-parent", Text, "Parent cgroup for all containers"),
    works("add-runtime", "runtimes", Map, "Add an OCI runtime that `run --runtime` can select (NAME=PATH)"),
    works("default-runtime", "default-runtime", Text, "Runtime for containers created without --runtime (default runc)"),
    works("exec-opt", "exec-opts", List, "Runtime setting, such as native.cgroupdriver=systemd"),
    works("default-ipc-mode", "default-ipc-mode", Text,
        "IPC mode for containers created without --ipc: shareable or private (default private)"),
    works("default-cgroupns-mode", "default-cgroupns-mode", Text,
        "Cgroup namespace for containers created without --cgroupns: host or private"),
    works("init-path", "init-path", Text, "Path to the init program that --init runs"),
    works("cdi-spec-dir", "cdi-spec-dirs", List,
        "Directory to search for CDI device files (default /etc/cdi, /var/run/cdi)"),
    works("seccomp-profile", "seccomp-profile", Text,
        "Default seccomp profile: a file, or \"unconfined\" to turn seccomp off (default builtin)"),
    works("userns-remap", "userns-remap", Text,
        "Map UIDs and GIDs in containers to the subordinate ranges of this user (USER[:GROUP] or 'default')"),
];

/// Registries, images and builds.
#[rustfmt::skip]
const IMAGES: &[Known] = &[
    works("insecure-registry", "insecure-registries", List, "Registry that may use plain HTTP or an unverified certificate"),
    works("registry-mirror", "registry-mirrors", List, "URL of a mirror that is tried before Docker Hub"),
    works("max-concurrent-downloads", "max-concurrent-downloads", Number,
        "Concurrent downloads for each pull (default 3)"),
    works("image-gc-high", "image-gc-high", Number,
        "Disk usage in percent above which unused images are removed (default 0: never)"),
    works("image-gc-low", "image-gc-low", Number,
        "Disk usage in percent at which image removal stops (default: --image-gc-high minus 10)"),
    works("image-gc-keep-releases", "image-gc-keep-releases", Number,
        "Number of previously deployed images to keep for each service (default 0: keep all)"),
    works("image-gc-spare", "image-gc-spare", Number,
        "Seconds after its last use before an image may be removed automatically (default 600)"),
    works("image-gc-every", "image-gc-every", Number,
        "Seconds between checks for images to remove automatically (default 60)"),
    works("http-proxy", "http-proxy", Text, "Proxy for the daemon's HTTP requests"),
    works("https-proxy", "https-proxy", Text, "Proxy for the daemon's HTTPS requests"),
    works("no-proxy", "no-proxy", Text, "Names and addresses to reach without a proxy, separated by commas"),
    works("max-concurrent-uploads", "max-concurrent-uploads", Number,
        "Concurrent uploads for each push (default 5)"),
    works("max-download-attempts", "max-download-attempts", Number,
        "Attempts for each layer of a pull (default 5)"),
    file_works("trust-policy", Map,
        "Which images may run on this host, and whose signatures they need; applies in addition to the cluster's policy"),
    file_works("builder", Map,
        "Build settings. `gc`: size of the build cache (by default at most 60% of the disk, leaving 20% of the disk free). `entitlements`: what `--allow` may grant. `history`: how many finished builds to keep (`maxEntries`) and for how long (`maxAge`). `clusterCache`: which nodes' caches this node uses (all, managers or off; default all)"),
];

/// Networks.
#[rustfmt::skip]
const NETWORKS: &[Known] = &[
    works("bip", "bip", Text, "IPv4 address and prefix of the default bridge"),
    letter('b', works("bridge", "bridge", Text,
        "Name of the default bridge, or \"none\" to disable it (default docker0)")),
    works("mtu", "mtu", Number, "MTU of the default bridge (default 1500)"),
    works("default-address-pool", "default-address-pools", List,
        "Range from which local networks get their subnets (base=10.8.0.0/16,size=24)"),
    works("ip-forward", "ip-forward", Bool, "Enable IP forwarding on the host (default true)"),
    works("dns", "dns", List, "DNS server for containers, instead of the host's"),
    works("dns-search", "dns-search", List, "Search domain for containers' /etc/resolv.conf"),
    works("dns-opt", "dns-opts", List, "Option for containers' /etc/resolv.conf"),
    works("fixed-cidr", "fixed-cidr", Text, "IPv4 range for containers on the default bridge"),
    works("bip6", "bip6", Text, "IPv6 address and prefix of the default bridge"),
    works("fixed-cidr-v6", "fixed-cidr-v6", Text, "IPv6 range for containers on the default bridge"),
    works("ipv6", "ipv6", Bool, "Give containers on the default bridge IPv6 addresses"),
    works("ip", "ip", Text,
        "Default host address for ports published on the default bridge"),
    works("icc", "icc", Bool, "Let containers on the default bridge reach each other (default true)"),
    works("ip-masq", "ip-masq", Bool, "Use NAT for traffic that leaves the default bridge (default true)"),
    works("default-gateway", "default-gateway", Text, "IPv4 gateway for containers on the default bridge"),
    works("default-gateway-v6", "default-gateway-v6", Text,
        "IPv6 gateway for containers on the default bridge"),
    works("default-network-opt", "default-network-opts", Map,
        "Option for all new networks of a driver (DRIVER=OPTION=VALUE)"),
    works("host-gateway-ip", "host-gateway-ips", List,
        "Address that 'host-gateway' in --add-host resolves to (default: the address of the default bridge)"),
    works("ip6tables", "ip6tables", Bool,
        "Add rules to ip6tables that let containers' traffic pass (default true)"),
    works("ip-forward-no-drop", "ip-forward-no-drop", Bool,
        "When enabling IP forwarding, do not drop traffic between the host's other interfaces"),
    works("iptables", "iptables", Bool,
        "Configure iptables, ufw and firewalld to let containers' traffic pass (default true)"),
    works("userland-proxy", "userland-proxy", Bool,
        "Proxy published ports that the kernel cannot forward (default true)"),
    file_works("host-gateway-ip", Text, "Older form of host-gateway-ips, with one address"),
];

/// This node in a swarm.
#[rustfmt::skip]
const CLUSTER: &[Known] = &[
    works("label", "labels", List, "Label of this node's engine, for placement constraints (KEY=VALUE)"),
    works("swarm-default-advertise-addr", "swarm-default-advertise-addr", Text,
        "Address or interface to advertise when `swarm init` or `swarm join` has no --advertise-addr"),
    works("cluster-access", "cluster-access", Bool,
        "Let other nodes of the swarm reach this node's containers (default true)"),
    works("node-generic-resource", "node-generic-resources", List,
        "Resources that services may reserve on this node (gpu=2, gpu=UUID)"),
    works("service-allow", "service-allow", List,
        "Options of docker run that services may use on this node (privileged, gpus, device=/dev/dri*, pid, all)"),
    works("credential-helper", "credential-helpers", List,
        "Credential helper for a registry (HOST=NAME); docker-credential-NAME runs when a task's pull from HOST fails"),
];

/// dockerd's options that have no effect here.
#[rustfmt::skip]
const IGNORED: &[Known] = &[
    none("allow-direct-routing", "allow-direct-routing", Bool),
    none("api-cors-header", "api-cors-header", Text),
    none("bridge-accept-fwmark", "bridge-accept-fwmark", Text),
    none("containerd", "containerd", Text),
    none("containerd-namespace", "containerd-namespace", Text),
    none("containerd-plugins-namespace", "containerd-plugins-namespace", Text),
    none("cpu-rt-period", "cpu-rt-period", Number),
    none("cpu-rt-runtime", "cpu-rt-runtime", Number),
    none("cri-containerd", "cri-containerd", Bool),
    none("firewall-backend", "firewall-backend", Text),
    none("network-control-plane-mtu", "network-control-plane-mtu", Number),
    none("network-diagnostic-port", "network-diagnostic-port", Number),
    file("allow-nondistributable-artifacts", List),
    file("containerd-plugin-namespace", Text),
    file("nri-opts", Map),
    file("resolv-conf", Text),
    file("swarm-raft-election-tick", Number),
    file("swarm-raft-heartbeat-tick", Number),
    none("rootless", "rootless", Bool),
    none("selinux-enabled", "selinux-enabled", Bool),
    letter('s', none("storage-driver", "storage-driver", Text)),
    none("storage-opt", "storage-opts", List),
    none("userland-proxy-path", "userland-proxy-path", Text),
    none("deprecated-key-path", "deprecated-key-path", Text),
];
