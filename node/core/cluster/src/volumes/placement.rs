//! The nodes on which a replica has its data. Any other node would make empty volumes of the same names.

mod recorded;

use super::copies::{Place, copies};
use super::{Affinity, Replica, VolumeName, network_owner, records, rejoined, sources};
use crate::node_loss::Policy;
use crate::scheduler::filter::platform;
use crate::task::{by_age, is_assigned, is_wanted, occupies};
use crate::{constraint, moves};
use shoal_api_types::labels::{Shared, VOLUME_SHARED};
use shoal_raft_objects::{Availability, CopyState, Node, NodeId, Task, TaskSpec, Volume};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Copies that a message lists.
const LISTED_MAX: usize = 5;

/// The nodes that a task may run on, because of its data.
pub(crate) struct Binding {
    text: String,
    /// Empty if the node was removed, or if the task has to wait for something else.
    pub nodes: Vec<Arc<Node>>,
    pub cause: Cause,
    /// Set if a sticky replica would not leave even a drained node: the ways to start it on another.
    pub remedy: Option<String>,
}

#[derive(PartialEq, Eq)]
pub(crate) enum Cause {
    Data,
    /// There is no data yet.
    Reservation,
    /// The user has to choose a copy.
    Unclear,
    /// The volumes are on different nodes.
    Split,
    /// The task follows another task or a move.
    Task,
}

impl Binding {
    fn new(state: &State, name: &VolumeName, ids: &[NodeId], cause: Cause) -> Self {
        let nodes: Vec<_> = ids.iter().filter_map(|id| state.node(id)).cloned().collect();
        let first = nodes.first().map(|node| &**node);
        let more = match nodes.len() {
            0 | 1 => String::new(),
            count => format!(" and {} more", count - 1),
        };
        let volume = name.shown(first);
        let text = match (first, ids.first().and_then(|id| records::get(state, &volume, id))) {
            (Some(node), _) => format!("volume {volume} is on {}{more}", node.display_name()),
            // The commands below are refused until the move has ended.
            (None, Some(record)) if records::is_moving(state, &volume) => {
                format!("volume {volume} is on a removed node ({})", record.hostname)
            }
            (None, Some(record)) => match rejoined::question(state, record) {
                Some(question) => format!("volume {volume} was on {}, but {question}", record.hostname),
                None => format!(
                    "volume {volume} is on a removed node ({}): restore it with `shoal data restore` or `shoal volume restore`, choose another copy with \
                     `shoal volume use`, or start without it after `{}`",
                    record.hostname,
                    records::release_command(state, record)
                ),
            },
            (None, None) => format!("volume {volume} is on a removed node"),
        };
        Self {
            text,
            nodes,
            cause,
            remedy: None,
        }
    }

    fn waiting(text: String, cause: Cause) -> Self {
        Self {
            text,
            nodes: Vec::new(),
            cause,
            remedy: None,
        }
    }

    pub fn allows(&self, node: &Node) -> bool {
        self.nodes.iter().any(|own| own.id == node.id)
    }

    pub fn add_remedy(&self, advice: Option<String>) -> Option<String> {
        let all = advice.into_iter().chain(self.remedy.clone());
        all.reduce(|advice, remedy| format!("{advice}; {remedy}"))
    }

    pub fn is_for_data(&self) -> bool {
        self.cause == Cause::Data
    }
}

impl std::fmt::Display for Binding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

pub(crate) fn binding(state: &State, task: &Task) -> Option<Binding> {
    // A move or the policy `wait` has chosen its node.
    if !task.node_id.is_empty() && !is_assigned(task) {
        return None;
    }
    let replica = Replica::of(state, task);
    if let Some(node) = moves::pinned_node(state, task) {
        let names = replica.names_and_paths();
        return Some(Binding::new(
            state,
            names.first()?,
            std::slice::from_ref(node),
            Cause::Data,
        ));
    }
    if let Some(why) = moves::hold(state, task).filter(|_| !is_assigned(task)) {
        return Some(Binding::waiting(why, Cause::Task));
    }
    let own = replica.locate();
    match network_owner(&task.spec).filter(|_| task.slot != 0) {
        Some(owner) => Some(beside(state, owner, own)),
        None => own.or_else(|| replica.locate_set()),
    }
}

/// Binds a task to the task of the service `owner`. `own` is its binding by data.
fn beside(state: &State, owner: &str, own: Option<Binding>) -> Binding {
    let service = state.service_named(owner);
    let tasks = service
        .iter()
        .flat_map(|service| state.tasks_of_service(&service.id));
    let tasks = tasks.filter(|task| is_wanted(task) && occupies(task));
    let mut nodes: Vec<_> = tasks
        .filter_map(|task| state.node(&task.node_id))
        .cloned()
        .collect();
    let Some(first) = nodes.first() else {
        return Binding::waiting(
            format!("it uses the network of {owner}, which has no task on a node"),
            Cause::Task,
        );
    };
    let text = format!("it uses the network of {owner} on {}", first.display_name());
    if let Some(own) = own.filter(|own| own.cause != Cause::Reservation) {
        nodes.retain(|node| own.allows(node));
        if nodes.is_empty() {
            return Binding::waiting(format!("{text}, but {own}"), Cause::Split);
        }
    }
    Binding {
        text,
        nodes,
        cause: Cause::Task,
        remedy: None,
    }
}

