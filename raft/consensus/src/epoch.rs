//! Starting over with one manager: after the loss of the quorum, or from a backup.
//!
//! Each such start begins an epoch, whose log indexes are above all those of the one before. Raft ids and the versions of
//! objects are log indexes, so neither is ever used twice, however far the earlier log went on elsewhere. Every Raft message
//! names its receiver's id, so managers of two epochs refuse each other's messages.

use crate::config::Config;
use crate::error::StartError;
use crate::machine::Machine;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftStateMachine};
use openraft_rt_tokio::TokioRuntime;
use shoal_raft_log::rocks::{self, RocksLog};
use shoal_raft_log::types::{
    CommittedLeaderId, LogId, Member, Membership, SnapshotMeta, StoredMembership, TypeConfig, Vote,
};
use shoal_raft_objects::RaftId;
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

/// Log indexes of one epoch: 30 years of 1,000 writes a second. Those of 9,000 epochs are exact as JSON numbers.
const INDEXES: u64 = 1_000_000_000_000;
/// The term in which an epoch's first snapshot stands.
const TERM: u64 = 1;

/// The epoch in which a manager got this id.
pub fn of(id: RaftId) -> u64 {
    id.0 / INDEXES
}

/// The first log index of the epoch that follows `state`, which is also the Raft id of its first manager.
pub fn after(state: &State) -> RaftId {
    RaftId((state.applied() / INDEXES + 1).saturating_mul(INDEXES))
}

/// The state that the whole log of a stopped manager leads to. Entries past its commit mark count too: the leader may have
/// acknowledged them and died before it could say so.
pub async fn salvage(config: Config) -> Result<State, StartError> {
    replay(config, rocks::open).await
}

/// Like [`salvage`], but works on a full disk. It does not check that the log is closed and complete.
pub async fn peek(config: Config) -> Result<State, StartError> {
    replay(config, rocks::open_read_only).await
}

type Open = fn(rocks::Options) -> Result<rocks::Opened<TokioRuntime>, rocks::Error>;

async fn replay(config: Config, open: Open) -> Result<State, StartError> {
    offline(config, open, async |mut log, mut machine| {
        let next = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
        let end = next(log.get_log_state().await?.last_log_id);
        let mut reader = log.get_log_reader().await;
        loop {
            let start = next(machine.applied_state().await?.0);
            if start >= end {
                return Ok(machine.published().state());
            }
            let entries =
                RaftLogReader::<TypeConfig<TokioRuntime>>::limited_get_log_entries(&mut reader, start, end)
                    .await?;
            if entries.first().is_none_or(|entry| entry.log_id.index != start) {
                return Err(io::Error::other(format!("log entry {start} is missing")));
            }
            for entry in entries {
                machine.apply_one(entry.log_id, &entry.payload)?;
            }
        }
    })
    .await
}

/// Writes a new log into `config.dir` that begins with `state` and has this manager as its only voter. The last write of
/// `state` must have the index `config.id`. The log's files are durable and closed on return.
pub async fn begin(config: Config, state: State) -> Result<(), StartError> {
    let id = config.id.0;
    let member = Member {
        node: config.node.clone(),
        addr: config.addr.clone(),
    };
    offline(config, rocks::open, async move |mut log, mut machine| {
        let last = Some(LogId::new(CommittedLeaderId::new(TERM), state.applied()));
        let alone = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, member)]));
        let meta = SnapshotMeta {
            last_log_id: last,
            last_membership: StoredMembership::new(last, alone.map_err(io::Error::other)?),
        };
        log.save_vote(&Vote::new(TERM, id)).await?;
        machine.install_snapshot(&meta, state).await
    })
    .await
}

/// Opens a log without Raft, on a thread that may block, and closes it after `work`.
async fn offline<T: Send + 'static>(
    config: Config,
    open: Open,
    work: impl AsyncFnOnce(RocksLog<TokioRuntime>, Machine<TokioRuntime>) -> io::Result<T> + Send + 'static,
) -> Result<T, StartError> {
    let runtime = tokio::runtime::Handle::current();
    let done = shoal_node_spawn::spawn_blocking(move || {
        let opened = open(config.log())?;
        let machine = Machine::open(Arc::new(opened.snapshots)).map_err(StartError::Snapshot)?;
        let done = runtime.block_on(work(opened.log, machine));
        runtime.block_on(opened.closed.wait());
        done.map_err(|error| match opened.health.failed() {
            Some(failure) => StartError::Write(failure),
            None => StartError::Raft(error.to_string()),
        })
    });
    done.await.map_err(|e| StartError::Raft(e.to_string()))?
}
