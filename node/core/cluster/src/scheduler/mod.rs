//! Which node runs which task.
//!
//! Tasks of one service and spec are placed as a group: every node passes the [`filter`]s once, then the best node is
//! taken again and again from a heap. Best means: no condition, no streak of recent failures of this service, then the fewest of its
//! tasks, then that it has the [`volumes`], then the fewest tasks at all, then that it has the image. Spread preferences come
//! before that. Whatever is in the view is placed at once; nothing waits for more to come.
//!
//! Nodes are asked emptiest first, and the search ends when enough of them are as good as any but for the image.

mod failures;
pub mod filter;
pub mod fit;
mod fleet;
pub(crate) mod rebalance;
mod retry;
mod spread;
mod successor;

pub use failures::Failures;
pub use fleet::{Fleet, Load};
pub(crate) use fleet::{load_of, load_without};

use crate::draft::Draft;
use crate::memory::Memory;
use crate::replacement::{self, is_serving, order};
use crate::status::text::NO_NODE;
use crate::task::{PENDING, is_lost, is_wanted};
use crate::volumes;
use crate::{broken_paths, data, moves, node_loss, standby};
use filter::Pipeline;
use retry::Retry;
use shoal_raft_objects::{ConditionKind, Node, NodeId, ServiceId, Task, TaskId, TaskState};
use shoal_raft_store::State;
use spread::{Candidate, Tree};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// So many more nodes than tasks are compared, for one that has the image.
const SPARE_CANDIDATES: usize = 128;

/// Gives a node to every task that waits for one; a task that cannot have one is told why. `changed` are this step's services.
pub(crate) fn place(draft: &mut Draft<'_>, memory: &mut Memory, changed: &BTreeSet<ServiceId>) {
    let mut groups = waiting(draft, memory, changed);
    if groups.is_empty() {
        return;
    }
    memory.failures.forget_older(draft.now);
    memory.fleet.refresh(draft);
    discount_outgoing(draft.state(), &mut memory.fleet, &groups);
    // First the tasks that only one node will do for: others could take their room.
    for ((service, _), tasks) in &mut groups {
        let mut with_volumes = Vec::new();
        tasks.retain(|task| {
            let binding = volumes::binding(draft.state(), task);
            binding
                .map(|binding| with_volumes.push((task.clone(), binding)))
                .is_none()
        });
        with_volumes.sort_by_key(|(_, binding)| binding.nodes.len());
        draft.begin_batch(service);
        for (task, binding) in &with_volumes {
            if is_postponed(draft, task) {
                continue;
            }
            match volumes::depends_on_others(draft.state(), task) {
                true => place_alone(draft, memory, task),
                false => place_with_volume(draft, memory, task, binding),
            }
        }
    }
    for ((service, _), tasks) in groups {
        draft.begin_batch(&service);
        let tasks: Vec<_> = tasks.into_iter().map(|task| bind_home(draft, task)).collect();
        let (bound, free): (Vec<_>, Vec<_>) = tasks.into_iter().partition(|t| !t.node_id.is_empty());
        place_bound(draft, memory, &bound);
        let mut by_retry: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for task in free {
            if volumes::depends_on_others(draft.state(), &task) {
                if !is_postponed(draft, &task) {
                    place_alone(draft, memory, &task);
                }
                continue;
            }
            by_retry
                .entry(Retry::of(draft.state(), &task))
                .or_default()
                .push(task);
        }
        for (retry, tasks) in by_retry {
            place_free(draft, memory, &service, &tasks, retry.as_ref());
        }
    }
}

/// A replica counts once for the spread, although it has two tasks until its switch.
fn discount_outgoing(state: &State, fleet: &mut Fleet, groups: &Groups) {
    let tasks = groups.values().flatten();
    let staged = tasks.filter(|task| task.slot != 0 && replacement::predecessor(state, task).is_some());
    let services: BTreeSet<_> = staged.map(|task| &task.service_id).collect();
    services
        .into_iter()
        .flat_map(|service| state.tasks_of_service(service))
        .filter(|new| is_wanted(new))
        .filter_map(|new| replacement::predecessor(state, new))
        .filter(|old| is_serving(old) && !replacement::starts_first(state, old))
        .for_each(|old| fleet.discount(old));
}

/// Stores the node of a `wait` replica in its new task, since the earlier task may be deleted before that node returns.
fn bind_home(draft: &mut Draft<'_>, mut task: Arc<Task>) -> Arc<Task> {
    if let Some(node) = node_loss::home(draft.state(), &task) {
        Arc::make_mut(&mut task).node_id = node;
        draft.update_task(Task::clone(&task));
    }
    task
}

