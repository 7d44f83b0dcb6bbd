//! Where the data of services will be before they are written, by the scheduler's own rules, and the choice of each group's node.

use super::copies::{Place, copies};
use super::placement::{Cause, describe};
use super::survey::Reports;
use super::{Affinity, Replica, VolumeName, network_owner, prototypes, records};
use crate::constraint;
use crate::draft::Draft;
use crate::scheduler::filter::Pipeline;
use crate::scheduler::{Load, load_of, load_without};
use crate::task::occupies;
use shoal_api_types::labels::{ServiceOptions, Shared, VOLUME_AFFINITY, VOLUME_SHARED};
use shoal_api_types::swarm::{ModeKind, PlannedVolume, VolumeFinding, VolumePlan, VolumePlanRequest};
use shoal_raft_objects::{CopyState, Node, NodeId, NodeState, Now, Proposal, ServiceSpec, Task, TaskState};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const WARNINGS_MAX: usize = 10;

/// One replica of a requested service.
struct Member<'a> {
    spec: &'a ServiceSpec,
    task: Task,
}

impl Member<'_> {
    fn replica<'s>(&'s self, state: &'s State) -> Replica<'s> {
        Replica::with(state, &self.task, Some(self.spec))
    }
}

struct Planner<'a> {
    request: &'a VolumePlanRequest,
    reports: &'a Reports,
    data_node: Option<Arc<Node>>,
    preferred: Option<Arc<Node>>,
    /// The tasks of the groups that were given a node so far.
    planned: BTreeMap<NodeId, Vec<Task>>,
    /// By name, node and whether it is new.
    volumes: BTreeMap<(String, String, bool), BTreeSet<String>>,
    refusals: BTreeSet<VolumeFinding>,
    notes: BTreeSet<VolumeFinding>,
}

/// `state` includes the survey that gave `reports`. The proposals store the choices, if the request asks for that.
pub fn plan(
    state: &State,
    now: impl Into<Now>,
    request: &VolumePlanRequest,
    reports: &Reports,
) -> (VolumePlan, Vec<Proposal>) {
    let mut planner = Planner {
        request,
        reports,
        data_node: find_node(state, &request.data_node),
        preferred: find_node(state, &request.preferred_node),
        planned: BTreeMap::new(),
        volumes: BTreeMap::new(),
        refusals: BTreeSet::new(),
        notes: BTreeSet::new(),
    };
    let specs = request
        .services
        .iter()
        .filter(|spec| ServiceOptions::of(&spec.labels).affinity != Affinity::None);
    let members = specs.flat_map(|spec| {
        prototypes(state, spec)
            .into_iter()
            .map(move |task| Member { spec, task })
    });
    let members: Vec<Member<'_>> = members.collect();
    let mut groups: BTreeMap<&str, Vec<&Member<'_>>> = BTreeMap::new();
    for member in &members {
        if let Some(group) = ServiceOptions::of(&member.spec.labels).group {
            groups.entry(group).or_default().push(member);
        }
    }
    let mut draft = Draft::new(state, now);
    for group in groups.values().filter(|_| records::enabled(state)) {
        planner.settle_copies(&mut draft, group);
        planner.reserve(&mut draft, group);
    }
    members
        .iter()
        .for_each(|member| planner.judge(draft.state(), member));
    planner.note_other_services(draft.state());
    let volumes = planner
        .volumes
        .into_iter()
        .map(|((name, node, new), services)| PlannedVolume {
            name,
            node,
            new,
            services: services.into_iter().collect(),
        });
    let plan = VolumePlan {
        volumes: volumes.collect(),
        refusals: planner.refusals.into_iter().collect(),
        notes: planner.notes.into_iter().collect(),
    };
    let proposals = match request.reserve && plan.refusals.is_empty() {
        true => draft.finish(crate::PROPOSAL_WRITES_MAX),
        false => Vec::new(),
    };
    (plan, proposals)
}

