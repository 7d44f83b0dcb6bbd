//! What the deciders ask of a task, and how one is made.

use crate::allocator;
use crate::node_loss::Policy;
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{
    Annotations, ConditionKind, IdSource, Node, NodeId, NodeState, Service, ServiceSpec, StopReason, Task,
    TaskId, TaskSpec, TaskState, Time, codec,
};
use shoal_raft_store::State;
use std::sync::Arc;

/// Docker's message for a task that waits for a node.
pub(crate) const PENDING: &str = "pending task scheduling";

/// Its node is to run it (or, for a job, to run it to its end).
pub fn is_desired(task: &Task) -> bool {
    task.desired <= TaskState::Complete
}

/// It is desired, and its replica relies on it.
pub fn is_wanted(task: &Task) -> bool {
    is_desired(task) && !task.stranded
}

/// Nothing more will come from it.
pub fn is_over(task: &Task) -> bool {
    task.status.state.is_terminal()
}

/// It has ended without being told to.
pub(crate) fn ended_by_itself(task: &Task) -> bool {
    matches!(
        task.status.state,
        TaskState::Complete | TaskState::Failed | TaskState::Rejected
    )
}

/// It was ended by a stop of its whole service.
pub(crate) fn was_stopped(task: &Task) -> bool {
    task.stop_reason == Some(StopReason::ServiceStopped)
}

pub(crate) fn is_assigned(task: &Task) -> bool {
    task.status.state >= TaskState::Assigned
}

/// It may still use its node's resources and ports, whatever is wanted of it.
pub(crate) fn occupies(task: &Task) -> bool {
    is_assigned(task) && !is_over(task)
}

/// The node is removed or down.
pub(crate) fn is_lost(node: Option<&Node>) -> bool {
    node.is_none_or(|node| node.status.state == NodeState::Down)
}

pub(crate) fn is_on_lost_node(state: &State, task: &Task) -> bool {
    is_assigned(task) && is_lost(state.node(&task.node_id).map(|node| &**node))
}

/// The service as the version that `model` was made from. The result must not be stored.
pub(crate) fn version_of(service: &Service, model: &Task) -> Service {
    let mut old = service.clone();
    old.spec.task_template = TaskSpec::clone(&model.spec);
    old.spec.labels.clone_from(&model.service.labels);
    old.spec_version = model.spec_version;
    old.image.clone_from(&model.image);
    old.endpoint.ports.clone_from(&model.ports);
    old.endpoint.spec.ports.clone_from(&model.ports);
    old.endpoint.err.clear();
    old.spec.endpoint_spec = Some(old.endpoint.spec.clone());
    old.update_status = None;
    old
}

/// A new task of the service, for a slot or (global) for a node.
pub(crate) fn new(service: &Service, slot: u64, node: NodeId, wall: Time, ids: &mut dyn IdSource) -> Task {
    with_spec(
        service,
        Arc::new(service.spec.task_template.clone()),
        slot,
        node,
        wall,
        ids,
    )
}

/// The same with a copy of the service's template that many new tasks share.
pub(crate) fn with_spec(
    service: &Service,
    spec: Arc<TaskSpec>,
    slot: u64,
    node: NodeId,
    wall: Time,
    ids: &mut dyn IdSource,
) -> Task {
    let job = matches!(
        service.spec.mode.kind(),
        ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob
    );
    let policy = Policy::of(&service.spec);
    let mut task = Task {
        id: TaskId::draw(ids),
        service_id: service.id.clone(),
        service: Annotations {
            name: service.spec.name.clone(),
            labels: service.spec.labels.clone(),
        },
        slot,
        node_id: node,
        spec,
        spec_version: service.spec_version,
        image: service.image.clone(),
        desired: if job {
            TaskState::Complete
        } else {
            TaskState::Running
        },
        ports: allocator::ports_of(service),
        lease: policy.lease(),
        lease_freezes: policy.freezes(),
        job_iteration: job.then_some(service.job_iteration),
        ..Default::default()
    };
    task.status.timestamp = wall;
    if allocator::needs_addresses(service) {
        task.status.message = "created".into();
    } else {
        task.status.state = TaskState::Pending;
        task.status.message = PENDING.into();
    }
    task
}

/// The service's next task, as far as the scheduler's filters look at it.
pub(crate) fn prototype(state: &State, service: &Service) -> Task {
    Task {
        service_id: service.id.clone(),
        spec: service.spec.task_template.clone().into(),
        ports: allocator::ports_of(service),
        node_networks: allocator::node_networks(state, service),
        ..Task::default()
    }
}

/// The size of a stored spec. Each task of the service takes about as much.
pub(crate) fn spec_bytes(spec: &ServiceSpec) -> u64 {
    codec::encode(spec).map_or(1, |bytes| bytes.len() as u64)
}

/// Ordered by creation, oldest first; ids make the order total. A task's version is the log index at which it was made,
/// since its spec never changes.
pub(crate) fn by_age(a: &Task, b: &Task) -> std::cmp::Ordering {
    (a.meta.version, a.spec_version, &a.id).cmp(&(b.meta.version, b.spec_version, &b.id))
}

/// Why a task that is wanted does not run yet, for people.
pub fn waits_for(state: &State, task: &Task) -> String {
    let node = state
        .node(&task.node_id)
        .map_or("its node", |node| node.display_name());
    let is_full = state
        .node(&task.node_id)
        .is_some_and(|node| node.has_condition(ConditionKind::DiskFull));
    match task.status.state {
        _ if !task.status.err.is_empty() => task.status.err.clone(),
        TaskState::New | TaskState::Pending => "it waits for the scheduler".into(),
        TaskState::Preparing if is_full => format!(
            "the disk of {node} is full: free some space there{}",
            crate::standby::way_out(state, task).map_or_else(String::new, |way| format!(", or {way}"))
        ),
        TaskState::Preparing => format!("{node} is fetching the image or creating the container"),
        TaskState::Starting => match crate::http::port(task) {
            Some(port) => format!(
                "the container on {node} is not healthy yet, or does not listen on 0.0.0.0:{port} (see the label shoal.http.port)"
            ),
            None => format!("the container on {node} is not healthy yet"),
        },
        _ if task.desired > TaskState::Ready => format!("{node} has not started it yet"),
        _ if task.start_after.is_some() => "it waits for the restart delay".into(),
        _ => "it waits for the task before it to stop".into(),
    }
}