/// A task that has been told why it waits can wait for the next step. A new one always gets a node or a reason.
fn is_postponed(draft: &Draft<'_>, task: &Task) -> bool {
    !task.status.err.is_empty() && draft.is_full()
}

type Groups = BTreeMap<(ServiceId, u64), Vec<Arc<Task>>>;

/// The pending tasks for which the answer may be another than before.
fn waiting(draft: &Draft<'_>, memory: &mut Memory, changed: &BTreeSet<ServiceId>) -> Groups {
    let mut groups = Groups::new();
    let mut add = |task: &Arc<Task>| {
        if task.status.state == TaskState::Pending && is_wanted(task) {
            let key = (task.service_id.clone(), task.spec_version);
            groups.entry(key).or_default().push(task.clone());
        }
    };
    draft.changed_tasks().for_each(&mut add);
    let task = |(_, id): &(ServiceId, TaskId)| draft.state().task(id);
    if std::mem::take(&mut memory.room_changed) {
        memory.pending.iter().filter_map(task).for_each(add);
    } else {
        for service in changed {
            let from = memory.pending.range((service.clone(), TaskId::default())..);
            from.take_while(|(of, _)| of == service)
                .filter_map(task)
                .for_each(&mut add);
        }
    }
    // The tasks of a removed service are removed in batches, and must not start meanwhile.
    groups.retain(|(service, _), _| draft.state().service(service).is_some());
    // Slots in their order, so that what a user reads is in order too.
    for tasks in groups.values_mut() {
        tasks.sort_by(|a, b| (a.slot, &a.id).cmp(&(b.slot, &b.id)));
        tasks.dedup_by(|a, b| a.id == b.id);
    }
    groups
}

/// These tasks, such as those of global services, have their node already; it only has to let them in.
fn place_bound(draft: &mut Draft<'_>, memory: &mut Memory, tasks: &[Arc<Task>]) {
    for task in tasks {
        if is_postponed(draft, task) {
            continue;
        }
        let Some(node) = draft.state().node(&task.node_id).cloned() else {
            continue;
        };
        let mut pipeline = Pipeline::new(task);
        let load = memory.fleet.load(&node.id);
        if pipeline.admits(&node, load) {
            assign(draft, memory, task, &node, None);
        } else if !place_as_last_resort(draft, memory, task, &[node]) {
            refuse(draft, task, &Reasons::of(&pipeline));
        }
    }
}

/// Places a task by what was decided before it in this step.
fn place_alone(draft: &mut Draft<'_>, memory: &mut Memory, task: &Arc<Task>) {
    match volumes::binding(draft.state(), task) {
        Some(binding) => place_with_volume(draft, memory, task, &binding),
        None => {
            let retry = Retry::of(draft.state(), task);
            place_free(
                draft,
                memory,
                &task.service_id,
                std::slice::from_ref(task),
                retry.as_ref(),
            );
        }
    }
}

fn place_with_volume(draft: &mut Draft<'_>, memory: &mut Memory, task: &Task, binding: &volumes::Binding) {
    let is_data_lost = binding.is_for_data() && binding.nodes.iter().all(|node| is_lost(Some(node)));
    let advice = is_data_lost
        .then(|| {
            standby::advice(draft.state(), task).or_else(|| data::advice_for_anonymous(draft.state(), task))
        })
        .flatten();
    let advice = binding.add_remedy(advice);
    let advice = advice.map(|advice| format!("; {advice}")).unwrap_or_default();
    if binding.nodes.is_empty() {
        return refuse(draft, task, &Reasons::new(&format!("{binding}{advice}"), ""));
    }
    if binding.nodes.len() > 1 && successor::place_with_image(draft, memory, task) {
        return;
    }
    let mut pipeline = Pipeline::new(task);
    let admitted = binding
        .nodes
        .iter()
        .filter(|node| pipeline.admits(node, memory.fleet.load(&node.id)));
    let best = admitted.min_by_key(|node| {
        let is_taken = binding.nodes.len() > 1 && volumes::conflict(draft.state(), task, node).is_some();
        (is_taken, memory.fleet.load(&node.id).staying(&task.service_id))
    });
    let reason = match best {
        None if place_as_last_resort(draft, memory, task, &binding.nodes) => return,
        None => pipeline.explain_nodes(),
        Some(node) => return assign(draft, memory, task, node, None),
    };
    refuse(
        draft,
        task,
        &Reasons::new(&format!("{binding}; {reason}{advice}"), &reason),
    );
}

