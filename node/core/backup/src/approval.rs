//! The repositories of plain containers. A node chooses its containers' names and labels, so these must not lead a restricted
//! worker to a target's credentials, or any node into another's repository.

use crate::records::is_same;
use crate::selection::select;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{Source, UNAPPROVED};
use shoal_raft_objects::BackupSource;

/// Ends the name of a source that has left a shared repository. The name without it means both series of backups.
pub(crate) const SEPARATED: &str = "@own_repo";
/// For one node. Further containers appear as these are approved or removed.
const WAITING_MAX: usize = 100;

fn sources(all: &[BackupSource]) -> impl Iterator<Item = &Source> + Clone {
    all.iter().map(|record| &record.source)
}

/// The repository of a container that has no record yet. `None` if too many of its node await approval.
pub(crate) fn first_repository(all: &[BackupSource], new: &Source, is_restricted: bool) -> Option<String> {
    let of_node = sources(all).filter(|other| other.subject.node_id == new.subject.node_id);
    // An approval covers all replicas of a Compose service.
    let replica = of_node.clone().find(|other| {
        other.target == new.target
            && other.base_repository() == new.repository
            && !other.awaits_approval()
            && !other.is_shared(sources(all))
    });
    match replica {
        Some(replica) => Some(replica.repository.clone()),
        None if is_restricted => (of_node.filter(|other| other.awaits_approval()).count() < WAITING_MAX)
            .then(|| format!("{UNAPPROVED}{}", new.repository)),
        // A single host has no id, and the other nodes are its predecessors.
        None if !new.subject.node_id.is_empty() && new.is_shared(sources(all)) => Some(new.own_repository()),
        None => Some(new.repository.clone()),
    }
}

/// Adapts a container's record to the present rights of its node. Returns the index of the record that gets its backups.
pub(crate) fn settle(
    all: &mut Vec<BackupSource>,
    index: usize,
    is_restricted: bool,
    now: Timestamp,
) -> usize {
    let old = &all[index].source;
    let needs_own = match old.awaits_approval() {
        true => !is_restricted,
        false => is_restricted && old.is_shared(sources(all)),
    };
    if !needs_own {
        return index;
    }
    let mut new = in_own_repository(old, now);
    if old.last.is_none() && !old.awaits_restore {
        all[index].source = new;
        return index;
    }
    // The old record stays, so that its snapshots can be restored.
    while sources(all).any(|other| is_same(other, &new)) {
        new.name += SEPARATED;
    }
    all[index].source.awaits_restore = false;
    all.push(new.into());
    all.len() - 1
}

fn in_own_repository(source: &Source, now: Timestamp) -> Source {
    Source {
        repository: source.own_repository(),
        since: now,
        last: None,
        shrunk: Vec::new(),
        failure: None,
        retention_failure: None,
        check_failure: None,
        ..source.clone()
    }
}

/// The sources that `name` means, of those that await approval.
pub fn waiting(all: &[Source], name: &str) -> Vec<Source> {
    let all: Vec<_> = all
        .iter()
        .filter(|source| source.awaits_approval())
        .cloned()
        .collect();
    select(&all, name).into_iter().cloned().collect()
}

/// One approval gives one node the credentials of one target.
pub fn approve(all: &mut [BackupSource], chosen: &[Source], now: Timestamp) -> Result<(), String> {
    let is_alike = |a: &Source, b: &Source| a.target == b.target && a.subject.node_id == b.subject.node_id;
    if chosen.iter().any(|source| !is_alike(source, &chosen[0])) {
        let names: Vec<_> = chosen
            .iter()
            .map(|source| format!("{}/{}", source.target, source.name))
            .collect();
        return Err(format!(
            "the name means several nodes or targets: use one of {}",
            names.join(", ")
        ));
    }
    for BackupSource { source, .. } in all {
        if source.awaits_approval()
            && chosen
                .iter()
                .any(|one| is_alike(one, source) && one.repository == source.repository)
        {
            *source = in_own_repository(source, now);
        }
    }
    Ok(())
}

/// Why a source that awaits approval is not backed up.
pub fn refusal(source: &Source) -> String {
    format!(
        "{} is a restricted worker, and would receive the credentials of {1}: allow that with `shoal backup approve {1}/{2}`",
        source.subject.node, source.target, source.name
    )
}
