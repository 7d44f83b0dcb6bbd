//! The leader's step for the records that a change or a timer concerns.
//!
//! It runs before the other deciders, so that it sees only committed nodes, tasks and volume records.

use super::{
    choice, has_failed, is_disk_dead, is_lost, labels, members, orders, owner_has_data, owner_reports,
    promotion, status, take_over, tasks,
};
use crate::draft::Draft;
use crate::lease;
use crate::node_loss::Policy;
use crate::task::occupies;
use shoal_api_types::labels::STANDBY;
use shoal_api_types::swarm::StandbyProblemKind::SourceBehind;
use shoal_raft_objects::standby::{Fence, FenceCause, Phase};
use shoal_raft_objects::{
    Event, FeatureLevel, IdSource, Kind, NodeId, Now, Object, Role, Standby, StandbyId, Time, Write,
};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

/// Between two looks at a record that waits for a suitable node, which any change in the cluster may bring.
const RETRY: Duration = Duration::from_secs(2);
/// A process that waits for a dead disk never ends, so a user's promotion waits only so long for a task without a lease.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for a node to list a volume that it has set aside.
const LISTING_DELAY: Duration = Duration::from_secs(30);

#[derive(Clone, Default, Debug)]
pub(crate) struct Memory {
    /// Whether any service has the label, or any record exists.
    in_use: bool,
    changed: Changed,
    last_step: Changed,
    timers: BTreeMap<StandbyId, Time>,
    /// Since when this leader has seen an owner down without interruption.
    lost: BTreeMap<NodeId, Time>,
    refusals: choice::Refusals,
    /// A fence, and when this leader first saw the standby's response to it.
    fenced: BTreeMap<StandbyId, (u64, Time)>,
}

#[derive(Clone, PartialEq, Default, Debug)]
struct Changed {
    /// By name.
    services: BTreeSet<String>,
    nodes: BTreeSet<NodeId>,
    records: BTreeSet<StandbyId>,
}

impl Memory {
    /// Adds the nodes whose tasks the event affects to `nodes`.
    pub fn observe(&mut self, event: &Event, nodes: &mut BTreeSet<NodeId>) {
        self.in_use |=
            matches!(event.object(), Object::Service(service) if service.spec.labels.contains_key(STANDBY));
        let changed = &mut self.changed;
        match (event.old(), event.object()) {
            _ if !self.in_use => {}
            (_, Object::Service(service)) => drop(changed.services.insert(service.spec.name.clone())),
            (Some(Object::Task(old)), Object::Task(new))
                if (old.desired, occupies(old)) == (new.desired, occupies(new)) => {}
            (_, Object::Task(task)) => drop(changed.services.insert(task.service.name.clone())),
            (_, Object::Node(node)) => drop(changed.nodes.insert(node.id.clone())),
            (_, Object::Volume(copy)) => {
                changed.nodes.insert(copy.node.clone());
                changed
                    .services
                    .extend(copy.last_user.iter().map(|user| user.service.clone()));
            }
            (old, Object::Standby(new)) => {
                changed.records.insert(new.id.clone());
                let outline = |record: &Standby| {
                    (
                        record.epoch,
                        record.phase,
                        super::whole_copy(record).is_some(),
                        owner_reports(record, &[SourceBehind]),
                    )
                };
                if let Some(Object::Standby(old)) = old
                    && (outline(old), &old.volumes, &old.retired)
                        != (outline(new), &new.volumes, &new.retired)
                {
                    changed.services.extend(old.service_names());
                    changed.nodes.extend(old.nodes());
                    nodes.extend([old.owner.clone(), new.owner.clone()]);
                }
            }
            _ => {}
        }
    }