fn place_free(
    draft: &mut Draft<'_>,
    memory: &mut Memory,
    service: &ServiceId,
    tasks: &[Arc<Task>],
    retry: Option<&Retry>,
) {
    let Some(first) = tasks.first() else {
        return;
    };
    let excluded = volumes::excluded(draft.state(), first);
    let allows = |node: &Node| !excluded.contains_key(&node.id);
    let tasks: Vec<_> = tasks
        .iter()
        .filter(|task| !is_postponed(draft, task) && !successor::place_with_image(draft, memory, task))
        .collect();
    if tasks.is_empty() {
        return;
    }
    let mut pipeline = Pipeline::new(first);
    let mut tree = Tree::new(first);
    let volumes = volumes::preferred(draft.state(), first);
    let (mut admitted, mut full, mut ideal) = (Vec::new(), Vec::new(), 0);
    for node in memory
        .fleet
        .emptiest_first()
        .filter_map(|id| draft.state().node(id))
    {
        let load = memory.fleet.load(&node.id);
        tree.count(node, load.staying(service));
        if allows(node) && pipeline.admits(node, load) {
            let candidate = candidate(memory, first, &volumes, retry, node);
            ideal += usize::from(candidate.is_ideal());
            admitted.push((node, candidate));
        } else if node.has_condition(ConditionKind::DiskFull) {
            full.push(node.clone());
        }
        if tree.is_flat() && ideal >= tasks.len() + SPARE_CANDIDATES {
            break;
        }
    }
    // Before the spread preferences, or a task that leaves a broken path could be placed at its other end. Data comes first.
    let is_refuge = |(node, _): &(&Arc<Node>, Candidate)| broken_paths::is_refuge(draft.state(), node);
    if !first.networks.is_empty() && volumes.is_empty() && admitted.iter().any(is_refuge) {
        admitted.retain(|(node, _)| !broken_paths::has_any(draft.state(), &node.id));
    }
    // Among equals the lower id wins.
    admitted.sort_by_key(|(node, _)| &node.id);
    for (node, candidate) in admitted {
        tree.add(node, candidate);
    }
    let displaced_at = rebalance::lacks_node(draft.state(), first).then_some(draft.now);
    let mut reasons = None;
    // Sorted, so that the reason does not change with the ranking of the nodes.
    let mut conflicts = BTreeSet::new();
    for task in tasks {
        if is_postponed(draft, task) {
            continue;
        }
        let node = loop {
            match tree.best() {
                None => break None,
                // Full since it was looked at, by the tasks before this one.
                Some(node) if !pipeline.admits(&node, memory.fleet.load(&node.id)) => tree.drop_best(),
                // A task that can have a conflict is placed alone, so no other task loses the node.
                Some(node) => match volumes::conflict(draft.state(), task, &node) {
                    Some(conflict) => {
                        conflicts.insert(conflict);
                        tree.drop_best();
                    }
                    None => break Some(node),
                },
            }
        };
        match node {
            Some(node) => {
                let mut placed = Cow::Borrowed(&**task);
                if displaced_at.is_some() {
                    placed.to_mut().displaced_at = displaced_at;
                }
                assign(draft, memory, &placed, &node, None);
                tree.replace_best(candidate(memory, task, &volumes, retry, &node));
            }
            None if place_as_last_resort(draft, memory, task, &full) => {}
            None => refuse(
                draft,
                task,
                reasons.get_or_insert_with(|| {
                    Reasons::with(&pipeline, conflicts.first().or(excluded.values().next()))
                }),
            ),
        }
    }
}

/// For a task that no node admits: its predecessor's place or, if the replica would be down, one of `nodes` whose disk is full.
fn place_as_last_resort(
    draft: &mut Draft<'_>,
    memory: &mut Memory,
    task: &Task,
    nodes: &[Arc<Node>],
) -> bool {
    let state = draft.state();
    if replacement::outgoing(state, task).is_some() {
        return successor::place_instead(draft, memory, task);
    }
    let full = nodes
        .iter()
        .filter(|node| node.has_condition(ConditionKind::DiskFull) && task.move_id.is_empty());
    let fitting = full.filter(|node| {
        fit::Fit::new(state, task)
            .despite_full_disks()
            .on(node, &BTreeSet::new())
    });
    let best = fitting.min_by_key(|node| memory.fleet.load(&node.id).staying(&task.service_id));
    best.inspect(|node| assign(draft, memory, task, node, None))
        .is_some()
}

