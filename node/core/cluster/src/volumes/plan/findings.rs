//! A plan's line for each volume, with its refusals and notes.

use super::{Member, Planner, finding};
use crate::constraint;
use crate::task::occupies;
use crate::volumes::copies::{Place, copies};
use crate::volumes::placement::describe;
use crate::volumes::{Affinity, Binding, Replica, VolumeName, affinity, sources};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{Shared, VOLUME_AFFINITY, VOLUME_SHARED};
use shoal_api_types::swarm::{ModeKind, VolumeFinding};
use shoal_node_core_host::task::unpublished_ports::IF_SERVER;
use shoal_raft_objects::{CopyState, NodeId, NodeState, ServiceSpec, Task, TaskState};
use shoal_raft_store::State;
use std::collections::BTreeSet;

impl Planner<'_> {
    /// Adds a replica's volumes to the plan, with everything that would make it wait or lose data.
    pub(super) fn judge(&mut self, state: &State, member: &Member<'_>) {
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
        if let Some(missing) = crate::data::missing(state, &member.task, None) {
            self.notes.insert(finding(
                member,
                format!("the service waits, because {}", missing.message),
            ));
        }
        let config = member.spec.update_config.as_ref();
        let starts_first = config.is_some_and(|config| config.order == "start-first");
        if starts_first
            && !member.spec.labels.contains_key(IF_SERVER)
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
    pub(super) fn note_other_services(&mut self, state: &State) {
        let names: BTreeSet<&str> = self.volumes.keys().map(|(name, ..)| name.as_str()).collect();
        let mut note = |service: &ServiceSpec, message| {
            let service = service.name.clone();
            self.notes.insert(VolumeFinding { service, message });
        };
        let services = self.request.services.iter();
        for spec in services.filter(|spec| matches!(spec.mode.kind(), ModeKind::Global | ModeKind::GlobalJob))
        {
            if let Some(name) = sources(&spec.task_template).find(|name| names.contains(name)) {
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
        // A new service may be the new name of one that was removed earlier.
        let specs = &self.request.services;
        let adds = specs.iter().any(|spec| state.service_named(&spec.name).is_none());
        let users = crate::data::current(state).filter_map(|copy| copy.last_user.as_ref());
        let removed = users.filter(|user| {
            adds && Some(&user.stack) == first.labels.get(STACK)
                && state.service_named(&user.service).is_none()
                && specs.iter().all(|spec| spec.name != user.service)
        });
        for pruned in removed.map(|user| &user.service).chain(&self.request.pruned) {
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

    fn judge_binding(&mut self, member: &Member<'_>, binding: &Binding) {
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
                && (replica.is_strict() || affinity(state, other) == Affinity::Strict)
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
