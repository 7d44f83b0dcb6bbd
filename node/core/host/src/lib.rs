//! What one host decides: how a container lives (`lifecycle`, `health`), what its first process gets (`ocispec`,
//! `caps`, `seccomp`, `selinux`, `users`, `subids`, `env`), how Docker's little languages read (`binds`, `ports`, `devices`, `cpuset`, `cdi`, `signals`), how it is
//! named and described (`names`, `status`, `ps`), the variables of legacy links (`links`), what a cluster's task
//! needs next (`taskstep`) and which container it becomes (`task`), where its image is taken from (`imagesource`), which images may go (`image_gc`), what an archive
//! holds (`tarball`), what of a setting may be shown (`masked`), which labels are Shoal's own (`labels`), how a volume's options differ
//! (`volume_options`), when its disk or memory is at fault (`conditions`).
//!
//! Every function here is pure: time, chance and the contents of files are arguments. Nothing here sees a clock, a
//! file, a socket, a thread or a random number. `node/host/engine`, `node/cluster/agent` and the drivers' callers use it; it knows
//! the words of `api/types` and `raft/objects` and nothing else of ours.

pub mod binds;
pub mod calendar;
pub mod caps;
pub mod cdi;
pub mod conditions;
pub mod cpuset;
pub mod create_checks;
pub mod data;
pub mod devices;
pub mod docker_paths;
pub mod env;
pub mod gpus;
pub mod granted_folders;
pub mod health;
pub mod image_gc;
pub mod imagesource;
pub mod labels;
pub mod lifecycle;
pub mod limit_support;
pub mod links;
pub mod masked;
pub mod mount_checks;
#[cfg(test)]
mod mutated;
pub mod names;
pub mod ocispec;
pub mod patterns;
pub mod ports;
pub mod project_files;
pub mod ps;
pub mod restrictions;
pub mod seccomp;
pub mod selinux;
pub mod signals;
pub mod status;
pub mod subids;
pub mod tarball;
pub mod task;
pub mod taskstep;
pub mod templates;
pub mod users;
pub mod volume_options;

// For the drivers, which do not import the API types.
pub use shoal_api_types::{durations, sizes};
