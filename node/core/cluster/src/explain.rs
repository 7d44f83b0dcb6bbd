//! Why a service runs as it does: what its replicas wait for, and what each node has against one more task.
//!
//! The answer comes from the scheduler's own filters, asked over the present state. Nothing of it is stored.

use crate::orchestrator::{self, Slot, cron, depends, growth, rebalance, runs};
use crate::scheduler::{fit, load_of};
use crate::secret_versions::{Versioned, successor};
use crate::status::{Replica, describe, replica_name, update_wait};
use crate::volumes::{self, Affinity, Binding};
use crate::{node_loss, task};
use shoal_api_types::swarm::{NodeVerdict, ReplicaPhase, ServiceExplanation};
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{Config, Secret, Service, TaskState, Time, image_of};
use shoal_raft_store::State;

const NODE_NOTES_MAX: usize = 50;

/// The slots that count as replicas: of the current run, and not in a move.
pub fn replicas(state: &State, service: &Service) -> Vec<Slot> {
    let tasks = state.tasks_of_service(&service.id);
    let tasks = tasks.filter(|task| task.job_iteration.is_none_or(|run| run == service.job_iteration));
    let moving = crate::moves::Reserved::of(state, &service.id);
    let slots = orchestrator::slots(moving.others(tasks.cloned().collect()));
    slots.into_iter().filter(|slot| slot.counts(service)).collect()
}

/// Explains the service as of the state's last change.
pub fn explain(state: &State, service: &Service) -> ServiceExplanation {
    explain_at(state, service, state.clock())
}

/// `now` is by the swarm's clock.
pub fn explain_at(state: &State, service: &Service, now: Time) -> ServiceExplanation {
    let slots = replicas(state, service);
    let mut notes: Vec<String> = slots.iter().filter_map(|slot| volume_note(state, slot)).collect();
    notes.extend(node_notes(state, service));
    notes.extend(crate::closed_ports::warnings(state, &service.spec));
    notes.extend(
        slots
            .iter()
            .filter_map(|slot| update_note(state, service, slot))
            .take(NODE_NOTES_MAX),
    );
    notes.extend(version_notes::<Secret>(state, service));
    notes.extend(version_notes::<Config>(state, service));
    notes.extend(growth_note(state, service, slots.len() as u64));
    notes.extend(
        service
            .stopped
            .then(|| "The service is stopped: `shoal service start` starts it.".into()),
    );
    notes.extend(rebalance::note(state, service));
    notes.extend(dependency_note(state, service));
    let dependencies = depends::statuses(state, service);
    let (rollout, replicas) = describe(state, service, &slots, now);
    let not_running = |is_wanted: bool| {
        let is_listed = |Replica { task, phase, .. }: &Replica| {
            task::is_wanted(task) == is_wanted
                && *phase != ReplicaPhase::Running
                && task.status.state != TaskState::Complete
        };
        let listed = replicas.iter().filter(|(replica, _)| is_listed(replica));
        listed.map(|(_, status)| status.clone()).collect()
    };
    ServiceExplanation {
        name: service.spec.name.clone(),
        running: slots
            .iter()
            .filter(|slot| slot.tasks.iter().any(|task| node_loss::is_serving(state, task)))
            .count() as u64,
        update: service
            .update_status
            .as_ref()
            .map(|status| status.message.clone())
            .unwrap_or_default(),
        held: match depends::is_held(state, service) {
            true => depends::summary(&dependencies),
            false => String::new(),
        },
        dependencies,
        schedule: cron::status(service),
        runs: runs::list(state, service),
        // They depend on the wall clock, so the manager adds them.
        backups: Vec::new(),
        routes: Vec::new(),
        rebalance: service
            .rebalance
            .as_ref()
            .map(|rebalance| rebalance.status.clone()),
        image: image_of(&service.spec.task_template).to_owned(),
        resolved_image: crate::images::describe(&service.spec.task_template, service.image.as_deref()),
        rollout: Some(rollout),
        waiting: not_running(true),
        failed: not_running(false),
        replicas: replicas.into_iter().map(|(_, status)| status).collect(),
        moves: crate::moves::statuses(state, Some(&service.id), state.clock()),
        standbys: Vec::new(),
        nodes: verdicts(state, service, &bindings(state, &slots)),
        notes,
    }
}

