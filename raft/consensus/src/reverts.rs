//! The leader's handling of a follower that has lost entries which it had acknowledged, as after a VM was reverted.
//!
//! Such a follower has forgotten its votes too. It may have helped to elect a later leader, and together with it this one would
//! commit a second history. So its conflict replies are kept from openraft until enough *other* voters have confirmed this leader
//! that no later one can exist. openraft then sends the log again. The follower has saved the leader's vote by then, so it cannot
//! vote a second time in this term or an earlier one.

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftMetrics;
use openraft::raft::{AppendError, AppendResult};
use openraft::type_config::alias::{InstantOf, WatchReceiverOf};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use shoal_raft_log::types::TypeConfig;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

type C = TypeConfig<TokioRuntime>;

/// A repair often takes less than a second. It is reported for this long, so that monitoring sees it.
const REPAIRED_SHOWN: Duration = Duration::from_secs(60);

/// The progress of the repair of a reverted log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogRepair {
    /// Too few other managers have confirmed the leader.
    Waiting,
    Copying,
    /// Within the last minute.
    Done,
}

struct Revert {
    term: u64,
    /// The last index that the follower had acknowledged.
    lost: u64,
    repair: LogRepair,
    /// The time of the detection, or of the repair's end.
    since: InstantOf<C>,
}

#[derive(Default)]
pub(crate) struct Reverts {
    metrics: OnceLock<WatchReceiverOf<C, RaftMetrics<C>>>,
    followers: Mutex<BTreeMap<u64, Revert>>,
}

fn now() -> InstantOf<C> {
    openraft::Instant::now()
}

impl Reverts {
    pub fn attach(&self, metrics: WatchReceiverOf<C, RaftMetrics<C>>) {
        let _ = self.metrics.set(metrics);
    }

    /// None on a follower.
    pub fn repair_of(&self, follower: u64) -> Option<LogRepair> {
        let mut followers = self.followers.lock();
        if followers.is_empty() {
            return None;
        }
        prune(&mut followers, &self.metrics.get()?.borrow_watched());
        followers.get(&follower).map(|revert| revert.repair)
    }

    /// Whether openraft may see this reply to a heartbeat or to entries.
    pub fn admit(&self, follower: u64, reply: &AppendResult<C>) -> bool {
        match reply {
            Err(AppendError::Conflict { log_id, .. }) => return self.admit_conflict(follower, log_id.index),
            Ok(Some(matched)) => {
                if let Some(revert) = self.followers.lock().get_mut(&follower)
                    && revert.repair != LogRepair::Done
                    && matched.index >= revert.lost
                {
                    (revert.repair, revert.since) = (LogRepair::Done, now());
                }
            }
            _ => {}
        }
        true
    }

    fn admit_conflict(&self, follower: u64, index: u64) -> bool {
        let Some(metrics) = self.metrics.get() else {
            return true;
        };
        let metrics = metrics.borrow_watched().clone();
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&follower)?);
        // Any other conflict is part of the ordinary search for the end of the follower's log.
        let Some(lost) = matched.map(|at| at.index).filter(|lost| index <= *lost) else {
            return true;
        };
        let mut followers = self.followers.lock();
        prune(&mut followers, &metrics);
        followers.retain(|id, revert| *id != follower || revert.repair != LogRepair::Done);
        let new = Revert {
            term: metrics.current_term,
            lost,
            repair: LogRepair::Waiting,
            since: now(),
        };
        let since = followers.entry(follower).or_insert(new).since;
        let confirms = |id: u64| {
            // The time at which the last acknowledged heartbeat was sent.
            let sent = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
            let is_intact = followers
                .get(&id)
                .is_none_or(|revert| revert.repair == LogRepair::Done);
            id == metrics.id || (is_intact && sent.is_some_and(|at| at.into_inner() > since))
        };
        let mut configs = metrics.membership_config.get_joint_config().iter();
        let is_safe = configs.all(|voters| excludes_later_leader(voters, confirms));
        if is_safe && let Some(revert) = followers.get_mut(&follower) {
            revert.repair = LogRepair::Copying;
        }
        is_safe
    }
}

/// Whether the voters that have not confirmed this leader are too few to have elected another.
fn excludes_later_leader(voters: &BTreeSet<u64>, confirms: impl Fn(u64) -> bool) -> bool {
    voters.iter().filter(|id| !confirms(**id)).count() * 2 <= voters.len()
}

fn prune(followers: &mut BTreeMap<u64, Revert>, metrics: &RaftMetrics<C>) {
    followers.retain(|id, revert| {
        revert.term == metrics.current_term
            && metrics.membership_config.get_node(id).is_some()
            && (revert.repair != LogRepair::Done || now() < revert.since + REPAIRED_SHOWN)
    });
}
