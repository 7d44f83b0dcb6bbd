//! The process of a RUN step. The builder describes it and the engine runs it.
//!
//! Every host path in it is the builder's own: nothing that a user wrote is looked up on the host.

use crate::options::Sandbox;
pub use shoal_node_core_host::ocispec::resources::Limits;
use std::path::PathBuf;
use zeroize::Zeroizing;

/// One process over a root file system. It has no `Debug`, because its variables and mounts may hold secrets.
#[derive(Default)]
pub struct Process {
    pub root: Root,
    /// The program and its arguments.
    pub args: Vec<String>,
    /// `NAME=value`. `PATH`, `HOSTNAME` and `HOME` are added if they are missing.
    pub env: Vec<String>,
    /// Absolute; empty is `/`. It is created if it is missing.
    pub cwd: String,
    /// `user[:group]`, looked up in the root's own files. Empty is root.
    pub user: String,
    pub sandbox: Sandbox,
    pub mounts: Vec<Mount>,
    pub limits: Limits,
    /// As `--privileged`: all capabilities and devices, no seccomp filter.
    pub insecure: bool,
    /// Full names of CDI devices.
    pub devices: Vec<String>,
    /// No `HOSTNAME` variable is added, and `/etc/hostname` is the root's own file.
    pub hide_hostname: bool,
    /// The daemon's default runtime, init and cgroup namespace apply, as in the classic builder.
    pub is_container: bool,
}

/// The directories of an overlay. Only the process's own changes reach `upper`: no mount point, and not `/etc/hosts`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Root {
    /// Unpacked layers, top first.
    pub lower: Vec<PathBuf>,
    pub upper: PathBuf,
    /// Empty, on the file system of `upper`.
    pub work: PathBuf,
}

pub struct Mount {
    /// Absolute, in the process's root.
    pub target: String,
    pub source: Source,
    pub read_only: bool,
}

pub enum Source {
    /// A directory, file or socket. `/proc/PID/fd/N` names a descriptor, which must stay open until the process has started.
    Host(PathBuf),
    /// `path` in other layers; empty for their root. Writes go to their `upper`.
    Layers { root: Root, path: String },
    /// 0 bytes is the kernel's limit, half of the memory.
    Tmpfs { bytes: u64 },
    /// A read-only file that is never on a disk.
    Memory {
        content: Zeroizing<Vec<u8>>,
        mode: u32,
        uid: u32,
        gid: u32,
    },
}

/// Standard output or error, with its descriptor's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stream {
    Out = 1,
    Err = 2,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exit {
    /// The exit status, or 128 plus the number of the signal that killed the process.
    pub code: i32,
    /// The kernel killed a process of the step at its memory limit.
    pub out_of_memory: bool,
}