/// The bindings of the replicas that wait for a node, if volumes bind all of them.
fn bindings(state: &State, slots: &[Slot]) -> Vec<Binding> {
    let unassigned = slots
        .iter()
        .flat_map(Slot::wanted)
        .filter(|task| !task::is_assigned(task));
    let all: Option<Vec<Binding>> = unassigned.map(|task| volumes::binding(state, task)).collect();
    all.unwrap_or_default()
}

fn verdicts(state: &State, service: &Service, bindings: &[Binding]) -> Vec<NodeVerdict> {
    let next = task::prototype(state, service);
    let verdicts = state.nodes().iter().map(|node| {
        let (has, load) = (&node.description, load_of(state, &node.id));
        let elsewhere = bindings
            .first()
            .filter(|_| !bindings.iter().any(|binding| binding.allows(node)));
        NodeVerdict {
            id: node.id.to_string(),
            name: node.display_name().to_owned(),
            tasks: load.of_service(&service.id),
            unreserved_nano_cpus: has.nano_cpus.saturating_sub(load.claimed.nano_cpus).max(0),
            unreserved_memory_bytes: has.memory_bytes.saturating_sub(load.claimed.memory_bytes).max(0),
            reasons: fit::objections(&next, node, &load)
                .into_iter()
                .chain(elsewhere.map(Binding::to_string))
                .collect(),
        }
    });
    let mut verdicts: Vec<_> = verdicts.collect();
    verdicts.sort_by(|a, b| a.name.cmp(&b.name));
    verdicts
}

fn volume_note(state: &State, slot: &Slot) -> Option<String> {
    let task = slot.wanted().last()?;
    let binding = volumes::binding(state, task).filter(Binding::is_for_data)?;
    let note = format!("{} stays with its data: {binding}.", replica_name(state, task));
    let drain = match volumes::affinity(state, task) {
        _ if task::is_assigned(task) => return Some(note),
        // Neither a drain nor the label releases a replica that moves.
        _ if crate::moves::pinned_node(state, task).is_some() => return Some(note),
        Affinity::Sticky if binding.remedy.is_none() => "drain the node or ",
        _ => "",
    };
    Some(format!(
        "{note} To start it elsewhere without the data, {drain}label the service {}=none.",
        shoal_api_types::labels::VOLUME_AFFINITY
    ))
}

/// The tasks that are kept on nodes that are down, and the conditions of nodes.
fn node_notes(state: &State, service: &Service) -> Vec<String> {
    let kept = state.tasks_of_service(&service.id).filter_map(|task| {
        let note = node_loss::note(state, task)?;
        Some(format!("{}: {note}.", replica_name(state, task)))
    });
    let conditions = state.nodes().iter().flat_map(|node| {
        let conditions = node.description.conditions.iter();
        conditions.map(|c| {
            format!(
                "Node {} has the condition {}: {}",
                node.display_name(),
                c.kind.name(),
                c.message
            )
        })
    });
    let mut notes: Vec<String> = kept.take(NODE_NOTES_MAX).collect();
    notes.sort();
    notes.extend(conditions.take(NODE_NOTES_MAX));
    notes
}

fn update_note(state: &State, service: &Service, slot: &Slot) -> Option<String> {
    let (task, reason) = update_wait(state, service, slot)?;
    Some(format!(
        "The update of {} waits: {reason}.",
        replica_name(state, task)
    ))
}

/// It is no remedy, because only the user knows whether the version suits the data without its migration.
fn dependency_note(state: &State, service: &Service) -> Option<String> {
    let failed = depends::failed_dependency(state, service)?;
    Some(format!(
        "If this version works although {failed} has failed, `shoal service update --label-rm {} {}` starts it.",
        shoal_node_core_schedule::depends::LABEL,
        service.spec.name
    ))
}

fn growth_note(state: &State, service: &Service, slots: u64) -> Option<String> {
    let ModeKind::Replicated { replicas } = service.spec.mode.kind() else {
        return None;
    };
    (!service.stopped && replicas > slots && growth::allowed(state, service, slots, replicas) == 0).then(|| {
        let missing = replicas - slots;
        format!("{missing} replicas have no task yet: too many tasks wait for a node, or the service is at a limit.")
    })
}

fn version_notes<T: Versioned>(state: &State, service: &Service) -> impl Iterator<Item = String> {
    T::references(&service.spec.task_template)
        .filter(|(id, _)| successor::<T>(state, id).is_some())
        .map(|(_, name)| format!("The service uses an earlier version of {} {name}.", T::WORD))
}
