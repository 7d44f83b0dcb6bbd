//! A node's own decisions. Each takes the newest order that the node has stored.

use shoal_api_types::swarm::{StandbyProblem, StandbyProblemKind};
use shoal_api_types::transfer::{BackupCounts, VolumeIdentity};
use shoal_raft_objects::standby::{Point, Versions, VolumeVersion};
use shoal_raft_objects::{Duty, NodeId, StandbyOrder, TaskId};
use std::collections::BTreeMap;

/// The other node of a round or renewal, and the order under which that began.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    pub node: NodeId,
    pub epoch: u64,
    pub generation: u64,
}

impl Peer {
    pub fn of(order: &StandbyOrder) -> Self {
        Self {
            node: order.peer.clone(),
            epoch: order.epoch,
            generation: order.generation,
        }
    }

    pub fn is_named_by(&self, order: &StandbyOrder) -> bool {
        (&self.node, self.epoch, self.generation) == (&order.peer, order.epoch, order.generation)
    }
}

/// Whether `saved` names an owner, and `received` does not show that the managers still know of that. It may then be the only
/// evidence of a promotion, so the node reports it first, and follows no order of an earlier epoch.
pub fn may_be_forgotten(saved: &StandbyOrder, received: &[StandbyOrder]) -> bool {
    let mut orders = received.iter().filter(|order| order.id == saved.id);
    match saved.duty {
        // Managers that still wait for the activation would undo the promotion.
        Duty::Send => !orders.any(|order| {
            order.epoch > saved.epoch || (order.epoch == saved.epoch && order.duty != Duty::Activate)
        }),
        // Under the same owner, the versions show whether that was reverted too.
        Duty::Receive { .. } => !orders.any(|order| {
            order.epoch >= saved.epoch || (order.peer == saved.peer && order.duty != Duty::Send)
        }),
        _ => false,
    }
}

/// Whether the standby may begin a round, and later commit it.
pub fn accepts_round(order: &StandbyOrder, owner: &Peer) -> bool {
    matches!(order.duty, Duty::Receive { .. }) && owner.is_named_by(order)
}

/// Only a standby whose point is recorded renews leases, so a promotion has to fence no other node than that one.
pub fn grants_renewal(order: &StandbyOrder, owner: &Peer) -> bool {
    order.duty == Duty::Receive { recorded: true } && owner.is_named_by(order)
}

/// The owner's tasks whose leases a grant extends. A replaced standby may never learn that it must stop granting.
pub fn renewed_tasks<'a>(order: &'a StandbyOrder, standby: &Peer) -> &'a [TaskId] {
    match order.duty == Duty::Send && standby.is_named_by(order) {
        true => &order.tasks,
        false => &[],
    }
}

/// Refuses a round whose volumes, `found`, are not those of the last point: it would overwrite the only copy of their data.
pub fn check_source(
    order: &StandbyOrder,
    last: Option<&Point>,
    found: &BTreeMap<String, VolumeIdentity>,
) -> Result<(), StandbyProblem> {
    let last = last.filter(|point| (point.epoch, point.generation) == (order.epoch, order.generation));
    let previous = last.map_or(&order.identities, |point| &point.identities);
    for name in &order.volumes {
        let (kind, what) = match (found.get(name), previous.get(name)) {
            (None, _) => (StandbyProblemKind::SourceMissing, "is missing"),
            (Some(now), Some(before)) if !now.continues(before) => {
                (StandbyProblemKind::SourceRecreated, "was recreated")
            }
            _ => continue,
        };
        let replica = &order.name;
        let message = format!(
            "volume {name} {what}, so the standby copy is no longer updated: return to the copy's data with \
             `shoal service promote {replica}`, or set that aside with `shoal service standby --reset {replica}`"
        );
        return Err(StandbyProblem { kind, message });
    }
    Ok(())
}

/// The versions that the owner of `epoch` must have reached, given the last point.
pub fn required_versions(last: Option<&Point>, epoch: u64, replaced: u64) -> Versions {
    let Some(last) = last.filter(|last| last.epoch >= replaced) else {
        return Versions::new();
    };
    let mut versions = last.versions.clone();
    if last.epoch != epoch {
        // They may be by another node's clock.
        versions
            .values_mut()
            .for_each(|version| version.created_at.clear());
    }
    versions
}

/// Refuses volumes that are older than their copy.
pub fn check_versions(replica: &str, required: &Versions, found: &Versions) -> Result<(), StandbyProblem> {
    let mut all = found.iter();
    match all.find(|(name, own)| required.get(*name).is_some_and(|newest| own.is_behind(newest))) {
        None => Ok(()),
        Some((name, _)) => Err(StandbyProblem {
            kind: StandbyProblemKind::SourceBehind,
            message: format!(
                "volume {name} is older than its standby copy, as if its disk was reverted: continue with the newer data \
                 by `shoal service promote {replica}`, or with the older by `shoal service standby --reset {replica}`. \
                 The other is kept"
            ),
        }),
    }
}

/// Refuses volumes that are older than their newest backup: their copy would pass for the newest data.
pub fn check_backup_counts(order: &StandbyOrder, found: &BackupCounts) -> Result<(), StandbyProblem> {
    let mut all = order.backup_counts.iter();
    match all.find(|(name, newest)| found.get(*name).is_some_and(|own| own.is_behind(newest))) {
        None => Ok(()),
        Some((name, _)) => Err(StandbyProblem {
            kind: StandbyProblemKind::SourceBehind,
            message: format!(
                "volume {name} is older than its newest backup, as if its disk was reverted, so the standby copy is no \
                 longer updated: continue from the newest copy with `shoal data restore {}`, or see `shoal status`",
                order.name
            ),
        }),
    }
}

