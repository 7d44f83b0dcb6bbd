//! Options of `docker run` that Docker's services lack, as container labels: `shoal.run.privileged=true`.
//!
//! A label passes through every client, `stack deploy` and managers of every build, and a changed one replaces the tasks.
//! This file says which options there are and which of them a node must allow. `core/host::task` gives them their effect.

use super::TaskSpec;
use std::net::{IpAddr, SocketAddr};

pub const LABEL_PREFIX: &str = "shoal.run.";
/// The kind of generic resource under which a node offers its GPUs, each by its CDI name.
pub const GPU_RESOURCE: &str = "cdi_gpu";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Privileged,
    Device,
    DeviceCgroupRule,
    Gpus,
    PublishAddress,
    Pid,
    Ipc,
    Uts,
    Userns,
    Cgroupns,
    SecurityOpt,
    Runtime,
    CgroupParent,
    OomKillDisable,
    ShmSize,
    CpusetCpus,
    CpusetMems,
    CpuShares,
    BlkioWeight,
    DeviceReadBps,
    DeviceWriteBps,
    DeviceReadIops,
    DeviceWriteIops,
    Domainname,
    Umask,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Takes {
    /// `true` or `false`.
    Switch,
    One,
    /// Values with commas between them.
    List,
}

#[derive(Debug)]
pub struct RunOption {
    pub kind: Kind,
    /// The flag, the end of the label, and the word in allow-lists.
    pub name: &'static str,
    pub takes: Takes,
    pub help: &'static str,
}

const fn option(kind: Kind, name: &'static str, takes: Takes, help: &'static str) -> RunOption {
    RunOption {
        kind,
        name,
        takes,
        help,
    }
}

#[rustfmt::skip]
pub const ALL: &[RunOption] = &[
    option(Kind::Privileged, "privileged", Takes::Switch, "Give all capabilities and devices"),
    option(Kind::Device, "device", Takes::List, "Add a host device (/dev/a[:/dev/b][:rwm]) or a CDI device (vendor.com/class=name)"),
    option(Kind::DeviceCgroupRule, "device-cgroup-rule", Takes::List, "Allow access to devices by number ('c 189:* rw')"),
    option(Kind::Gpus, "gpus", Takes::One, "Number of GPUs reserved for each task, or 'all' to share all GPUs of the node"),
    option(Kind::PublishAddress, "publish-address", Takes::List, "Host address for ports published with mode=host (ADDRESS[:PUBLISHED_PORT])"),
    option(Kind::Pid, "pid", Takes::One, "PID namespace: 'host' shares the host's processes"),
    option(Kind::Ipc, "ipc", Takes::One, "IPC namespace (host, private, shareable, none)"),
    option(Kind::Uts, "uts", Takes::One, "UTS namespace: 'host' shares the host's hostname"),
    option(Kind::Userns, "userns", Takes::One, "User namespace: 'host' turns off the daemon's remapping"),
    option(Kind::Cgroupns, "cgroupns", Takes::One, "Cgroup namespace (host, private)"),
    option(Kind::SecurityOpt, "security-opt", Takes::List, "Security options (seccomp=unconfined, apparmor=PROFILE, label=OPTION, systempaths=unconfined)"),
    option(Kind::Runtime, "runtime", Takes::One, "OCI runtime, by its name on the node"),
    option(Kind::CgroupParent, "cgroup-parent", Takes::One, "Parent cgroup"),
    option(Kind::OomKillDisable, "oom-kill-disable", Takes::Switch, "Disable the OOM killer"),
    option(Kind::ShmSize, "shm-size", Takes::One, "Size of /dev/shm, such as 256m"),
    option(Kind::CpusetCpus, "cpuset-cpus", Takes::One, "CPUs to run on, such as 0-3,8"),
    option(Kind::CpusetMems, "cpuset-mems", Takes::One, "NUMA nodes to allocate memory from, such as 0,1"),
    option(Kind::CpuShares, "cpu-shares", Takes::One, "CPU weight (2 to 262144)"),
    option(Kind::BlkioWeight, "blkio-weight", Takes::One, "Block I/O weight (10 to 1000)"),
    option(Kind::DeviceReadBps, "device-read-bps", Takes::List, "Limit bytes read per second (/dev/sda:10m)"),
    option(Kind::DeviceWriteBps, "device-write-bps", Takes::List, "Limit bytes written per second (/dev/sda:10m)"),
    option(Kind::DeviceReadIops, "device-read-iops", Takes::List, "Limit reads per second (/dev/sda:500)"),
    option(Kind::DeviceWriteIops, "device-write-iops", Takes::List, "Limit writes per second (/dev/sda:500)"),
    option(Kind::Domainname, "domainname", Takes::One, "NIS domain name"),
    option(Kind::Umask, "umask", Takes::One, "File mode creation mask, in octal, such as 027"),
];