impl Replica<'_> {
    pub(super) fn locate(&self) -> Option<Binding> {
        if self.task.slot == 0 || self.options.affinity == Affinity::None {
            return None;
        }
        let waits = self.is_strict()
            || self.options.group.is_some()
            || self.spec.is_some_and(|spec| Policy::of(spec) == Policy::Wait);
        let mut names = self.names();
        if let Some(binding) = self.locate_recovered(&names).or_else(|| self.locate_kept()) {
            return Some(binding);
        }
        if names.is_empty() {
            return self.locate_folder();
        }
        // Any other name only makes nodes preferred.
        names.retain(|name| waits || name.per_replica || self.last_node(name).is_some());
        let places: Vec<_> = names.iter().map(|name| (name, self.place(name))).collect();
        match self.is_strict() {
            true => self.locate_all(&places),
            false => self.locate_most(&places),
        }
    }

    /// The nodes that have all of the data.
    fn locate_all(&self, places: &[(&VolumeName, Place)]) -> Option<Binding> {
        let state = self.state;
        let mut sure: Option<(&VolumeName, Vec<NodeId>)> = None;
        for (name, place) in places {
            let nodes = match place {
                Place::Known(node) => std::slice::from_ref(node),
                Place::Among(nodes) | Place::External(nodes) => nodes,
                _ => continue,
            };
            let (first, common) = sure.get_or_insert_with(|| (name, nodes.to_vec()));
            if !common.iter().any(|node| nodes.contains(node)) {
                let [a, b] = [(*first, &common[..]), (name, nodes)]
                    .map(|(name, nodes)| Binding::new(state, name, nodes, Cause::Data));
                let text = format!("{a}, but {b}: bring them to one node with `shoal volume move`");
                return Some(Binding::waiting(text, Cause::Split));
            }
            common.retain(|node| nodes.contains(node));
        }
        for (name, place) in places {
            let Place::Unclear(all) = place else { continue };
            // The replica's other data shows which copy is its own.
            let is_settled = |copy: &Arc<Volume>| {
                copy.state != CopyState::Outdated
                    && sure
                        .as_ref()
                        .is_some_and(|(_, nodes)| *nodes == [copy.node.clone()])
            };
            if !all.iter().any(is_settled) {
                return Some(Binding::waiting(question(state, name, all), Cause::Unclear));
            }
        }
        let reserved = places.iter().find_map(|(name, place)| match place {
            Place::Reserved(node)
                if sure
                    .as_ref()
                    .is_none_or(|(_, nodes)| nodes.len() > 1 && nodes.contains(node)) =>
            {
                Some(Binding::new(
                    state,
                    name,
                    std::slice::from_ref(node),
                    Cause::Reservation,
                ))
            }
            _ => None,
        });
        reserved.or_else(|| sure.map(|(name, nodes)| Binding::new(state, name, &nodes, Cause::Data)))
    }

    /// The node of the replica's history, or else those that have most of its own volumes, unless an operator rules them out.
    fn locate_most(&self, places: &[(&VolumeName, Place)]) -> Option<Binding> {
        let state = self.state;
        let binds = |id: &NodeId| state.node(id).is_some_and(|node| !is_ruled_out(node, self.task));
        let known = places.iter().find_map(|(name, place)| match place {
            Place::Known(node) => Some((name, node)),
            _ => None,
        });
        if let Some((name, node)) = known {
            return binds(node).then(|| Binding::new(state, name, std::slice::from_ref(node), Cause::Data));
        }
        let mut held: BTreeMap<NodeId, Vec<&VolumeName>> = BTreeMap::new();
        for (name, place) in places {
            for node in place.nodes().into_iter().filter(binds) {
                held.entry(node).or_default().push(name);
            }
        }
        let most = held.values().map(Vec::len).max()?;
        held.retain(|_, names| names.len() == most);
        let nodes: Vec<NodeId> = held.keys().cloned().collect();
        Some(Binding::new(state, held[&nodes[0]][0], &nodes, Cause::Data))
    }
}

impl Place {
    /// The nodes that store the replica's data, or may do so.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        match self {
            Place::Anywhere | Place::External(_) => Vec::new(),
            Place::Known(node) | Place::Reserved(node) => vec![node.clone()],
            Place::Among(nodes) => nodes.clone(),
            Place::Unclear(all) => all.iter().map(|copy| copy.node.clone()).collect(),
        }
    }
}

