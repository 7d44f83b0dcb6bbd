//! The cluster's nouns: what the cluster decides about, as plain values.
//!
//! A [`Node`], [`Service`], [`Task`], [`Cluster`] and so on, their typed ids, the task state machine, the [`Write`]s
//! that a [`Proposal`] carries into the Raft log, and the one encoding ([`codec`]) that log, snapshots and wire share.
//!
//! Nothing here knows a clock, a disk, a socket or a random source: times and ids are arguments. The crate imports
//! only `api/types`, whose [`ServiceSpec`] is stored as it is. `raft/store` applies these values, `node/core/cluster`
//! decides over them, `node/cluster/manager` serves them, `node/cluster/agent` carries tasks out.

pub mod backup;
pub mod certificate;
pub mod cluster;
pub mod codec;
pub mod feature_level;
pub mod health;
pub mod id;
pub mod image;
pub mod ingress;
pub mod ingress_entry;
pub mod meta;
pub mod network;
pub mod network_entry;
pub mod node;
pub mod object;
pub mod orchestration;
pub mod proposal;
#[cfg(test)]
mod released;
pub mod replica_move;
pub mod revision;
pub mod secret;
pub mod service;
pub mod service_image;
pub mod standby;
mod standby_order;
mod stop_reason;
pub mod task;
pub mod users;
pub mod volume;
pub mod volume_record;
pub mod webhook;

pub use backup::{BackupSource, BackupTarget};
pub use certificate::Certificate;
pub use cluster::{CaState, Cluster, ClusterSpec, JoinTokens, RootCa};
pub use feature_level::{FeatureLevel, RequiredLevels};
pub use health::{Absence, Condition, ConditionKind, Hold, HoldReason};
pub use id::{
    BackupSourceId, BackupTargetId, CertificateId, ClusterId, ConfigId, IdSource, IngressId, NetworkId,
    NodeId, RaftId, RevisionId, SecretId, ServiceId, StandbyId, TaskId, VolumeId, WebhookId,
};
pub use image::{HELD_IMAGES_MAX, held_image, image_key};
pub use ingress::{FormerAddress, FormerAddresses, HttpRoutes, Ingress, Proxy, ProxyReport};
pub use meta::{Annotations, Meta, Now, Time};
pub use network::{Attachment, Network, NetworkSpec, NodeNetwork, Subnet};
pub use network_entry::NetworkEntry;
pub use node::{Availability, Membership, Node, NodeDescription, NodeSpec, NodeState, NodeStatus, Role};
pub use object::{Kind, Object};
pub use proposal::{Event, Proposal, Refusal, Write};
pub use replica_move::{Companion, MoveOutcome, MovePhase, MovedVolume, ReplicaMove};
pub use revision::{Concealed, Revision, ServiceVersion};
pub use secret::{Config, ConfigSpec, Secret, SecretSpec, Templating};
pub use service::{
    ContainerSpec, Endpoint, EndpointSpec, PortConfig, RestartPolicy, Service, ServiceMode, ServiceSpec,
    TaskSpec, UpdateConfig, UpdateStatus, VirtualIp,
};
pub use service_image::{ImageReport, PlatformImage, ResolvedImage, ServiceImage, TagOrigin, image_of};
pub use shoal_api_types::labels;
pub use standby::Standby;
pub use standby_order::{Duty, StandbyOrder, StandbyReport};
pub use stop_reason::StopReason;
pub use task::{AttachedContainer, Task, TaskState, TaskStatus};
pub use users::{User, Users};
pub use volume::{HELD_VOLUMES_MAX, VolumeStorage, held_volume};
pub use volume_record::{
    CopyState, DataLayout, DataMember, FolderQuery, FoundFolder, FoundVolume, Volume, VolumeQuery,
    VolumeUser, generated_prefix,
};
pub use webhook::{Delivery, Webhook};
