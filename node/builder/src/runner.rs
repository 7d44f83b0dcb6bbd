//! What the builder needs of an engine: one process over a root file system, for RUN, and what it knows of images.

use std::collections::BTreeSet;
use std::path::PathBuf;

use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_types::container::Ulimit;
use shoal_node_drivers_images::{InUse, Rootfs};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::client::Secret;
use crate::error::Result;
use crate::progress::Stream;

#[async_trait]
pub trait Runner: Send + Sync + 'static {
    /// Runs the process to its end and returns its exit code. When this returns, it and all its children are gone. Whatever it
    /// writes goes to `output`, which holds it back while nobody reads.
    async fn run(
        &self,
        run: Run,
        output: mpsc::Sender<(Stream, Bytes)>,
        cancel: CancellationToken,
    ) -> Result<i32>;

    /// Names of the host's CDI devices. Blocks.
    fn devices(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }

    /// Images that containers have.
    fn images_in_use(&self) -> Vec<InUse> {
        Vec::new()
    }

    /// An image was made (`create`) or named (`tag`), for the engine's events.
    fn image_made(&self, action: &str, id: &str, name: &str) {
        let _ = (action, id, name);
    }

    /// A client has pruned the build cache, for the engine's events.
    fn cache_pruned(&self, reclaimed_bytes: u64) {
        let _ = reclaimed_bytes;
    }
}

#[derive(Default)]
pub struct Run {
    /// Names the process in the kernel: its control group and its log lines.
    pub id: String,
    pub rootfs: Rootfs,
    pub args: Vec<String>,
    /// `NAME=value`.
    pub env: Vec<String>,
    pub cwd: String,
    /// As USER has it, resolved against the root's passwd and group.
    pub user: String,
    pub hostname: String,
    /// Lines for `/etc/hosts`: name, address or `host-gateway`.
    pub hosts: Vec<(String, String)>,
    pub network: Network,
    pub mounts: Vec<Mount>,
    pub limits: Limits,
    pub ulimits: Vec<Ulimit>,
    /// Bytes of `/dev/shm`; 0 for the engine's default.
    pub shm_bytes: u64,
    /// Empty for the engine's own.
    pub cgroup_parent: String,
    /// All capabilities and no seccomp filter.
    pub insecure: bool,
    /// Full names of CDI devices.
    pub devices: Vec<String>,
    /// No `HOSTNAME` variable is added, and `/etc/hostname` is the image's own file.
    pub hide_hostname: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub enum Network {
    #[default]
    Default,
    None,
    Host,
    /// Any network of the engine, by name or id.
    Named(String),
}

pub struct Mount {
    /// Absolute, in the root.
    pub target: String,
    pub source: Source,
    pub read_only: bool,
}

/// Not to be printed: it may hold a secret.
pub enum Source {
    /// A directory, file or socket of this host.
    ///
    /// `/proc/PID/fd/N` of this process stands for an open descriptor.
    Host(PathBuf),
    /// What lies at `path` in other layers; empty is all of them. What is written goes to their upper directory.
    Layers { rootfs: Rootfs, path: String },
    /// 0 bytes for no limit.
    Tmpfs { bytes: u64 },
    /// A file that exists in memory only.
    Memory {
        content: Secret,
        mode: u32,
        uid: u32,
        gid: u32,
    },
}

/// As `docker run` has them; 0 and empty for no limit.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Limits {
    /// Bytes.
    pub memory: i64,
    /// Bytes of memory and swap together; -1 for unlimited swap.
    pub memory_swap: i64,
    pub cpu_shares: i64,
    /// Microseconds.
    pub cpu_period: i64,
    /// Microseconds per period.
    pub cpu_quota: i64,
    pub cpuset_cpus: String,
    pub cpuset_mems: String,
}