/// What is at stake if `spec` is written.
pub fn warnings(state: &State, spec: &ServiceSpec, reports: &Reports) -> Vec<String> {
    let request = VolumePlanRequest {
        services: vec![spec.clone()],
        ..VolumePlanRequest::default()
    };
    let (plan, _) = plan(state, state.clock(), &request, reports);
    let findings = plan.refusals.into_iter().chain(plan.notes);
    let messages = findings.map(|finding| finding.message);
    messages
        .take(WARNINGS_MAX)
        .chain(warnings_of_unused(state, spec))
        .collect()
}

/// The anonymous volumes that were kept for a service, and that `spec` no longer gets.
pub fn warnings_of_unused(state: &State, spec: &ServiceSpec) -> Vec<String> {
    if ServiceOptions::of(&spec.labels).compose {
        return Vec::new();
    }
    let prefix = format!("{}.", spec.name);
    let unused = state.volumes().with_prefix(&prefix).filter(|copy| {
        copy.state == CopyState::Current && spec.task_template.mounts().all(|mount| mount.source != copy.name)
    });
    let warning = |copy: &Arc<shoal_raft_objects::Volume>| {
        format!(
            "new tasks start without the data in volume {} on {}: use `shoal stack deploy`, or mount it by that name",
            copy.name,
            describe(state, copy)
        )
    };
    unused.take(WARNINGS_MAX).map(warning).collect()
}

/// A note for the first new volume if a node was not surveyed: its last report lacks host paths, and may lack a recent volume.
pub fn note_silent_nodes(state: &State, reports: &Reports, plan: &mut VolumePlan) {
    let silent = state
        .nodes()
        .iter()
        .filter(|node| !reports.contains_key(&node.id));
    let silent: Vec<&str> = silent.map(|node| node.display_name()).take(5).collect();
    let new = plan
        .volumes
        .iter()
        .find(|volume| volume.new && !silent.is_empty());
    plan.notes.extend(new.map(|volume| VolumeFinding {
        service: volume.services[0].clone(),
        message: format!(
            "could not ask {} for volume {}, which no earlier report names",
            silent.join(", "),
            volume.name
        ),
    }));
}

/// By id or name. Of nodes with one host name, one that is up: a host that has joined again leaves its old entry.
fn find_node(state: &State, name: &str) -> Option<Arc<Node>> {
    let nodes = state.nodes().iter().filter(|_| !name.is_empty());
    let nodes =
        nodes.filter(|node| [node.id.as_str(), &node.spec.name, &node.description.hostname].contains(&name));
    nodes
        .max_by_key(|node| node.status.state != NodeState::Down)
        .cloned()
}

fn finding(member: &Member<'_>, message: String) -> VolumeFinding {
    VolumeFinding {
        service: member.spec.name.clone(),
        message,
    }
}

