//! A volume or host folder from before its newest backup, as on a disk that was reverted. It counts as missing until a user decides.

use crate::task::occupies;
use crate::volumes::{self, Affinity, records};
use shoal_api_types::transfer::{BackupCount, BackupCounts};
use shoal_raft_objects::{BackupSource, CopyState, FoundVolume, NodeId, Task, TaskState, Volume, Write};
use shoal_raft_store::State;

/// The sources that have backed up this copy, each with the count at that time.
fn backups<'a>(
    state: &'a State,
    name: &'a str,
    node: &'a NodeId,
) -> impl Iterator<Item = (&'a BackupSource, BackupCount)> {
    let all = state.backup_sources().iter();
    all.filter(move |record| is_of_node(state, record, node))
        .filter_map(move |record| Some((&**record, record.source.required_counts().remove(name)?)))
}

/// A recovered source names the former id of its host until its data is live again.
pub(super) fn is_of_node(state: &State, record: &BackupSource, node: &NodeId) -> bool {
    let subject = &record.source.subject;
    subject.node_id == node.as_str()
        || (record.source.awaits_restore
            && state.node(&subject.node_id.as_str().into()).is_none()
            && state
                .node(node)
                .is_some_and(|own| own.display_name() == subject.node))
}

fn newest(state: &State, name: &str, node: &NodeId) -> Option<BackupCount> {
    let counts = backups(state, name, node).map(|(_, count)| count);
    counts.max_by_key(|count| (count.created_at.clone(), count.count))
}

/// The counts that the task's node compares before the start, since a survey may come later.
pub(crate) fn required(state: &State, task: &Task) -> BackupCounts {
    if state.backup_sources().is_empty() || !can_wait(state, task) {
        return BackupCounts::new();
    }
    let names = volumes::awaited(state, task)
        .into_iter()
        .map(|name| name.at(state, &task.node_id));
    counts(state, names, &task.node_id)
}

/// The counts that the current copies on `node` must have reached.
pub(crate) fn counts(state: &State, names: impl Iterator<Item = String>, node: &NodeId) -> BackupCounts {
    names
        .filter(|name| records::get(state, name, node).is_some_and(|copy| copy.state == CopyState::Current))
        .filter_map(|name| newest(state, &name, node).map(|count| (name, count)))
        .collect()
}

pub(crate) fn is_detected(state: &State, name: &str, node: &NodeId) -> bool {
    records::get(state, name, node).is_some_and(|copy| copy.missing && copy.reverted)
}

pub(super) fn can_wait(state: &State, task: &Task) -> bool {
    task.slot != 0 && volumes::affinity(state, task) != Affinity::None
}

/// Applies a survey to the copy's record. Under a task that runs already, only the backups refuse the volume.
pub(crate) fn judge(state: &State, copy: &mut Volume, found: &FoundVolume) {
    let counts = found.backups.as_ref().zip(newest(state, &copy.name, &copy.node));
    let is_reverted = copy.state == CopyState::Current
        && counts.is_some_and(|(own, newest)| own.is_behind(&newest))
        && !records::users(state, copy).any(|task| occupies(task) && task.status.state >= TaskState::Ready);
    copy.reverted = is_reverted;
    copy.missing |= is_reverted;
}

/// The writes with which the backups continue from the older data.
pub(crate) fn accept(state: &State, name: &str, node: &NodeId) -> Vec<Write> {
    let is_reverted = is_detected(state, name, node);
    let writes = backups(state, name, node)
        .filter(|_| is_reverted)
        .map(|(stored, _)| {
            let mut record = stored.clone();
            record.source.identities.remove(name);
            Write::Update {
                touched: stored.meta.touched,
                object: record.into(),
            }
        });
    writes.collect()
}
