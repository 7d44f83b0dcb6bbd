//! Which options `run` and `create` have, and where in the request they go.

use crate::commands::options::{self, Opt, Takes::*, opt};
use crate::parse::one;
use clap::Command;

pub fn args(command: Command) -> Command {
    options::args(options::args(command, OPTIONS), super::health::HEALTH)
        .mut_arg("network-alias", |arg| arg.alias("net-alias"))
        .mut_arg("dns-option", |arg| arg.alias("dns-opt"))
        .mut_arg("network", |arg| arg.visible_alias("net"))
        .arg(
            one(
                "pull",
                "string",
                "When to pull the image: always, missing or never",
            )
            .default_value("missing"),
        )
        .arg(
            one(
                "restart",
                "string",
                "When to restart after an exit: no, on-failure[:N], unless-stopped or always",
            )
            .default_value("no"),
        )
}

/// Rows without a member are read by `request` and `host`, since their text means more than one value.
#[rustfmt::skip]
pub const OPTIONS: &[Opt] = &[
    opt("add-host", List, "", "Add a line to /etc/hosts (NAME:ADDRESS)"),
    opt("annotation", List, "", "OCI annotation for the runtime (KEY=VALUE)"),
    opt("attach a", List, "", "Connect only these streams: stdin, stdout, stderr"),
    opt("blkio-weight", Int, "HostConfig/BlkioWeight", "Block I/O weight (10 to 1000; 0 leaves it unset)"),
    opt("blkio-weight-device", List, "", "Block I/O weight on one device (/dev/sda:200)"),
    opt("cap-add", List, "HostConfig/CapAdd", "Grant a capability, such as NET_ADMIN, or ALL"),
    opt("cap-drop", List, "HostConfig/CapDrop", "Drop a capability, such as NET_RAW, or ALL"),
    opt("cgroup-parent", Text, "HostConfig/CgroupParent", "Parent cgroup or systemd slice"),
    opt("cgroupns", Text, "HostConfig/CgroupnsMode", "Cgroup namespace: host or private (default: the daemon's setting)"),
    opt("cidfile", Text, "HostConfig/ContainerIDFile", "Save the new container's ID in this file"),
    opt("cpu-count", Int, "HostConfig/CpuCount", "Number of CPUs (Windows daemons only)"),
    opt("cpu-percent", Int, "HostConfig/CpuPercent", "Percentage of CPU time (Windows daemons only)"),
    opt("cpu-period", Int, "HostConfig/CpuPeriod", "Period of the CPU quota, in microseconds"),
    opt("cpu-quota", Int, "HostConfig/CpuQuota", "CPU time allowed in each --cpu-period, in microseconds"),
    opt("cpu-rt-period", Int, "HostConfig/CpuRealtimePeriod", "Period of the real-time CPU quota, in microseconds"),
    opt("cpu-rt-runtime", Int, "HostConfig/CpuRealtimeRuntime", "Real-time CPU time allowed in each --cpu-rt-period, in microseconds"),
    opt("cpu-shares c", Int, "HostConfig/CpuShares", "CPU weight (2 to 262144; 1024 is normal)"),
    opt("cpus", Cpus, "HostConfig/NanoCpus", "CPU limit, such as 0.5 or 2"),
    opt("cpuset-cpus", Text, "HostConfig/CpusetCpus", "CPUs to run on, such as 0-3,8"),
    opt("cpuset-mems", Text, "HostConfig/CpusetMems", "NUMA nodes to allocate memory from, such as 0,1"),
    opt("device", List, "", "Pass in a device (/dev/a[:/dev/b][:rwm]) or a CDI device (vendor.com/class=name)"),
    opt("device-cgroup-rule", List, "HostConfig/DeviceCgroupRules", "Allow access to devices by number ('c 189:* rw')"),
    opt("device-read-bps", List, "", "Limit bytes read per second (/dev/sda:10m)"),
    opt("device-read-iops", List, "", "Limit reads per second (/dev/sda:500)"),
    opt("device-write-bps", List, "", "Limit bytes written per second (/dev/sda:10m)"),
    opt("device-write-iops", List, "", "Limit writes per second (/dev/sda:500)"),
    opt("dns", List, "HostConfig/Dns", "Address of a DNS server to use instead of the host's"),
    opt("dns-option", List, "HostConfig/DnsOptions", "Option for /etc/resolv.conf, such as ndots:2"),
    opt("dns-search", List, "HostConfig/DnsSearch", "Search domain for /etc/resolv.conf"),
    opt("domainname", Text, "Domainname", "NIS domain name"),
    opt("entrypoint", Text, "", "Program to run instead of the image's entrypoint"),
    opt("env e", List, "", "Environment variable (NAME=VALUE, or NAME to copy it from this shell)"),
    opt("env-file", List, "", "File with one NAME=VALUE per line"),
    opt("expose", List, "", "Declare a port or range (8000-8010) without publishing it"),
    opt("gpus", List, "", "GPUs to pass in: all, a count, or device=ID"),
    opt("group-add", List, "HostConfig/GroupAdd", "Supplementary group, by name or GID"),
    opt("hostname h", Text, "Hostname", "Host name inside the container"),
    opt("init", Switch, "HostConfig/Init", "Start a small init as PID 1, which relays signals and reaps zombies"),
    opt("interactive i", Switch, "OpenStdin", "Keep the process's standard input open"),
    opt("io-maxbandwidth", Bytes, "HostConfig/IOMaximumBandwidth", "Limit disk bytes per second (Windows daemons only)"),
    opt("io-maxiops", Int, "HostConfig/IOMaximumIOps", "Limit disk operations per second (Windows daemons only)"),
    opt("ip", Text, "", "Static IPv4 address in the network's subnet"),
    opt("ip6", Text, "", "Static IPv6 address in the network's subnet"),
    opt("ipc", Text, "HostConfig/IpcMode", "IPC namespace: private, shareable, none, host or container:NAME"),
    opt("isolation", Text, "HostConfig/Isolation", "Isolation mode; Linux has only 'default'"),
    opt("kernel-memory", Bytes, "HostConfig/KernelMemory", "Limit of kernel memory (obsolete)"),
    opt("label l", List, "", "Label (KEY=VALUE)"),
    opt("label-file", List, "", "File with one label (KEY=VALUE) per line"),
    opt("link", List, "HostConfig/Links", "Reach another container under an alias (NAME[:ALIAS])"),
    opt("link-local-ip", List, "", "Additional link-local address"),
    opt("log-driver", Text, "", "Log driver, such as json-file, local, syslog or none"),
    opt("log-opt", List, "", "Setting of the log driver (KEY=VALUE), such as max-size=10m"),
    opt("mac-address", Text, "MacAddress", "Static MAC address (02:00:00:00:00:01)"),
    opt("memory m", Bytes, "HostConfig/Memory", "Hard memory limit, such as 512m or 2g"),
    opt("memory-reservation", Bytes, "HostConfig/MemoryReservation", "Soft memory limit that applies when the host is low on memory, such as 256m"),
    opt("memory-swap", Bytes, "HostConfig/MemorySwap", "Limit on memory plus swap (-1 for unlimited swap)"),
    opt("memory-swappiness", Int, "HostConfig/MemorySwappiness", "How readily memory is swapped out (0 to 100)"),
    opt("mount", List, "", "Mount (type=volume|bind|tmpfs|image,src=SOURCE,dst=PATH[,ro])"),
    opt("name", Text, "", "Name of the container (default: a random one)"),
    opt("network", List, "", "Network to join: a name, bridge, host, none or container:NAME"),
    opt("network-alias", List, "", "Additional DNS name of the container on the network"),
    opt("oom-kill-disable", Switch, "HostConfig/OomKillDisable", "Pause processes at the memory limit instead of killing them (cgroup v1 only)"),
    opt("oom-score-adj", Int, "HostConfig/OomScoreAdj", "OOM score adjustment (-1000 to 1000; higher is killed first)"),
    opt("pid", Text, "HostConfig/PidMode", "Share a PID namespace: host or container:NAME"),
    opt("pids-limit", Int, "HostConfig/PidsLimit", "Maximum number of processes and threads (-1 for unlimited)"),
    opt("platform", Text, "", "Platform of the image, such as linux/arm64"),
    opt("privileged", Switch, "HostConfig/Privileged", "Grant all capabilities and devices, without seccomp or AppArmor"),
    opt("publish p", List, "", "Publish a port ([ADDRESS:][HOST_PORT:]PORT[/udp])"),
    opt("publish-all P", Switch, "HostConfig/PublishAllPorts", "Publish every exposed port on a free port of the host"),
    opt("quiet q", Switch, "", "Do not show the progress of a pull"),
    opt("read-only", Switch, "HostConfig/ReadonlyRootfs", "Make the root file system read-only"),
    opt("rm", Switch, "HostConfig/AutoRemove", "Delete the container, with its anonymous volumes, after it exits"),
    opt("runtime", Text, "HostConfig/Runtime", "OCI runtime, by its name in the daemon's configuration"),
    opt("security-opt", List, "", "Security setting, such as no-new-privileges or seccomp=FILE"),
    opt("shm-size", Bytes, "HostConfig/ShmSize", "Size of /dev/shm, such as 256m"),
    opt("stop-signal", Text, "StopSignal", "Signal that `stop` sends first (default SIGTERM)"),
    opt("stop-timeout", Int, "StopTimeout", "Seconds to wait after the stop signal before sending SIGKILL"),
    opt("storage-opt", List, "", "Setting of the writable layer, such as size=10g"),
    opt("sysctl", List, "", "Kernel parameter (net.core.somaxconn=1024)"),
    opt("tmpfs", List, "", "Mount an in-memory file system (PATH[:OPTIONS])"),
    opt("tty t", Switch, "Tty", "Give the process a terminal"),
    opt("ulimit", List, "", "Resource limit (nofile=SOFT[:HARD])"),
    opt("umask", Text, "", "File mode creation mask, in octal, such as 027"),
    opt("use-api-socket", Switch, "", "Give the container the daemon's socket and your registry logins; this amounts to root on the host"),
    opt("user u", Text, "User", "Run as USER[:GROUP], by name or number"),
    opt("userns", Text, "HostConfig/UsernsMode", "User namespace: 'host' turns off the daemon's remapping"),
    opt("uts", Text, "HostConfig/UTSMode", "UTS namespace: 'host' shares the host's hostname"),
    opt("volume v", List, "", "Mount a volume or a host path ([SOURCE:]PATH[:ro])"),
    opt("volume-driver", Text, "HostConfig/VolumeDriver", "Driver for the volumes that this command creates"),
    opt("volumes-from", List, "HostConfig/VolumesFrom", "Mount all volumes of another container (NAME[:ro])"),
    opt("workdir w", Text, "WorkingDir", "Directory in which the process starts"),
];