    pub fn scan(&mut self, view: &State) {
        let labelled = view
            .services()
            .iter()
            .filter(|service| service.spec.labels.contains_key(STANDBY));
        self.changed.services = labelled.map(|service| service.spec.name.clone()).collect();
        self.changed
            .records
            .extend(view.standbys().iter().map(|record| record.id.clone()));
        let fenced = view.nodes().iter().filter(|node| !node.fenced.is_empty());
        let retired = view.standbys().iter().flat_map(|record| &record.retired);
        self.changed.nodes.extend(
            fenced
                .map(|node| &node.id)
                .chain(retired.map(|retired| &retired.node))
                .cloned(),
        );
        self.in_use = self.changed != Changed::default();
        self.lost
            .retain(|node, _| view.standbys_of_node(node).next().is_some());
    }

    pub fn refused(&mut self) {
        self.changed.services.append(&mut self.last_step.services);
        self.changed.nodes.append(&mut self.last_step.nodes);
        self.changed.records.append(&mut self.last_step.records);
    }

    /// The node is up, or may be so soon.
    pub fn node_returns(&mut self, node: &NodeId) {
        self.lost.remove(node);
    }
}

/// Returns when to look again.
pub(crate) fn advance(draft: &mut Draft<'_>, memory: &mut Memory, ids: &mut dyn IdSource) -> Option<Time> {
    let (view, mut changed) = (draft.committed(), take(&mut memory.changed));
    if !memory.in_use || view.cluster()?.required_levels.of(Role::Manager) < FeatureLevel::V7 {
        return None;
    }
    let of_nodes = changed.nodes.iter().flat_map(|node| view.standbys_of_node(node));
    let of_services = changed
        .services
        .iter()
        .flat_map(|name| view.standbys_of_service(name));
    for record in of_nodes.chain(of_services).collect::<Vec<_>>() {
        changed.services.extend(record.service_names());
        changed.records.insert(record.id.clone());
    }
    let services: Vec<_> = changed
        .services
        .iter()
        .filter_map(|name| view.service_named(name))
        .filter(|service| {
            labels::settings(service).is_some() || crate::data::groups::joins_others(&service.spec)
        })
        .collect();
    labels::apply(draft, &services, ids);
    let due = memory.timers.iter().filter(|(_, at)| **at <= draft.now);
    changed.records.extend(due.map(|(id, _)| id.clone()));
    for id in &changed.records {
        match advance_record(draft, memory, id, ids) {
            Some(at) => memory.timers.insert(id.clone(), at),
            None => memory.timers.remove(id),
        };
    }
    changed
        .nodes
        .iter()
        .for_each(|node| promotion::fence_addresses(draft, node));
    memory.last_step = changed;
    memory.timers.values().min().copied()
}

fn advance_record(
    draft: &mut Draft<'_>,
    memory: &mut Memory,
    id: &StandbyId,
    ids: &mut dyn IdSource,
) -> Option<Time> {
    let (view, now) = (draft.committed(), draft.now);
    let fenced = memory.fenced.remove(id);
    let (stored, mut record) = (view.standby(id)?, Standby::clone(draft.state().standby(id)?));
    forget_finished(view, &mut record);
    if matches!(record.phase, Phase::Copying | Phase::Fencing(_)) {
        labels::review(draft.state(), &mut record);
    }
    let lost_since =
        is_lost(view, &record.owner).then(|| *memory.lost.entry(record.owner.clone()).or_insert(now));
    let managers_quiet = now.since(lost_since.unwrap_or(now));
    // A proposal for several objects is based on the view, so the record's other changes are stored first.
    let is_stored = **stored == record;
    let mut wake_at = Some(now.after(RETRY));
    if crate::take_over::is_pending(view, &record.owner)
        && take_over::advance(view, &mut record, managers_quiet)
    {
        draft.put_standby(record);
        return wake_at;
    }
    match record.phase {
        Phase::Copying if promotion::is_allowed(view, &record, FenceCause::Automatic) => {
            promotion::fence(view, &mut record, FenceCause::Automatic, managers_quiet);
        }
        Phase::Copying => match choice::maintain(draft.state(), &mut record, &mut memory.refusals, now) {
            Some(due) if due > now => wake_at = Some(due),
            None if !has_failed(view, &record) || record.settings.max_loss.is_none() => wake_at = None,
            _ => {}
        },
        Phase::Fencing(fence) if !promotion::is_allowed(view, &record, fence.cause) => {
            record.phase = Phase::Copying
        }
        Phase::Fencing(Fence { quiet: None, .. }) => {}
        Phase::Fencing(fence) => {
            let seen = fenced.filter(|(id, _)| *id == fence.id).map_or(now, |(_, at)| at);
            memory.fenced.insert(id.clone(), (fence.id, seen));
            match writers_end(view, &record, fence, seen, lost_since) {
                Some(end) if end > now => wake_at = Some(end),
                Some(_) if is_stored => {
                    let now = Now {
                        clock: now,
                        wall: draft.wall,
                    };
                    draft.append_together(promotion::switch(view, record, fence.cause, now)?);
                    return wake_at;
                }
                _ => {}
            }
        }
        Phase::Activating { reversible } => match promotion::undo(view, &record, reversible) {
            // A user has chosen or restored another copy.
            _ if !owner_has_data(view, &record) => record.phase = Phase::Copying,
            Some(writes) if is_stored => draft.append_together(writes),
            None if record.copy.is_none() => record.phase = Phase::Copying,
            _ => promotion::resume_stopped(draft, &record, ids),
        },
        Phase::Removing if lists_volumes(view, &record, now) => {}
        Phase::Removing if is_stored && record.discarded.is_empty() && record.retired.is_empty() => {
            let (kind, touched) = (Kind::Standby, Some(record.meta.touched));
            draft.append(vec![Write::Delete {
                kind,
                id: id.to_string(),
                touched,
            }]);
        }
        Phase::Removing => wake_at = None,
    }
    draft.put_standby(record);
    wake_at
}

