//! Changes of the records: by what tasks do, by moves and by users.
//!
//! The step derives its changes from the tasks each time, so a proposal that is refused loses nothing.

use super::copies::is_shared_storage;
use super::{Replica, VolumeName, may_have_data};
use crate::data;
use crate::draft::Draft;
use crate::task::{by_age, is_assigned, is_on_lost_node, occupies};
use shoal_api_types::swarm::VolumeRecord;
use shoal_raft_objects::{
    CopyState, FeatureLevel, NodeId, ServiceId, Task, TaskState, Volume, VolumeUser, Write,
};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Whether all managers can store records, and no older one can join.
pub fn enabled(state: &State) -> bool {
    let level = state
        .cluster()
        .map(|cluster| cluster.required_levels.of(shoal_raft_objects::Role::Manager));
    level >= Some(FeatureLevel::V5)
}

pub fn get<'a>(state: &'a State, name: &str, node: &NodeId) -> Option<&'a Arc<Volume>> {
    state.volume(&Volume::id_of(name, node))
}

pub fn named<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = &'a Arc<Volume>> {
    state
        .volumes()
        .named(name)
        .filter(move |record| record.name == name)
}

/// The copies with files that no task is known to have used, on nodes of the cluster.
pub(crate) fn unclaimed<'a>(state: &'a State, name: &'a str) -> impl Iterator<Item = &'a Arc<Volume>> {
    named(state, name)
        .filter(|copy| copy.state == CopyState::Found && !copy.empty && state.node(&copy.node).is_some())
}

/// Whether it is a host path on a network file system. Its node may lose the mount like any disk.
pub(crate) fn is_network_folder(copy: &Volume) -> bool {
    copy.state == CopyState::External && copy.name.starts_with('/')
}

/// The tasks that have the copy mounted, or had.
pub(crate) fn users<'a>(state: &'a State, copy: &'a Volume) -> impl Iterator<Item = &'a Arc<Task>> {
    let tasks = state.tasks_of_node(&copy.node);
    tasks
        .filter(|task| is_assigned(task) && may_have_data(task))
        .filter(|task| {
            let mut names = super::names_and_paths(state, task).into_iter();
            names.any(|name| name.mounted && name.at(state, &copy.node) == copy.name)
        })
}

pub(super) fn is_moving(state: &State, name: &str) -> bool {
    crate::moves::of_volume(state, name).is_some()
}

/// The write that stores `record`, unless it is stored already.
pub(crate) fn store(state: &State, mut record: Volume) -> Option<Write> {
    let old = state
        .volume(&record.id)
        .filter(|_| record.state != CopyState::Found);
    if old.is_some_and(|old| {
        (&old.members, old.missing, old.reverted) != (&record.members, record.missing, record.reverted)
    }) {
        record.mark_changed();
    }
    match state.volume(&record.id) {
        None => Some(Write::Create(record.into())),
        Some(old) => (**old != record).then(|| Write::Update {
            touched: old.meta.touched,
            object: record.into(),
        }),
    }
}

/// The record of a copy in the state `to`.
pub(crate) fn changed(state: &State, name: &str, node: &NodeId, to: CopyState) -> Volume {
    let mut record = get(state, name, node).map_or_else(
        || Volume::new(name, node, CopyState::Removed),
        |old| Volume::clone(old),
    );
    if to == CopyState::Current && record.state != to {
        record.epoch = named(state, name).map(|other| other.epoch).max().unwrap_or(0) + 1;
    }
    if matches!(to, CopyState::Removed | CopyState::Released) {
        record.last_user = None;
        record.members.clear();
    }
    record.missing = false;
    if let Some(node) = state.node(node) {
        record.hostname.clone_from(&node.description.hostname);
    }
    record.empty &= to == record.state;
    record.state = to;
    record
}

/// None if that changes nothing, or if the cluster keeps no records.
pub fn mark(state: &State, name: &str, node: &NodeId, to: CopyState) -> Option<Write> {
    store(state, changed(state, name, node, to)).filter(|_| enabled(state))
}