/// The reason why `member` would wait for ever if its group's new data were created on `node`. Members that already have
/// separate copies keep them.
fn separation(state: &State, group: &[&Member<'_>], member: &Member<'_>, node: &Node) -> Option<String> {
    let (replica, place) = (member.replica(state), node.display_name());
    let Some(binding) = replica
        .locate()
        .filter(|binding| binding.cause != Cause::Reservation)
    else {
        return (!constraint::satisfies(node, &member.task.spec)).then(|| {
            format!("the placement excludes {place}, which has data that the service's group shares: move that first with `shoal volume move`")
        });
    };
    let is_new = |name: &VolumeName| {
        !name.per_replica && matches!(replica.place(name), Place::Anywhere | Place::Reserved(_))
    };
    let shares_network = network_owner(&member.task.spec).is_some()
        || group
            .iter()
            .any(|other| network_owner(&other.task.spec) == Some(&member.spec.name));
    let is_apart = !binding.nodes.is_empty() && !binding.allows(node);
    (is_apart && (shares_network || replica.names().iter().any(is_new))).then(|| {
        format!("{binding}, but the service must run with others on {place}: move it there first with `shoal volume move NODE/VOLUME {place}`")
    })
}

impl Planner<'_> {
    /// The data node answers the question which copy is current.
    fn settle_copies(&self, draft: &mut Draft<'_>, group: &[&Member<'_>]) {
        let Some(node) = &self.data_node else { return };
        for member in group {
            for name in member.replica(draft.state()).names() {
                if let Place::Unclear(all) = member.replica(draft.state()).place(&name)
                    && all
                        .iter()
                        .any(|copy| copy.node == node.id && copy.state != CopyState::Outdated)
                {
                    let chosen = records::chosen(draft.state(), &name.on(node), &node.id);
                    chosen
                        .into_iter()
                        .flatten()
                        .for_each(|record| draft.put_volume(record));
                }
            }
        }
    }

    /// Reserves the group's new volumes on one node. The scheduler sees one service at a time, and would separate them.
    fn reserve(&mut self, draft: &mut Draft<'_>, group: &[&Member<'_>]) {
        let Some(node) = self.choose_node(draft.state(), group) else {
            return;
        };
        for member in group {
            let obstacle = separation(draft.state(), group, member, &node);
            self.refusals
                .extend(obstacle.map(|message| finding(member, message)));
        }
        for member in group {
            self.planned
                .entry(node.id.clone())
                .or_default()
                .push(member.task.clone());
            for name in member
                .replica(draft.state())
                .names()
                .iter()
                .filter(|name| !name.per_replica)
            {
                let (state, text) = (draft.state(), name.on(&node));
                let is_new = match member.replica(state).place(name) {
                    Place::Anywhere | Place::Reserved(_) => true,
                    // Several empty copies, or several names of one folder.
                    Place::Among(nodes) => nodes.len() > 1 && nodes.contains(&node.id),
                    _ => false,
                };
                let to = match records::get(state, &text, &node.id) {
                    _ if !is_new => continue,
                    Some(record) if record.state == CopyState::Current => continue,
                    Some(record) if record.state == CopyState::Found && !record.empty => CopyState::Current,
                    _ => CopyState::Reserved,
                };
                draft.put_volume(records::changed(state, &text, &node.id, to));
                records::cancel_reservations(draft, &text, &node.id);
            }
        }
    }

    fn choose_node(&mut self, state: &State, group: &[&Member<'_>]) -> Option<Arc<Node>> {
        let bindings: Vec<_> = group
            .iter()
            .filter_map(|member| Some((*member, member.replica(state).locate()?)))
            .collect();
        let (reserved, bound): (Vec<_>, Vec<_>) = bindings
            .iter()
            .partition(|(_, binding)| binding.cause == Cause::Reservation);
        let is_single = group.iter().all(|member| member.spec.name == group[0].spec.name);
        if let Some((_, first)) = bound.first() {
            let common = first
                .nodes
                .iter()
                .filter(|node| bound.iter().all(|(_, other)| other.allows(node)));
            let common: Vec<_> = common.collect();
            for (member, binding) in bound.iter().filter(|(_, binding)| binding.is_for_data()) {
                self.compare_with_data_node(state, member, binding, is_single);
            }
            let own = common.iter().find(|node| self.data_node.as_ref() == Some(node));
            let best = own
                .map(|node| Arc::clone(node))
                .or_else(|| self.best(state, group, common.iter().copied()));
            return best.or(first.nodes.first().cloned());
        }
        let allows = |node: &&Arc<Node>| {
            group
                .iter()
                .all(|member| constraint::satisfies(node, &member.task.spec))
        };
        if let Some(node) = self.data_node.iter().find(allows) {
            return Some(node.clone());
        } else if let Some(node) = &self.data_node {
            let message = format!(
                "the constraints exclude the data node {}, so the data goes elsewhere",
                node.display_name()
            );
            self.notes.insert(finding(group[0], message));
        }
        let tasks = group
            .iter()
            .flat_map(|member| state.tasks_of_service(&member.task.service_id));
        let running = tasks
            .filter(|task| occupies(task) && !is_single)
            .filter_map(|task| state.node(&task.node_id));
        let earlier = reserved.iter().flat_map(|(_, binding)| &binding.nodes);
        let mut wished = self.preferred.iter().chain(earlier).chain(running);
        if let Some(node) = wished.find(|node| self.fits(state, group, node)) {
            return Some(node.clone());
        } else if is_single {
            return None;
        }
        let best = self.best(state, group, state.nodes().iter());
        if best.is_none() {
            let names: BTreeSet<&str> = group.iter().map(|member| member.spec.name.as_str()).collect();
            let names = names.into_iter().collect::<Vec<_>>().join(", ");
            let message = format!(
                "{names} share data and must run on one node, but no node meets all of their constraints"
            );
            self.refusals.insert(finding(group[0], message));
        }
        best
    }

    /// Of the nodes that meet the group's constraints, the emptiest that has room for it.
    fn best<'n>(
        &self,
        state: &State,
        group: &[&Member<'_>],
        nodes: impl Iterator<Item = &'n Arc<Node>>,
    ) -> Option<Arc<Node>> {
        let allowed = nodes.filter(|node| {
            group
                .iter()
                .all(|member| constraint::satisfies(node, &member.task.spec))
        });
        let rank = |node: &&Arc<Node>| {
            let tasks =
                load_of(state, &node.id).total() + self.planned.get(&node.id).map_or(0, Vec::len) as u64;
            (!self.fits(state, group, node), !node.is_schedulable(), tasks)
        };
        allowed.min_by_key(rank).cloned()
    }

    fn fits(&self, state: &State, group: &[&Member<'_>], node: &Node) -> bool {
        let replaced = group
            .iter()
            .flat_map(|member| state.tasks_of_service(&member.task.service_id));
        let mut load = load_without(state, &node.id, &replaced.map(|task| &task.id).collect());
        let add = |load: &mut Load, task: &Task| {
            let mut task = task.clone();
            (task.desired, task.status.state) = (TaskState::Running, TaskState::Running);
            load.add(&task);
        };
        self.planned
            .get(&node.id)
            .into_iter()
            .flatten()
            .for_each(|task| add(&mut load, task));
        group.iter().all(|member| {
            let admits = Pipeline::new(&member.task).admits(node, &load)
                && member.replica(state).missing_input(&node.id).is_none();
            add(&mut load, &member.task);
            admits
        })
    }

    fn compare_with_data_node(
        &mut self,
        state: &State,
        member: &Member<'_>,
        binding: &super::Binding,
        is_single: bool,
    ) {
        let Some(node) = self.data_node.as_ref().filter(|node| !binding.allows(node)) else {
            return;
        };
        let name = node.display_name();
        // 0.3.0 applied the flag only to paths and shared volumes. And an unchanged flag does not undo a move.
        let is_earlier = state.service(&member.task.service_id).is_some_and(|old| {
            let had_no_tie = is_single && !member.replica(state).names().iter().any(VolumeName::is_path);
            had_no_tie && ServiceOptions::of(&old.spec.labels).group.is_none()
        });
        match is_earlier || self.preferred.as_ref() == Some(node) {
            true => self.notes.insert(finding(member, format!("{binding} and stays there, although the data node is {name}"))),
            false => self.refusals.insert(finding(member, format!(
                "{binding}, not on the data node {name}: leave out --data-node, or take the data there first with `shoal volume move NODE/VOLUME {name}`"
            ))),
        };
    }

    /// Adds a replica's volumes to the plan, with everything that would make it wait or lose data.
    fn judge(&mut self, state: &State, member: &Member<'_>) {
        let replica = member.replica(state);
        let binding = replica.locate();
        if let Some(binding) = &binding {
            self.judge_binding(member, binding);
            if let [node] = &binding.nodes[..]
                && let Some(missing) = replica.missing_input(&node.id)
            {
                self.notes.insert(finding(
                    member,
                    format!("{missing}, and none where the service runs: {binding}"),
                ));
            }
        }
        let node = binding.as_ref().and_then(|binding| binding.nodes.first());
        if member
            .spec
            .update_config
            .as_ref()
            .is_some_and(|config| config.order == "start-first")
            && let Some(name) =
                replica.exclusive_volume(&node.map(|node| node.id.clone()).unwrap_or_default())
        {
            self.notes.insert(finding(member, format!(
                "updates are stop-first, because two tasks would write to volume {}; {VOLUME_SHARED}=replicas allows that",
                name.shown(None)
            )));
        }
        for name in replica.names().iter().filter(|name| name.mounted) {
            let place = replica.place(name);
            if name.generated && matches!(place, Place::Anywhere) {
                continue;
            }
            let mut nodes = match &place {
                Place::External(nodes) => nodes.clone(),
                other => other.nodes(),
            };
            if nodes.len() > 1 {
                nodes.retain(|id| {
                    binding
                        .as_ref()
                        .is_none_or(|binding| binding.nodes.iter().any(|node| node.id == *id))
                });
            }
            let is_external = self
                .request
                .external
                .iter()
                .any(|external| name.fixed() == Some(external));
            let text = name.shown(nodes.first().and_then(|id| state.node(id)).map(|node| &**node));
            let is_new =
                matches!(place, Place::Anywhere | Place::Reserved(_)) && !self.is_found(&text, &nodes);
            if is_new && is_external {
                let message =
                    format!("the external volume {text} exists on no node: run `shoal volume create {text}`");
                self.refusals.insert(finding(member, message));
            }
            if !is_new && !matches!(place, Place::External(_)) {
                self.judge_copies(state, member, name, &nodes, binding.is_some());
            }
            if is_new && let Some(binding) = binding.as_ref().filter(|binding| binding.nodes.len() == 1) {
                nodes = vec![binding.nodes[0].id.clone()];
            }
            let shown = nodes.iter().map(|id| {
                state
                    .node(id)
                    .map_or("a removed node", |node| node.display_name())
            });
            let shown: BTreeSet<&str> = shown.collect();
            if is_new || !shown.is_empty() {
                let key = (text, shown.into_iter().collect::<Vec<_>>().join(", "), is_new);
                self.volumes
                    .entry(key)
                    .or_default()
                    .insert(member.spec.name.clone());
            }
        }
    }

    /// Notes on the services that are no members: global ones that mount a member's volume, and pruned ones that leave data.
    fn note_other_services(&mut self, state: &State) {
        let names: BTreeSet<&str> = self.volumes.keys().map(|(name, ..)| name.as_str()).collect();
        let mut note = |service: &ServiceSpec, message| {
            let service = service.name.clone();
            self.notes.insert(VolumeFinding { service, message });
        };
        let services = self.request.services.iter();
        for spec in services.filter(|spec| matches!(spec.mode.kind(), ModeKind::Global | ModeKind::GlobalJob))
        {
            if let Some(name) = super::sources(&spec.task_template).find(|name| names.contains(name)) {
                note(
                    spec,
                    format!(
                        "the service is global, so on all nodes but one it sees another, empty volume {name}"
                    ),
                );
            }
        }
        let Some(first) = self.request.services.first() else {
            return;
        };
        for pruned in &self.request.pruned {
            let prefix = format!("{pruned}.");
            for copy in state
                .volumes()
                .with_prefix(&prefix)
                .filter(|copy| copy.state == CopyState::Current)
            {
                note(
                    first,
                    format!(
                        "no service will have the data of {pruned}'s anonymous volume: to keep using it, mount the external volume {} of {}",
                        copy.name,
                        describe(state, copy)
                    ),
                );
            }
        }
    }

    /// A volume that was created beforehand is reserved too, while it is empty.
    fn is_found(&self, name: &str, nodes: &[NodeId]) -> bool {
        let reports = nodes.iter().filter_map(|node| self.reports.get(node));
        !name.starts_with('/') && reports.flatten().any(|found| found.name == name)
    }

    fn judge_binding(&mut self, member: &Member<'_>, binding: &super::Binding) {
        let mut allowed = binding
            .nodes
            .iter()
            .filter(|node| constraint::satisfies(node, &member.task.spec));
        let release = format!("start without the data by the label {VOLUME_AFFINITY}=none");
        let refusal = match () {
            _ if binding.nodes.is_empty() => binding.to_string(),
            _ if allowed.clone().next().is_none() => format!(
                "the placement excludes the node that has the data ({binding}): move it first (`shoal service move`), or {release}"
            ),
            _ if allowed.any(|node| node.is_schedulable()) => return,
            _ => {
                let why = match binding.nodes[0].status.state {
                    NodeState::Ready => "takes no tasks",
                    _ => "is down",
                };
                self.notes.insert(finding(
                    member,
                    format!("{binding}, which {why}: a new task waits for that node"),
                ));
                return;
            }
        };
        self.refusals.insert(finding(member, refusal));
    }

    /// `nodes` have the replica's data under `name`.
    fn judge_copies(
        &mut self,
        state: &State,
        member: &Member<'_>,
        name: &VolumeName,
        nodes: &[NodeId],
        is_bound: bool,
    ) {
        let replica = member.replica(state);
        let mut tasks = state.tasks_of_slot(&member.task.service_id, member.task.slot);
        let running_on = tasks.find(|task| occupies(task)).map(|task| &task.node_id);
        let all = copies(state, name);
        let (own, others): (Vec<_>, Vec<_>) = all.iter().partition(|copy| nodes.contains(&copy.node));
        let Some(copy) = own.first() else { return };
        let (text, place) = (&copy.name, describe(state, copy));
        let is_usable = |id: &NodeId| {
            state
                .node(id)
                .is_some_and(|node| node.is_schedulable() && constraint::satisfies(node, &member.task.spec))
        };
        if !is_bound && !nodes.iter().any(is_usable) {
            self.notes.insert(finding(member, format!(
                "volume {text} is on {place}, which cannot take the task, so it starts with an empty volume; the label {VOLUME_AFFINITY}=strict makes it wait"
            )));
        }
        let unused = others
            .iter()
            .filter(|other| other.state != CopyState::Reserved && !other.empty && !name.is_path());
        let unused: Vec<String> = unused.take(5).map(|other| describe(state, other)).collect();
        if replica.has_one_copy() && running_on.is_none() && !unused.is_empty() {
            self.notes.insert(finding(
                member,
                format!(
                    "volume {text} has another copy that is not used: {}",
                    unused.join(", ")
                ),
            ));
        }
        let [node] = nodes else { return };
        let request = self.request;
        let is_outside = |other: &Task| {
            let service = &other.service.name;
            state.service(&other.service_id).is_some()
                && other.desired != TaskState::Remove
                && !request.pruned.contains(service)
                && !request.services.iter().any(|spec| spec.name == *service)
                && (replica.is_strict() || super::affinity(state, other) == Affinity::Strict)
        };
        let rival = replica.rival(node, is_outside).map(|rival| {
            let is_sibling =
                !replica.stack().is_empty() && Replica::of(state, rival.task).stack() == replica.stack();
            let hint = if is_sibling {
                "; --prune removes a service that is not in the file"
            } else {
                ""
            };
            replica.refusal(&rival) + hint
        });
        let found = self
            .reports
            .get(node)
            .into_iter()
            .flatten()
            .find(|found| found.name == *text);
        let container = found
            .and_then(|found| found.writers.first())
            .filter(|_| name.writes && running_on != Some(node));
        let container = container.filter(|_| replica.options.shared != Shared::All).map(|container| {
            format!(
                "container {container} writes to volume {text} on {place}: stop it first (`docker compose down`), or if they can share it, label the service {VOLUME_SHARED}=true"
            )
        });
        let findings = if replica.is_strict() {
            &mut self.refusals
        } else {
            &mut self.notes
        };
        findings.extend(
            rival
                .into_iter()
                .chain(container)
                .map(|message| finding(member, message)),
        );
    }
}
