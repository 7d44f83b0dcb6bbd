//! Sums up a set's backups and its standby copy in one word.

use crate::history::has_only_former_data;
use crate::scope::OMITS_FOLDERS;
use shoal_api_types::backup::{DataProtection, SourceStatus};
use shoal_api_types::swarm::StandbyStatus;

/// Also returns the reasons. `omitted` is the data that none of the backups saves.
pub(super) fn judge(
    is_disposable: bool,
    omitted: &[String],
    backups: &[&SourceStatus],
    standby: Option<&StandbyStatus>,
) -> (DataProtection, Vec<String>) {
    let mut notes: Vec<String> = backups.iter().copied().filter_map(backup_fault).collect();
    notes.extend(standby.and_then(standby_fault));
    let is_stale = !notes.is_empty();
    if !backups.is_empty()
        && backups
            .iter()
            .all(|status| status.source.subject.schedule == "off")
    {
        notes.push("it has no schedule: only `shoal backup run` saves it".into());
    }
    let is_new = backups.iter().any(|status| has_only_former_data(&status.source));
    if is_new {
        notes.push("its backups are of a former volume, and the new one has none yet".into());
    }
    let (is_pending, omitted) = match standby {
        _ if !backups.is_empty() => (backups.iter().any(|status| status.source.last.is_none()), omitted),
        Some(standby) => {
            notes.push("it has no backups, and a standby copy does not undo a deletion".into());
            (standby.point.is_none(), &standby.uncovered[..])
        }
        None if is_disposable => return (DataProtection::Disposable, notes),
        None => return (DataProtection::Unprotected, notes),
    };
    notes.extend(omitted.iter().map(|item| format!("not backed up: {item}")));
    if !omitted.is_empty() && backups.iter().any(|status| status.source.subject.omits_folders) {
        notes.push(OMITS_FOLDERS.into());
    }
    let states = [
        (is_stale, DataProtection::Stale),
        (is_pending || is_new, DataProtection::Pending),
        (!omitted.is_empty(), DataProtection::Partial),
    ];
    let found = states.into_iter().find(|(holds, _)| *holds);
    (found.map_or(DataProtection::Protected, |(_, state)| state), notes)
}

fn backup_fault(status: &SourceStatus) -> Option<String> {
    let source = &status.source;
    let faults = [
        (source.awaits_restore, "were not restored yet"),
        (source.awaits_approval(), "need approval"),
        (status.paused.is_some(), "are paused"),
        (source.failure.is_some(), "are failing"),
        (source.check_failure.is_some(), "have failed a check"),
        (status.overdue, "are overdue"),
    ];
    let (_, fault) = faults.into_iter().find(|(holds, _)| *holds)?;
    Some(format!(
        "its backups to {} {fault}: see `shoal status`",
        source.target
    ))
}

fn standby_fault(status: &StandbyStatus) -> Option<String> {
    let problem = status.problem.as_ref().map(|problem| problem.kind.name());
    let fault = problem.or(status.is_stale().then_some("too old"))?;
    Some(format!(
        "its standby copy has a problem ({fault}): see `shoal status`"
    ))
}
