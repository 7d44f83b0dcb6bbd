//! Swarm mode: the cluster, its nodes, services, tasks, secrets and configs.

mod allow_list;
mod cluster;
mod common;
mod container_spec;
mod drain_plan;
mod explanation;
mod hooks;
mod node;
mod orchestration;
mod plugin_spec;
mod project_files;
mod replica_move;
mod replica_status;
pub mod run_options;
mod secret;
mod service;
mod stack_lock;
mod stack_revision;
mod standby;
pub mod stored;
mod task;
mod task_spec;
mod volume_record;

pub use allow_list::AllowList;
pub use cluster::{
    CaConfig, Cluster, ClusterInfo, DispatcherConfig, EncryptionConfig, ExternalCa, Info, InitRequest,
    JoinRequest, JoinTokenRequest, JoinTokens, OrchestrationConfig, Peer, RaftConfig, Spec, TaskDefaults,
    UnlockKeyResponse, UnlockRequest,
};
pub use common::{Annotations, DiscreteResource, GenericResource, Meta, NamedResource, TlsInfo, Version};
pub use container_spec::{
    AppArmorOpts, ConfigFile, ConfigReference, ContainerSpec, CredentialSpec, DnsConfig, Privileges,
    SeLinuxContext, SeccompOpts, SecretFile, SecretReference,
};
pub use drain_plan::{DrainOutcome, DrainPlan, DrainedReplica};
pub use explanation::{NodeVerdict, ServiceExplanation};
pub use hooks::{HOOKS_LABEL, Hook, Hooks};
pub use node::{
    EngineDescription, ManagerStatus, Node, NodeAbsence, NodeCondition, NodeDescription, NodeHold,
    NodeResources, NodeSpec, NodeStatus, Platform, PluginDescription,
};
pub use orchestration::{
    DependencyState, DependencyStatus, JobRun, RebalanceMove, RebalancePlan, RebalanceRequest,
    RebalanceState, RebalanceStatus, RunState, ScheduleStatus, ServiceCommand,
};
pub use plugin_spec::{GrantedPrivilege, PluginSpec};
pub use project_files::ProjectFileCopies;
pub use replica_move::{MovePhase, MoveRequest, MoveStatus};
pub use replica_status::{ReplicaCode, ReplicaPhase, ReplicaStatus, Rollout, RolloutState};
pub use secret::{Config, ConfigSpec, Secret, SecretComparison, SecretSpec};
pub use service::{
    Endpoint, EndpointSpec, JobStatus, ModeKind, PortConfig, ReplicatedJob, ReplicatedMode, Service,
    ServiceCreateResponse, ServiceMode, ServiceSpec, ServiceStatus, ServiceUpdateResponse, UpdateConfig,
    UpdateStatus, VirtualIp,
};
pub use stack_lock::{LockAction, STACK_LOCK_LEASE, StackLockRequest};
pub use stack_revision::{
    Difference, Differences, OutputLine, PlannedRequest, RevisionKind, RevisionOutcome,
    STACK_CHANGE_BYTES_MAX, STACK_INPUTS_MAX, STACK_NOTES_MAX, StackChange, StackChangeResponse,
    StackHistory, StackOutput, StackProgress, StackRevision, Tone,
};
pub use standby::{
    KeptVolume, PastPromotion, PromoteRequest, PromoteResponse, StandbyPoint, StandbyProblem,
    StandbyProblemKind, StandbyState, StandbyStatus,
};
pub use task::{
    ContainerStatus, NetworkAttachment, PortStatus, ResolvedImage, SwarmNetwork, Task, TaskStatus,
    VolumeAttachment,
};
pub use task_spec::{
    Limit, NetworkAttachmentConfig, NetworkAttachmentSpec, Placement, PlacementPreference,
    ResourceRequirements, Resources, RestartCondition, RestartPolicy, SpreadOver, TaskSpec,
};
pub use volume_record::{
    CopyState, PlannedVolume, VolumeFinding, VolumePlan, VolumePlanRequest, VolumeRecord,
};