/// The data of the copy `from` continues in the copy `to`.
pub fn hand_over(state: &State, from: (&str, &NodeId), to: (&str, &NodeId)) -> Vec<Write> {
    let old = changed(state, from.0, from.1, CopyState::Outdated);
    let mut new = changed(state, to.0, to.1, CopyState::Current);
    new.epoch = new.epoch.max(old.epoch + 1);
    new.last_user.clone_from(&old.last_user);
    new.members.clone_from(&old.members);
    let both = [old, new].into_iter().filter(|_| enabled(state));
    both.filter_map(|record| store(state, record)).collect()
}

/// Records the copies that the service's tasks have run with.
pub(crate) fn observe(draft: &mut Draft<'_>, service: &ServiceId) {
    if !enabled(draft.state()) {
        return;
    }
    let tasks = draft.state().tasks_of_service(service);
    let tasks = tasks.filter(|task| task.slot != 0 && is_assigned(task) && may_have_data(task));
    let mut tasks: Vec<Arc<Task>> = tasks.cloned().collect();
    tasks.sort_by(|a, b| by_age(b, a));
    let mut superseded = BTreeSet::new();
    for task in &tasks {
        let names = Replica::of(draft.state(), task).names_and_paths();
        for name in names.iter().filter(|name| name.mounted) {
            let key = (task.slot, name.shown(None));
            if superseded.contains(&key) {
                continue;
            }
            if let Some(record) = Replica::of(draft.state(), task).observed(name) {
                draft.put_volume(record);
            }
            if task.status.container.is_some() {
                superseded.insert(key);
            }
        }
    }
    data::record(draft, service);
}

/// Records that `task` gets its copies on its node. Returns those that have to exist there.
pub(crate) fn claim(draft: &mut Draft<'_>, task: &Task) -> Vec<String> {
    let mut existing = Vec::new();
    if !enabled(draft.state()) || task.slot == 0 {
        return existing;
    }
    let awaited = super::awaited(draft.state(), task);
    for name in super::names_and_paths(draft.state(), task)
        .iter()
        .filter(|name| name.mounted)
    {
        let (state, node) = (draft.state(), &task.node_id);
        let text = name.at(state, node);
        if get(state, &text, node).is_some_and(|copy| is_network_folder(copy))
            && data::is_required(state, task)
            && name.is_among(&awaited)
        {
            existing.push(text.clone());
        }
        if let Some(copy) = get(state, &text, node)
            && copy.state == CopyState::Current
            && copy.empty
            && !name.generated
        {
            let used = Volume {
                empty: false,
                ..Volume::clone(copy)
            };
            draft.put_volume(used);
        }
        let state = draft.state();
        let replica = Replica::of(state, task);
        // The move records its target when the copy is complete.
        if is_shared_storage(state, name, node) || (!task.move_id.is_empty() && is_moving(state, &text)) {
            continue;
        }
        let to = match get(state, &text, node).map(|record| record.state) {
            Some(CopyState::Current | CopyState::Found) if replica.is_strict() => {
                existing.push(text.clone());
                CopyState::Current
            }
            Some(CopyState::Current)
                if (data::is_required(state, task) && name.is_among(&awaited))
                    || (name.is_path() && data::requires_folders(state, task))
                    || data::is_required_by_other(state, task, &text) =>
            {
                existing.push(text);
                continue;
            }
            Some(CopyState::Current | CopyState::Found) => continue,
            None if !replica.is_strict() => continue,
            _ if name.generated => continue,
            _ => CopyState::Reserved,
        };
        let mut record = changed(state, &text, node, to);
        // An unused reservation passes to this task even from a newer one, whose replica would take the data for its own.
        if to == CopyState::Reserved
            && replica.is_strict()
            && !users(state, &record).any(|user| occupies(user))
        {
            record.last_user = None;
        }
        let record = replica.used(record);
        let one_copy = replica.has_one_copy();
        draft.put_volume(record);
        if one_copy {
            cancel_reservations(draft, &text, node);
        }
    }
    existing
}

/// Ends the reservations of `name` on other nodes than `kept` that no task has.
pub(super) fn cancel_reservations(draft: &mut Draft<'_>, name: &str, kept: &NodeId) {
    let state = draft.state();
    let unused = named(state, name).filter(|record| {
        record.state == CopyState::Reserved
            && record.node != *kept
            && !users(state, record).any(|task| occupies(task))
    });
    let ended: Vec<_> = unused
        .map(|record| changed(state, name, &record.node, CopyState::Removed))
        .collect();
    ended.into_iter().for_each(|record| draft.put_volume(record));
}

