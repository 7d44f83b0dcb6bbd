//! A service: what a user wants to run, how often, where and how it is replaced.
//!
//! The specification is the API's own type. This file adds what the cluster keeps beside it.

use crate::id::{NetworkId, ServiceId};
use crate::ingress::HttpRoutes;
use crate::meta::{Meta, Time};
use crate::orchestration::{Rebalance, Run, ScheduleCursor};
use crate::service_image::ServiceImage;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use std::sync::Arc;

pub use shoal_api_types::Empty;
pub use shoal_api_types::mount::{Driver, Mount};
pub use shoal_api_types::swarm::{
    AllowList, ConfigReference, ContainerSpec, EndpointSpec, Limit, ModeKind, NetworkAttachmentConfig,
    Placement, Platform, PluginSpec, PortConfig, ReplicatedJob, ReplicatedMode, ResourceRequirements,
    Resources, RestartCondition, RestartPolicy, SecretFile, SecretReference, ServiceMode, ServiceSpec,
    TaskSpec, UpdateConfig, run_options,
};

/// The endpoint as allocated: the spec it was made from and the ports that were given.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    pub spec: EndpointSpec,
    pub ports: Vec<PortConfig>,
    /// One address for all of its tasks, on each of its networks; none with `dnsrr`.
    pub virtual_ips: Vec<VirtualIp>,
    /// Why it does not have what it should: no address is free, a network is gone.
    pub err: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VirtualIp {
    pub network: NetworkId,
    pub address: Ipv4Addr,
    pub prefix_len: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateState {
    #[default]
    Updating,
    Paused,
    Completed,
    RollbackStarted,
    RollbackPaused,
    RollbackCompleted,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct UpdateStatus {
    pub state: UpdateState,
    pub started_at: Option<Time>,
    pub completed_at: Option<Time>,
    pub message: String,
    /// How many slots the update found to replace, and how many of its tasks failed while they were watched: what
    /// the failure ratio is made of. Kept here so that a new leader goes on where the old one stopped.
    pub slots: u64,
    pub failures: u64,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Service {
    pub id: ServiceId,
    pub meta: Meta,
    pub spec: ServiceSpec,
    pub previous_spec: Option<ServiceSpec>,
    /// Log index of the last change to `spec`; tasks carry it, so "made from the current spec" is one comparison.
    pub spec_version: u64,
    /// The same for `previous_spec`: a rollback restores spec and version together, so tasks that still run the
    /// old spec are recognised as clean.
    pub previous_spec_version: Option<u64>,
    /// What the image name in `spec` was resolved to, and the same for `previous_spec`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<Arc<ServiceImage>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_image: Option<Arc<ServiceImage>>,
    pub endpoint: Endpoint,
    /// Needs `FeatureLevel::V7`, as its labels do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<Arc<HttpRoutes>>,
    pub update_status: Option<UpdateStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<Box<Rebalance>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Box<ScheduleCursor>>,
    /// Oldest first. Kept for jobs that have a schedule or were run on request.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<Run>,
    /// For jobs: bumped whenever the job is to run again.
    pub job_iteration: u64,
    pub last_execution: Option<Time>,
    /// A user has stopped it: it has no tasks, whatever its spec says. Needs `FeatureLevel::V6` on all managers, as `restarted` does.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,
    /// The last change of `spec` was a restart, whose failure must not bring back `previous_spec`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restarted: bool,
    /// An update has given its version to a replica, and no task has run with it for the monitor time. Needs `FeatureLevel::V8`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub on_trial: bool,
    /// Never stored. In a `Write::Spec`, the stored spec is dropped and this object's `previous_spec` stays. Needs `FeatureLevel::V8`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_previous: bool,
    /// Only while it is stopped. Needs `FeatureLevel::V8` on all managers, unless it changes only together with `stopped`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restoring: Option<Box<shoal_api_types::backup::RestoreHold>>,
}

impl Service {
    /// The host names that it was granted.
    pub fn http_hosts(&self) -> impl Iterator<Item = &String> {
        self.http.iter().flat_map(|http| http.hosts())
    }

    /// When its schedule starts the next run. That of a stopped job still advances, but starts none.
    pub fn next_run(&self) -> Option<Time> {
        self.schedule.as_ref()?.next.filter(|_| !self.stopped)
    }

    /// The networks that it names or has an address on; some twice.
    pub fn networks(&self) -> impl Iterator<Item = NetworkId> + '_ {
        let named = self.spec.task_template.networks.iter();
        let addressed = self.endpoint.virtual_ips.iter().map(|vip| vip.network.clone());
        named.map(|n| NetworkId::new(&n.target)).chain(addressed)
    }
}