/// One value of one option.
#[derive(Debug, Clone, Copy)]
pub struct Setting<'a> {
    pub option: &'static RunOption,
    pub value: &'a str,
}

impl RunOption {
    pub fn named(name: &str) -> Result<&'static RunOption, String> {
        ALL.iter().find(|option| option.name == name).ok_or_else(|| {
            let known: Vec<&str> = ALL.iter().map(|option| option.name).collect();
            format!("{name:?} is not one of {}", known.join(", "))
        })
    }

    pub fn label(&self) -> String {
        format!("{LABEL_PREFIX}{}", self.name)
    }
}

/// What the container's labels ask for. An unknown option is an error: a task must not run without it.
pub fn settings(task: &TaskSpec) -> Result<Vec<Setting<'_>>, String> {
    let mut found = Vec::new();
    for (label, text) in task.container_spec.iter().flat_map(|container| &container.labels) {
        if let Some(name) = label.strip_prefix(LABEL_PREFIX) {
            let option = RunOption::named(name).map_err(|why| format!("invalid label {label}: {why}"))?;
            let values = text
                .split(|c| c == ',' && option.takes == Takes::List)
                .map(str::trim);
            found.extend(values.map(|value| Setting { option, value }));
        }
    }
    Ok(found)
}

/// The allow-list entries that a node needs for the task.
pub fn permissions(task: &TaskSpec) -> Result<Vec<String>, String> {
    let mut needed: Vec<String> = settings(task)?.iter().filter_map(Setting::permission).collect();
    let has_privileged_hook = task
        .hooks()
        .is_some_and(|hooks| hooks.all().any(|hook| hook.privileged));
    if has_privileged_hook && !needed.iter().any(|entry| entry == "privileged") {
        needed.push("privileged".into());
    }
    Ok(needed)
}

/// How many GPUs a task reserves.
pub fn gpu_count(task: &TaskSpec) -> Option<u16> {
    let mut all = settings(task).ok()?.into_iter();
    all.find(|setting| setting.option.kind == Kind::Gpus)?
        .value
        .parse()
        .ok()
}

/// The value of `publish-address`: an address, and the one published port that it is for.
pub fn publish_address(value: &str) -> Option<(IpAddr, Option<u16>)> {
    match value.parse::<SocketAddr>() {
        Ok(socket) => Some((socket.ip(), Some(socket.port()))),
        Err(_) => Some((value.parse().ok()?, None)),
    }
}

impl Setting<'_> {
    /// The allow-list entry that a node needs for it. `None` for what only confines the task.
    pub fn permission(&self) -> Option<String> {
        use Kind::*;
        let name = self.option.name;
        let subject = match (self.option.kind, self.value) {
            (ShmSize | CpusetCpus | CpusetMems | Domainname | Umask, _)
            | (DeviceReadBps | DeviceWriteBps | DeviceReadIops | DeviceWriteIops, _)
            | (Privileged | OomKillDisable, "false")
            | (Ipc | Cgroupns, "private" | "shareable" | "none")
            | (SecurityOpt, "no-new-privileges" | "no-new-privileges=true") => return None,
            (Privileged | OomKillDisable, _) => return Some(name.to_owned()),
            (Device, path) if path.starts_with('/') => path.split(':').next().unwrap_or(path).to_owned(),
            (PublishAddress, value) => match publish_address(value) {
                Some((address, _)) if address.is_loopback() => return None,
                Some((address, _)) => address.to_string(),
                None => value.to_owned(),
            },
            (_, value) => value.to_owned(),
        };
        Some(format!("{name}={subject}"))
    }
}
