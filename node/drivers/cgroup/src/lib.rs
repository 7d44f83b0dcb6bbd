//! Control groups of containers, for both kernels' interfaces: version 1 (one directory per controller, also the hybrid
//! layout with an almost empty version 2 tree beside it) and version 2.
//!
//! A [`Config`] says where a group lives and what its limits are (in OCI terms); [`Cgroup::create`] makes it so. One file
//! per controller, each with its version 1 and version 2 form side by side. The rest of the crate is what happens to a
//! whole group: joining, freezing, killing, counting, out-of-memory notices, removal. A [`Scope`] gets a part of the tree
//! delegated by systemd.
//!
//! Called by the shim (which makes and removes the group of its container) and by the engine (update, pause, stats).
//! It starts no thread, knows no container, and decides no limit: an absent value is left as the kernel has it.

mod activity;
mod cgroup;
mod cpu;
mod cpuset;
mod delegation;
mod devices;
mod devices_bpf;
mod dir;
mod error;
mod freezer;
mod hierarchy;
mod hugetlb;
mod io;
mod kill;
mod memory;
mod meter;
mod oom;
mod pids;
mod remove;
mod scope;
mod slice;
mod stats;

pub use activity::Activity;
pub use cgroup::{Cgroup, Config};
pub use error::{Error, Result};
pub use hierarchy::{Controller, Hierarchy, Version, mounted_paths};
pub use meter::{Meter, Usage, Wanted};
pub use oom::OomWatch;
pub use scope::{Scope, is_systemd_running, own_service};
pub use slice::Slice;
pub use stats::{BlockIo, BlockIoEntry, Cpu, Memory, Pids, Stats, online_cpus, system_cpu_ns};