impl Replica<'_> {
    fn observed(&self, name: &VolumeName) -> Option<Volume> {
        use CopyState::*;
        let (state, task) = (self.state, self.task);
        let text = name.at(state, &task.node_id);
        let container = task.status.container.as_ref();
        let has_run = container.is_some();
        let is_empty = name.generated && get(state, &text, &task.node_id).is_some_and(|record| record.empty);
        let may_have_run = has_run || matches!(task.status.state, TaskState::Failed | TaskState::Orphaned);
        let is_sure =
            !name.generated || container.is_some_and(|status| status.generated_volumes.contains(&text));
        let to = match get(state, &text, &task.node_id).map(|record| record.state) {
            _ if is_shared_storage(state, name, &task.node_id) => return None,
            Some(Found) if !occupies(task) && (is_empty || self.has_moved(name)) => return None,
            Some(Current | Found) if has_run => Current,
            Some(Reserved) if may_have_run => Current,
            None if has_run && is_sure => Current,
            // A former owner may report that it has set the volume aside before it reports the end of its task.
            Some(Removed) if crate::standby::tasks::is_superseded(state, task) => return None,
            // The task of a lost node still counts as running after its host has rejoined with the volume.
            Some(Removed) if has_run && is_sure && occupies(task) && !is_on_lost_node(state, task) => Current,
            None if is_sure && self.is_strict() && occupies(task) && task.move_id.is_empty() => Reserved,
            _ => return None,
        };
        let mut record = changed(state, &text, &task.node_id, to);
        record.empty &= name.generated || !occupies(task);
        record.missing =
            get(state, &text, &task.node_id).is_some_and(|old| old.missing) && !(has_run && occupies(task));
        Some(self.used(record))
    }

    /// Makes the task the copy's last user. A service that may leave its data does not displace one that may not.
    fn used(&self, mut record: Volume) -> Volume {
        let task = self.task;
        let displaces = record.last_user.as_ref().is_none_or(|last| {
            last.index < task.meta.version
                && (self.is_strict() || !last.strict || last.service == task.service.name)
        });
        if displaces {
            record.last_user = Some(VolumeUser {
                service: task.service.name.clone(),
                slot: task.slot,
                stack: self.stack().to_owned(),
                strict: self.is_strict(),
                index: task.meta.version,
                at: task.meta.created_at,
            });
        }
        record
    }
}

/// Whether other data has taken the place of the volume on `node`. It may have writes that exist nowhere else, so no prune
/// removes it. A completed move leaves no such volume.
pub fn is_displaced(state: &State, name: &str, node: &NodeId) -> bool {
    use CopyState::*;
    let own = get(state, name, node);
    match own.map(|own| own.state) {
        _ if own.is_some_and(|own| own.empty) => false,
        Some(Outdated | Released) => true,
        Some(Current | Reserved | External) => false,
        // `volume use` has skipped it, or its host was removed and has joined again.
        None | Some(Found | Removed) => named(state, name).any(|other| other.state == Current),
    }
}

/// Whether the copy on `node` is current in the place of one that is outdated.
pub fn has_succeeded(state: &State, name: &str, node: &NodeId) -> bool {
    get(state, name, node).is_some_and(|own| own.state == CopyState::Current && !own.missing)
        && named(state, name).any(|other| other.state == CopyState::Outdated)
}

/// Makes the copy on `node` the current one, and all others outdated.
pub fn choose(state: &State, name: &str, node: &NodeId) -> Result<Vec<Write>, String> {
    let records = chosen(state, name, node)?.into_iter();
    let writes = records.filter_map(|record| store(state, record));
    Ok(writes.chain(data::reverted::accept(state, name, node)).collect())
}