fn question(state: &State, name: &VolumeName, all: &[Arc<Volume>]) -> String {
    let name = name.shown(None);
    let listed: Vec<String> = all
        .iter()
        .take(LISTED_MAX)
        .map(|copy| describe(state, copy))
        .collect();
    let problem = match all[0].state {
        CopyState::Outdated => "has only outdated copies",
        _ => "has several copies, and none is known to be current",
    };
    format!(
        "volume {name} {problem}: {}; choose one with `shoal volume use NODE/{name}`, or give them up with `shoal volume release {name}`",
        listed.join(", ")
    )
}

/// A copy's node, and what is known of it.
pub(crate) fn describe(state: &State, copy: &Volume) -> String {
    let node = state
        .node(&copy.node)
        .map_or("a removed node", |node| node.display_name());
    match (&copy.last_user, copy.state) {
        (_, CopyState::Outdated) => format!("{node} (outdated)"),
        (Some(user), _) => format!("{node} (last used by {}.{})", user.service, user.slot),
        (None, _) => node.to_owned(),
    }
}

pub(crate) fn is_ruled_out(node: &Node, task: &Task) -> bool {
    node.spec.availability == Availability::Drain
        || !constraint::satisfies(node, &task.spec)
        || !platform::supports(node, &task.spec)
}

/// The newest task of a slot whose container has run with a local volume of `spec`.
pub(crate) fn last_user<'a>(
    slot: impl Iterator<Item = &'a Arc<Task>>,
    spec: &TaskSpec,
) -> Option<&'a Arc<Task>> {
    slot.filter(|task| task.status.container.is_some() && shares_volume(task, spec))
        .max_by(|a, b| by_age(a, b))
}

fn shares_volume(task: &Task, spec: &TaskSpec) -> bool {
    // Within a slot the same template gives the same name, so most tasks need no expansion.
    if sources(spec).any(|source| sources(&task.spec).any(|own| own == source)) {
        return true;
    }
    let own = VolumeName::all(task, &task.spec);
    VolumeName::all(task, spec).iter().any(|name| name.is_among(&own))
}

/// For each volume of the tasks of `task`'s version that nothing binds, the nodes that are preferred because of it.
pub(crate) fn preferred(state: &State, task: &Task) -> Vec<Vec<NodeId>> {
    let replica = Replica::of(state, task);
    let mut names = replica.names();
    names.retain(|name| !name.per_replica && replica.options.affinity != Affinity::None);
    let holders = |name: &VolumeName| {
        let mut nodes = match replica.has_one_copy() {
            true => replica.place(name).nodes(),
            false => {
                let all = copies(state, name).into_iter();
                let usable = all.filter(|copy| matches!(copy.state, CopyState::Current | CopyState::Found));
                usable.map(|copy| copy.node.clone()).collect()
            }
        };
        nodes.sort();
        nodes
    };
    names
        .iter()
        .map(holders)
        .filter(|nodes| !nodes.is_empty())
        .collect()
}

/// The nodes where a task that nothing binds would lack its input, or find a copy that is not its own, each with the reason.
pub(crate) fn excluded(state: &State, task: &Task) -> BTreeMap<NodeId, String> {
    let replica = Replica::of(state, task);
    let mut nodes = BTreeMap::new();
    if replica.inputs().next().is_some() {
        let all = state.nodes().iter();
        nodes.extend(all.filter_map(|node| Some((node.id.clone(), replica.missing_input(&node.id)?))));
    }
    for name in replica.names().iter().filter(|_| replica.is_strict()) {
        for copy in copies(state, name) {
            let advice = match copy.state {
                CopyState::Outdated => "remove it".to_owned(),
                CopyState::Current if replica.options.shared == Shared::No => {
                    format!("to share it, label the service {VOLUME_SHARED}=replicas")
                }
                _ => continue,
            };
            let reason = format!(
                "volume {} on {} is not this replica's: {advice}",
                copy.name,
                describe(state, &copy)
            );
            nodes.insert(copy.node.clone(), reason);
        }
    }
    nodes
}

/// Whether a strict task runs with a copy that a user has given up, as may happen while its node is down, or on another node than
/// the volume that it has begun to follow.
pub(crate) fn is_misplaced(state: &State, task: &Task) -> bool {
    if !occupies(task) || task.slot == 0 {
        return false;
    }
    let replica = Replica::of(state, task);
    if let Some(followed) = replica.options.follow.filter(|_| replica.is_strict())
        && !records::is_moving(state, followed)
        && let Some(binding) = replica.locate().filter(|binding| binding.cause != Cause::Split)
        && binding.nodes.iter().any(|node| node.is_schedulable())
        && binding.nodes.iter().all(|node| node.id != task.node_id)
    {
        return true;
    }
    let is_given_up = |name: &VolumeName| {
        let text = name.at(state, &task.node_id);
        let record = records::get(state, &text, &task.node_id);
        record.is_some_and(|record| matches!(record.state, CopyState::Outdated | CopyState::Released))
            && !records::is_moving(state, &text)
    };
    replica.is_strict()
        && replica
            .names()
            .iter()
            .any(|name| name.mounted && is_given_up(name))
}
