//! Keeps the log small: on the disk, and for a manager that starts and applies it.
//!
//! openraft takes a snapshot after so many entries. But an entry may have eight megabytes, so bytes count as well: a snapshot is due
//! when the entries since the last one have more bytes than it has. So the log is never much larger than the state, and writing
//! snapshots costs no more than writing the log. The newest entries before a snapshot are kept for followers that are a little
//! late.

use crate::machine::Machine;
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use shoal_raft_log::Snapshots;
use shoal_raft_log::types::TypeConfig;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// A smaller log needs no snapshot.
const SNAPSHOT_AT_MIN: u64 = 4 << 20;
/// The newest entries of about this size stay in the log.
const KEPT_BYTES: u64 = 4 << 20;
/// On a disk that is nearly full the log grows on, and a snapshot waits for this much room beside its own size.
const ROOM_MIN: u64 = 8 << 20;
/// Before a snapshot that could not be taken is tried again.
const RETRY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct LogSize {
    counts: Mutex<Counts>,
    due: Notify,
}

#[derive(Default)]
struct Counts {
    /// Bytes of the entries since the last snapshot, and of that snapshot.
    since: u64,
    snapshot: u64,
    /// Index and bytes of the newest entries, [`KEPT_BYTES`] in all.
    newest: VecDeque<(u64, u64)>,
    newest_bytes: u64,
}

impl Counts {
    fn is_due(&self) -> bool {
        self.since > self.snapshot.max(SNAPSHOT_AT_MIN)
    }

    fn applied(&mut self, index: u64, bytes: u64) {
        self.since += bytes;
        self.newest.push_back((index, bytes));
        self.newest_bytes += bytes;
        while (self.newest_bytes > KEPT_BYTES && self.newest.len() > 1) || self.newest.len() > 1024 {
            self.newest_bytes -= self.newest.pop_front().map_or(0, |(_, bytes)| bytes);
        }
    }
}

impl LogSize {
    pub fn applied(&self, index: u64, bytes: usize) {
        let mut counts = self.counts.lock();
        counts.applied(index, bytes as u64);
        if counts.is_due() {
            self.due.notify_one();
        }
    }

    /// There is a snapshot of this size, and `since` bytes of entries after it.
    pub fn saved(&self, snapshot: u64, since: u64) {
        let mut counts = self.counts.lock();
        (counts.snapshot, counts.since) = (snapshot, since);
    }

    /// A large state is not written again for a few small entries.
    pub fn is_worth_a_snapshot(&self) -> bool {
        let counts = self.counts.lock();
        counts.snapshot <= SNAPSHOT_AT_MIN || counts.is_due()
    }

    pub fn since(&self) -> u64 {
        self.counts.lock().since
    }
}

/// Takes the snapshots that are due by their size, and purges the log behind them, until the node stops.
pub async fn keep_small<RT: AsyncRuntime>(
    raft: Raft<TypeConfig<RT>, Machine<RT>>,
    size: Arc<LogSize>,
    disk: Weak<dyn Snapshots>,
) {
    let mut metrics = raft.metrics();
    // Only to notice the stop: it changes less often than `metrics`.
    let mut running = raft.server_metrics();
    loop {
        tokio::select! {
            () = size.due.notified() => {}
            changed = running.changed() => match changed {
                Ok(()) => continue,
                Err(_) => return,
            },
        }
        let (wanted, before, purge) = {
            let counts = size.counts.lock();
            let first_kept = counts.newest.front().map_or(0, |(index, _)| *index);
            let taken = metrics.borrow_watched().snapshot;
            (
                counts.is_due().then_some(counts.snapshot),
                taken,
                first_kept.checked_sub(1),
            )
        };
        let Some(bytes) = wanted else { continue };
        // Whoever holds the disk holds the log open.
        let Some(free) = disk.upgrade().map(|disk| disk.free()) else {
            return;
        };
        if free < bytes.saturating_add(ROOM_MIN) {
            RT::sleep(RETRY).await;
            continue;
        }
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
        while metrics.borrow_and_update().snapshot <= before {
            if metrics.changed().await.is_err() {
                return;
            }
        }
        if let Some(upto) = purge
            && raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_when_the_log_outgrows_the_last_one() {
        let mut counts = Counts::default();
        counts.applied(1, SNAPSHOT_AT_MIN);
        assert!(!counts.is_due());
        counts.applied(2, 1);
        assert!(counts.is_due());
        counts.snapshot = 10 * SNAPSHOT_AT_MIN;
        assert!(!counts.is_due());
    }

    #[test]
    fn newest_entries_are_kept_by_their_size() {
        let mut counts = Counts::default();
        for index in 1..=10 {
            counts.applied(index, KEPT_BYTES / 4);
        }
        assert_eq!(counts.newest.front().map(|(index, _)| *index), Some(7));
        counts.applied(11, 2 * KEPT_BYTES);
        assert_eq!(counts.newest.len(), 1, "one is kept, however large");
    }

    #[test]
    fn many_small_entries_are_kept_by_their_number() {
        let mut counts = Counts::default();
        (0..100_000).for_each(|index| counts.applied(index, 100));
        assert_eq!((counts.newest.len(), counts.newest_bytes), (1024, 1024 * 100));
    }
}
