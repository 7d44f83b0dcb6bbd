//! A cluster's task as a container: the request that creates it, and its secrets and configs as files.
//!
//! `node/cluster/tasks` carries the result out. Managers call [`check`], so that a service is refused if no node could run it.

pub mod addresses;
mod container;
mod files;
pub mod generic;
mod host_config;
pub mod http_probe;
pub mod local_restart;
pub mod restart_rules;
pub mod routed_port;
pub mod run_options;
pub mod shared_network;
pub mod start;
pub mod storage_error;
mod template;
pub mod traefik;
pub mod unhealthy;
pub mod unpublished_ports;
pub mod volumes;

pub(crate) use container::requested_host_config;
pub use container::{
    OWN_NETWORKS, TASK_ID, TaskNetworks, check, example_request, exposed_ports, grace_seconds, image_name,
    request,
};
pub use files::{TaskFile, files};
pub use template::volume_name;

use shoal_raft_objects::{ContainerSpec, Task};

fn container_spec(task: &Task) -> Result<&ContainerSpec, String> {
    let spec = task.spec.container_spec.as_ref();
    spec.ok_or_else(|| "the task has no container specification".into())
}
