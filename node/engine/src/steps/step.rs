//! A step as its caller describes it. Every path of the host in it is the caller's own: nothing that a user wrote is looked up
//! on the host.

use bytes::Bytes;
use shoal_node_core_host::ocispec::resources::Limits;
use std::path::PathBuf;

/// One process over a root file system.
#[derive(Clone, Debug, Default)]
pub struct Step {
    pub root: Root,
    /// The program and its arguments.
    pub args: Vec<String>,
    /// `NAME=value`. `PATH`, `HOSTNAME` and `HOME` are added where they are missing.
    pub env: Vec<String>,
    /// Absolute; empty is `/`. It is made where the root has none.
    pub cwd: String,
    /// `user[:group]`; names are looked up in the root's own files. Empty is root.
    pub user: String,
    /// Empty is the beginning of the step's id.
    pub hostname: String,
    /// `name=address` or `name:address`; the address `host-gateway` is the host's on the default bridge.
    pub extra_hosts: Vec<String>,
    pub dns: Dns,
    pub network: Network,
    pub mounts: Vec<Mount>,
    /// Of `/dev/shm`; 0 is the daemon's default.
    pub shm_bytes: i64,
    /// (name, soft, hard), as `nofile`. The daemon's defaults hold for the others.
    pub ulimits: Vec<(String, i64, i64)>,
    /// Memory, processors, processes.
    pub limits: Limits,
    /// The control group below which the step's own is made; empty is the daemon's.
    pub cgroup_parent: String,
    /// With the rights of `--privileged`: all capabilities and devices, no seccomp filter.
    pub insecure: bool,
    /// Full names of CDI devices.
    pub devices: Vec<String>,
    /// No `HOSTNAME` variable is added, and `/etc/hostname` is the root's own file.
    pub hide_hostname: bool,
}

/// The layers that the process sees as `/`. What it changes goes to `upper`, and nothing else does: neither mount points nor
/// `/etc/hosts`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Root {
    /// Unpacked layers, top first.
    pub lower: Vec<PathBuf>,
    pub upper: PathBuf,
    /// Empty, on the file system of `upper`.
    pub work: PathBuf,
}

/// Servers, search domains and options of `/etc/resolv.conf`; what is empty is the daemon's default or the host's.
#[derive(Clone, Debug, Default)]
pub struct Dns {
    pub servers: Vec<String>,
    pub search: Vec<String>,
    pub options: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Network {
    /// The default bridge, with NAT.
    #[default]
    Default,
    /// Loopback only.
    None,
    /// The host's own.
    Host,
    /// By name or id: a network of this host, or an attachable one of the cluster.
    Named(String),
}

/// `target` is absolute, in the step's root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mount {
    /// A directory, file or socket of the host. `/proc/PID/fd/N` of this daemon stands for an open descriptor, which has to stay
    /// open until the step has begun.
    Bind {
        source: PathBuf,
        target: String,
        read_only: bool,
    },
    /// What lies at `path` in other layers; empty is all of them. What is written goes to that root's `upper`.
    Layers {
        root: Root,
        path: String,
        target: String,
        read_only: bool,
    },
    Tmpfs {
        target: String,
        /// 0 has the kernel's limit, half of the memory.
        size_bytes: u64,
        read_only: bool,
    },
    /// A read-only file that is never on a disk.
    Secret {
        target: String,
        data: Vec<u8>,
        uid: u32,
        gid: u32,
        mode: u32,
    },
}

impl Mount {
    pub fn target(&self) -> &str {
        match self {
            Mount::Bind { target, .. }
            | Mount::Layers { target, .. }
            | Mount::Tmpfs { target, .. }
            | Mount::Secret { target, .. } => target,
        }
    }
}

/// What the process printed, in pieces as they came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Output {
    pub stream: Stream,
    pub bytes: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
}

/// How the process ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ended {
    /// The exit status, or 128 and the number of the signal that killed it.
    pub code: i32,
    /// The kernel killed something in the step because its memory ran out.
    pub out_of_memory: bool,
}
