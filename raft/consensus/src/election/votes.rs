//! A log that reports to the election timer when a vote is saved. Every step of an election passes through here, whatever caused it.

use super::{Elections, jitter};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::AsyncRuntime;
use shoal_raft_log::types::{Entry, LogId, TypeConfig, Vote};
use shoal_raft_objects::RaftId;
use std::io;
use std::sync::Arc;

pub(crate) struct TimedVotes<RT: AsyncRuntime, L> {
    pub log: L,
    pub me: RaftId,
    pub elections: Arc<Elections<RT>>,
}

impl<RT: AsyncRuntime, L: RaftLogStorage<TypeConfig<RT>>> RaftLogStorage<TypeConfig<RT>>
    for TimedVotes<RT, L>
{
    type LogReader = L::LogReader;

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let elections = &self.elections;
        let began = elections.now();
        elections.timer.lock().begin_saving();
        self.log.save_vote(vote).await?;
        let (now, jitter) = (elections.now(), jitter::<RT>(elections.timing));
        let mut timer = elections.timer.lock();
        // The winner's election ends only when a majority has responded to it.
        if vote.committed && vote.leader_id.voted_for != self.me.0 {
            timer.saved_leader(now, vote.leader_id.term, jitter);
        } else {
            timer.saved_vote(now, now.saturating_sub(began), jitter);
        }
        elections.changed.notify_one();
        Ok(())
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig<RT>>> {
        self.log.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> L::LogReader {
        self.log.get_log_reader().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.log.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        self.log.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<TypeConfig<RT>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        self.log.append(entries, done).await
    }

    async fn truncate_after(&mut self, keep: Option<LogId>) -> io::Result<()> {
        self.log.truncate_after(keep).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.log.purge(upto).await
    }
}