/// Whether a restore has replaced one of the `required` versions, so that their copy has the data from before it. `found` has
/// the owner's identities and versions.
pub fn is_restored(required: &Versions, found: &Point) -> bool {
    let is_other = |(name, own): (&String, &VolumeVersion)| {
        found.identities.get(name).is_some_and(|identity| identity.filled)
            && required
                .get(name)
                .is_some_and(|last| own.id != last.id && !own.origins.contains(&last.id))
    };
    found.versions.iter().any(is_other) && check_versions("", required, &found.versions).is_ok()
}

/// Whether `new` descends from `last`, and so may overwrite it. `replaced` is that of [`StandbyOrder`].
pub fn succeeds(new: &Point, last: &Point, replaced: u64) -> bool {
    let (is_same_epoch, is_continued) = (new.epoch == last.epoch, last.epoch >= replaced);
    let sequence = |point: &Point, name| point.versions.get(name).map(|version| version.sequence);
    (is_same_epoch || is_continued)
        && last
            .identities
            .iter()
            .all(|(name, before)| match new.identities.get(name) {
                Some(now) if now.id == before.id => {
                    sequence(last, name).is_none() || sequence(new, name) > sequence(last, name)
                }
                // A move changes the id and the epoch. A restore before or after it breaks the origins, which 0.4.0 lacks.
                Some(_) => {
                    let version = new
                        .versions
                        .get(name)
                        .filter(|_| last.versions.contains_key(name));
                    !is_same_epoch && version.is_none_or(|version| version.origins.contains(&before.id))
                }
                None => is_continued,
            })
}

/// Whether so much was deleted between two points that the earlier one is kept. Compaction and log rotation rarely free as much.
pub fn is_mass_deletion(bytes_before: u64, bytes_after: u64) -> bool {
    const LOST_BYTES_MIN: u64 = 1 << 20;
    bytes_after < bytes_before / 4 && bytes_before - bytes_after >= LOST_BYTES_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(epoch: u64, id: &str, created_at: &str, sequence: u64) -> Point {
        let (origins, id) = id.split_once('>').unwrap_or(("", id));
        let identity = VolumeIdentity {
            id: id.into(),
            filled: true,
        };
        let version = VolumeVersion {
            id: id.into(),
            created_at: created_at.into(),
            sequence,
            origins: vec![origins.into()],
        };
        Point {
            epoch,
            identities: [("data".into(), identity)].into(),
            versions: (sequence > 0)
                .then(|| ("data".into(), version))
                .into_iter()
                .collect(),
            ..Point::default()
        }
    }

    #[test]
    fn only_newer_foreign_data_counts_as_restored() {
        let last = point(1, "a", "2025", 5);
        let mut recreated = point(1, "b", "2026", 1);
        recreated
            .identities
            .values_mut()
            .for_each(|own| own.filled = false);
        for (case, found, expected) in [
            ("unchanged", point(1, "a", "2025", 5), false),
            ("restored", point(1, "b", "2026", 1), true),
            ("moved", point(2, "a>b", "2026", 1), false),
            ("restored, then moved", point(2, "b>c", "2026", 1), true),
            ("reverted to an earlier volume", point(1, "b", "2024", 9), false),
            ("recreated", recreated, false),
        ] {
            assert_eq!(is_restored(&last.versions, &found), expected, "{case}");
        }
    }

    #[test]
    fn only_a_descendant_overwrites_a_point() {
        let last = point(1, "a", "2025", 5);
        let without_volume = Point {
            epoch: 1,
            ..Point::default()
        };
        for (case, new, replaced, is_behind, overwrites) in [
            ("next", point(1, "a", "2025", 6), 1, false, true),
            ("reverted", point(1, "a", "2025", 4), 1, true, false),
            (
                "reverted to before its id",
                point(1, "b", "2025", 1),
                1,
                true,
                false,
            ),
            (
                "reverted to an earlier volume",
                point(1, "b", "2024", 9),
                1,
                true,
                false,
            ),
            ("reverted to 0.4.0", point(1, "a", "", 0), 1, false, false),
            (
                "reverted, promotion undone",
                point(3, "a", "2025", 4),
                1,
                true,
                false,
            ),
            ("reset", point(2, "a", "2025", 9), 2, false, false),
            ("restored in place", point(1, "b", "2026", 1), 1, false, false),
            ("restored elsewhere", point(2, "b", "2026", 1), 2, false, false),
            (
                "moved to a slow clock",
                point(2, "a>b", "2024", 1),
                1,
                false,
                true,
            ),
            (
                "restored, then moved",
                point(2, "b>c", "2026", 1),
                1,
                false,
                false,
            ),
            ("moved, then restored", point(2, "c", "2026", 1), 1, false, false),
            ("unmounted", without_volume.clone(), 1, false, true),
            ("released", without_volume, u64::MAX, false, false),
        ] {
            let required = required_versions(Some(&last), new.epoch, replaced);
            let found = (
                check_versions("db.1", &required, &new.versions).is_err(),
                succeeds(&new, &last, replaced),
            );
            assert_eq!(found, (is_behind, overwrites), "{case}");
        }
        assert!(succeeds(&last, &point(1, "a", "", 0), 0), "upgraded");
    }
}