fn candidate(
    memory: &Memory,
    task: &Task,
    volumes: &[Vec<NodeId>],
    retry: Option<&Retry>,
    node: &Node,
) -> Candidate {
    let (service, load) = (&task.service_id, memory.fleet.load(&node.id));
    let mut candidate = Candidate {
        impaired: is_impaired(node),
        failed_last: false,
        failures: memory.failures.penalty(&node.id, service, task.spec_version),
        of_service: load.staying(service),
        missing_volumes: volumes
            .iter()
            .filter(|holders| holders.binary_search(&node.id).is_err())
            .count(),
        total: load.total(),
        lacks_image: !crate::images::is_held(task, node),
    };
    if let Some(retry) = retry {
        retry.adjust(&node.id, &mut candidate);
    }
    candidate
}

/// Whether the node gets only the tasks that fit nowhere else.
pub(crate) fn is_impaired(node: &Node) -> bool {
    node.has_condition(ConditionKind::MemoryPressure) || node.has_condition(ConditionKind::DataPathBroken)
}

fn assign(draft: &mut Draft<'_>, memory: &mut Memory, task: &Task, node: &Node, instead_of: Option<&Task>) {
    let state = draft.state();
    let obstacle = order::obstacle(state, task, node)
        .or_else(|| replacement::daemonless::hold(state, task))
        .or_else(|| moves::hold(state, task))
        .or_else(|| standby::tasks::hold(state, task, &node.id))
        .or_else(|| Some(data::missing(state, task, Some(&node.id))?.message))
        .or_else(|| volumes::obstacle(state, task, &node.id))
        .or_else(|| volumes::pre_start::obstacle(state, task, &node.id));
    if let Some(reason) = obstacle {
        return refuse(draft, task, &Reasons::new(&reason, &reason));
    }
    let mut task = task.clone();
    task.node_id = node.id.clone();
    task.displaced_at = instead_of.map_or(task.displaced_at, |old| old.displaced_at);
    if let Some(image) = crate::images::found_since(draft.state(), &task) {
        task.image = Some(image);
    }
    task.status.state = TaskState::Assigned;
    task.status.timestamp = draft.wall;
    // Docker's text.
    task.status.message = "scheduler assigned task to node".into();
    task.status.err.clear();
    let has_generic = |old: &&Task| !old.generic.is_empty();
    let vacated = instead_of
        .filter(has_generic)
        .map(|old| load_without(draft.state(), &node.id, &[&old.id].into()));
    task.generic = filter::resources::given(
        &task,
        node,
        vacated.as_ref().unwrap_or(memory.fleet.load(&node.id)),
    );
    task.volume_versions = standby::tasks::versions(draft.state(), &task);
    task.backup_counts = data::reverted::required(draft.state(), &task);
    task.awaited_ports = replacement::awaited_ports(draft.state(), &task);
    let probed = replacement::probed_predecessor(draft.state(), &task);
    task.awaits_probe = probed.is_some();
    task.predecessor_address = probed.and_then(|old| replacement::serving_address(draft.state(), &old));
    task.existing_volumes = volumes::records::claim(draft, &task);
    memory.fleet.occupy(&task);
    draft.update_task(task);
}

/// Why a task has no node: the summary in Docker's error text, which clients match on, and the reasons of single nodes in the
/// message.
struct Reasons {
    err: String,
    message: String,
}

impl Reasons {
    fn new(summary: &str, by_node: &str) -> Self {
        let with = |text: &str, detail: &str| match detail {
            "" => text.to_owned(),
            _ => format!("{text} ({detail})"),
        };
        Self {
            err: with(NO_NODE, summary),
            message: with(PENDING, by_node),
        }
    }

    fn of(pipeline: &Pipeline) -> Self {
        Self::with(pipeline, None)
    }

    /// `other` is a reason that no filter knows.
    fn with(pipeline: &Pipeline, other: Option<&String>) -> Self {
        let add = |text: String| match other {
            Some(other) if text.is_empty() => other.clone(),
            Some(other) => format!("{other}; {text}"),
            None => text,
        };
        Self::new(&add(pipeline.explain()), &add(pipeline.explain_nodes()))
    }
}

/// Writes the reasons to the task, if they have changed.
fn refuse(draft: &mut Draft<'_>, task: &Task, reasons: &Reasons) {
    if task.status.err == reasons.err && task.status.message == reasons.message {
        return;
    }
    let mut task = task.clone();
    task.status.err.clone_from(&reasons.err);
    task.status.message.clone_from(&reasons.message);
    task.status.timestamp = draft.wall;
    draft.update_task(task);
}