pub(super) fn chosen(state: &State, name: &str, node: &NodeId) -> Result<Vec<Volume>, String> {
    let record = get(state, name, node)
        .filter(|record| record.state != CopyState::Removed && (!record.missing || record.reverted));
    if record.ok_or("the node has no such volume")?.state == CopyState::External {
        return Ok(Vec::new());
    }
    let is_live = |other: &&Arc<Volume>| {
        matches!(other.state, CopyState::Current | CopyState::Reserved)
            || (is_network_folder(other) && other.missing)
    };
    let others: Vec<_> = named(state, name)
        .filter(|other| other.node != *node)
        .filter(is_live)
        .collect();
    check_idle(state, name, others.iter().copied())?;
    let ended = others.iter().map(|other| match other.state {
        CopyState::Current => changed(state, name, &other.node, CopyState::Outdated),
        _ => changed(state, name, &other.node, CopyState::Released),
    });
    let mut own = changed(state, name, node, CopyState::Current);
    let last = others
        .iter()
        .filter_map(|other| other.last_user.as_ref())
        .max_by_key(|user| user.index);
    own.last_user = own.last_user.or(last.cloned());
    if let Some(other) = others
        .iter()
        .filter(|other| !other.members.is_empty())
        .max_by_key(|other| other.epoch)
    {
        own.members.clone_from(&other.members);
    }
    Ok(ended.chain([own]).collect())
}

/// Gives up the copy on `node`, or all copies.
pub fn release(state: &State, name: &str, node: Option<&NodeId>) -> Result<Vec<Write>, String> {
    let all = named(state, name).filter(|record| node.is_none_or(|node| record.node == *node));
    let all: Vec<_> = all
        .filter(|record| record.missing || !matches!(record.state, CopyState::Removed | CopyState::External))
        .collect();
    all.first().ok_or("no such local volume is recorded")?;
    check_idle(state, name, all.iter().copied())?;
    Ok(all
        .iter()
        .filter_map(|record| mark(state, name, &record.node, CopyState::Released))
        .collect())
}

/// The command that gives up this copy alone. Other replicas may have volumes of the same name.
pub fn release_command(state: &State, copy: &Volume) -> String {
    let mut all = named(state, &copy.name);
    match all.any(|other| other.node != copy.node && other.state == CopyState::Current) {
        // A removed node is known only by its id.
        true => format!("shoal volume release {}/{}", copy.node, copy.name),
        false => format!("shoal volume release {}", copy.name),
    }
}

fn check_idle<'a>(
    state: &'a State,
    name: &str,
    copies: impl Iterator<Item = &'a Arc<Volume>>,
) -> Result<(), String> {
    if let Some(remedy) = crate::moves::remedy(state, name) {
        return Err(format!("it is being moved: {remedy}"));
    }
    crate::standby::check_settled(state, name)?;
    super::restore_hold::check_data(state, name)?;
    let mut tasks = copies.flat_map(|copy| users(state, copy));
    // One that is about to be refused for missing data must not block the remedy.
    let has_started = |task: &Task| {
        let is_missing = get(state, name, &task.node_id).is_some_and(|copy| copy.missing);
        task.status.state >= TaskState::Ready || !(name.starts_with('/') || is_missing)
    };
    match tasks.find(|task| occupies(task) && has_started(task) && !is_on_lost_node(state, task)) {
        Some(task) => Err(format!(
            "task {} uses the copy on {}: scale its service to 0 first",
            task.name(),
            state.node(&task.node_id).map_or("", |node| node.display_name())
        )),
        None => Ok(()),
    }
}

/// The records as users see them.
pub fn list(state: &State, name: Option<&str>) -> Vec<VolumeRecord> {
    let all = state.volumes().iter();
    let all = all
        .filter(|record| record.state != CopyState::Removed && name.is_none_or(|name| name == record.name));
    let show = |record: &Arc<Volume>| {
        let user = record.last_user.as_ref();
        VolumeRecord {
            name: record.name.clone(),
            node_id: record.node.to_string(),
            node: state
                .node(&record.node)
                .map_or("", |node| node.display_name())
                .to_owned(),
            state: record.state,
            epoch: record.epoch,
            last_user: user
                .map(|user| format!("{}.{}", user.service, user.slot))
                .unwrap_or_default(),
            last_used_at: user.map(|user| shoal_api_types::Timestamp::from_unix_nanos(user.at.0.into())),
            stack: user.map(|user| user.stack.clone()).unwrap_or_default(),
            missing: record.missing,
        }
    };
    all.map(show).collect()
}
