//! The former owners whose volumes can continue a replica, if the promoted node fails before it has a standby or a backup.

use super::promotion::timestamp;
use super::{
    forgotten, has_failed, is_copy_replaced, is_disk_dead, is_lost, is_source_broken, orders, status,
    whole_copy,
};
use shoal_api_types::Timestamp;
use shoal_raft_objects::standby::Predecessor;
use shoal_raft_objects::{NodeId, Standby, Time};
use shoal_raft_store::State;

/// A predecessor's data, which no user has replaced since.
#[derive(Debug, PartialEq, Eq)]
pub struct FormerData {
    pub node: NodeId,
    /// It has no later writes.
    pub promoted_at: Timestamp,
    /// The node has yet to make it a kept version.
    pub is_pending: bool,
    /// It is pending, or the managers list its kept volume. Only the node knows a version on a volume's own disk.
    pub is_known: bool,
    point_at: Timestamp,
}

impl FormerData {
    /// Picks it from the times of the node's kept versions. Earlier ones may have data that a user has replaced.
    pub fn version(&self, times: impl Iterator<Item = i64>) -> Option<i64> {
        times.filter(|until| *until >= self.point_at.seconds).min()
    }
}

/// Notes the owner that a promotion is about to replace, unless its volumes are bad, or the copy has other data.
pub(super) fn note(state: &State, record: &mut Standby, point_at: Time, promoted_at: Time) {
    let is_intact = !(is_source_broken(state, record) || is_disk_dead(state, record));
    if !is_intact || is_copy_replaced(record) {
        return;
    }
    let node = record.owner.clone();
    record
        .predecessors
        .retain(|old| old.node != node && state.node(&old.node).is_some());
    record.predecessors.push(Predecessor {
        node,
        epoch: record.epoch + 1,
        point_at,
        promoted_at,
    });
}

/// Newest first, the data that is newer than a backup of the time `saved`. There is none while the live data or a standby
/// copy exists, since those are newer still.
pub fn former_data(state: &State, record: &Standby, saved: Option<Timestamp>) -> Vec<FormerData> {
    let is_needed = has_failed(state, record) || is_source_broken(state, record);
    if !is_needed || whole_copy(record).is_some() || forgotten::disputed(record).is_some() {
        return Vec::new();
    }
    let of = |old: &Predecessor| {
        let node = state.node(&old.node)?;
        let is_pending = record.retired.iter().any(|retired| {
            retired.epoch == old.epoch
                && retired.node == old.node
                && !orders::to_retire(state, retired).is_empty()
        });
        let mut data = FormerData {
            node: old.node.clone(),
            promoted_at: timestamp(old.promoted_at),
            is_pending,
            is_known: is_pending,
            point_at: timestamp(old.point_at),
        };
        let kept = record
            .kept
            .iter()
            .filter(|kept| kept.node == node.display_name() && status::exists(state, kept));
        let times = kept.filter_map(|kept| kept.name.rsplit_once(".until")?.1.parse::<i64>().ok());
        data.is_known |= data.version(times).is_some();
        Some(data)
    };
    continued(record, saved).filter_map(of).collect()
}

/// Newest first. A restore or a reset ends the line, and a backup after a promotion has the successor's data.
fn continued(record: &Standby, saved: Option<Timestamp>) -> impl Iterator<Item = &Predecessor> {
    record.predecessors.iter().rev().filter(move |old| {
        record.replaced < old.epoch && saved.is_none_or(|saved| saved <= timestamp(old.promoted_at))
    })
}

/// What `shoal data restore` does about the newest former data, as the end of a sentence.
pub(super) fn effect(state: &State, record: &Standby, saved: Option<Timestamp>) -> Option<String> {
    let data = former_data(state, record, saved)
        .into_iter()
        .find(|data| data.is_known)?;
    let node = super::node_name(state, &data.node);
    let condition = match is_lost(state, &data.node) {
        true => format!(", once {node} is back"),
        false => String::new(),
    };
    Some(format!(
        "continues from the data that {node} had before the failover, which is newer than any backup{condition}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Time {
        Time::default().after(std::time::Duration::from_secs(seconds.unsigned_abs()))
    }

    #[test]
    fn a_later_backup_or_a_restore_rules_a_predecessor_out() {
        let old = |node: &str, epoch, seconds| Predecessor {
            node: node.into(),
            epoch,
            point_at: at(seconds - 20),
            promoted_at: at(seconds),
        };
        let epochs = |replaced, saved: Option<i64>| {
            let record = Standby {
                replaced,
                predecessors: vec![old("a", 3, 100), old("b", 5, 200)],
                ..Standby::default()
            };
            let saved = saved.map(|seconds| timestamp(at(seconds)));
            Vec::from_iter(continued(&record, saved).map(|old| old.epoch))
        };
        assert_eq!(epochs(0, None), [5, 3]);
        assert_eq!(epochs(2, Some(90)), [5, 3]);
        assert_eq!(epochs(0, Some(150)), [5]);
        assert_eq!(epochs(4, None), [5]);
        assert!(epochs(0, Some(201)).is_empty());
        assert!(epochs(6, None).is_empty());
    }

    #[test]
    fn the_version_is_the_first_after_the_promoted_point() {
        let data = FormerData {
            node: "a".into(),
            promoted_at: Timestamp::from_unix(120, 0),
            is_pending: false,
            is_known: true,
            point_at: Timestamp::from_unix(100, 0),
        };
        assert_eq!(data.version([50, 300, 130].into_iter()), Some(130));
        assert_eq!(data.version([50].into_iter()), None);
    }
}