/// A record stays until a user has removed the volumes that were set aside.
fn lists_volumes(state: &State, record: &Standby, now: Time) -> bool {
    let is_recent = now.since(record.meta.changed) < LISTING_DELAY;
    record
        .kept
        .iter()
        .any(|kept| is_recent || status::exists(state, kept))
}

/// The time from which no leased task can write on the owner. One that works has to report the end of all tasks.
fn writers_end(
    state: &State,
    record: &Standby,
    fence: Fence,
    seen: Time,
    lost_since: Option<Time>,
) -> Option<Time> {
    let Some(lost_since) = lost_since else {
        if fence.cause != FenceCause::Automatic && tasks::on_owner(state, record).next().is_none() {
            return Some(seen);
        }
        // The managers have refused renewals only since the fence. Even without tasks, a stalled disk gets a lease to recover.
        let running = tasks::on_owner(state, record).map(|task| task.lease.unwrap_or(STOP_TIMEOUT));
        let members = members(state, record);
        let leases = members
            .iter()
            .filter_map(|member| Policy::of(&member.service.spec).lease());
        let longest = running.chain(leases).max().unwrap_or_default();
        return is_disk_dead(state, record).then(|| seen.after(lease::with_margin(longest)));
    };
    let Some(lease) = tasks::longest_lease(state, record) else {
        return Some(seen);
    };
    let last_renewal = seen.before(fence.quiet?).max(lost_since.min(seen));
    Some(last_renewal.after(lease::with_margin(lease)))
}

/// Drops the parts of removed nodes, finished retirements, and a measurement that a returned owner has made void.
fn forget_finished(state: &State, record: &mut Standby) {
    let exists = |node: &NodeId| state.node(node).is_some();
    let has_failed = has_failed(state, record);
    for copy in [&mut record.copy, &mut record.former] {
        copy.take_if(|copy| !exists(&copy.node));
        if let Some(copy) = copy.as_mut().filter(|_| !has_failed) {
            copy.lag = None;
        }
    }
    record.discarded.retain(|node, _| exists(node));
    record.spared.retain(exists);
    record.retired.retain_mut(|retired| {
        retired.volumes = orders::to_retire(state, retired);
        let mut tasks = retired.tasks.iter().filter_map(|id| state.task(id));
        (exists(&retired.node) && !retired.volumes.is_empty()) || tasks.any(|task| occupies(task))
    });
}
