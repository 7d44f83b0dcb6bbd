//! The leader's stream of log entries to one manager: when a request is sent, and how long its reply may take.

use futures_util::{Stream, StreamExt, stream};
use openraft::errors::{RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft_rt_tokio::TokioRuntime;
use shoal_raft_log::types::TypeConfig;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;

type C = TypeConfig<TokioRuntime>;
type Request = AppendEntriesRequest<C>;
type Reply = Result<AppendResult<C>, RPCError<C>>;

/// After entries, the next request waits for their reply, so that the writes in between share one message and one sync. It waits
/// no longer than this for a slow disk or a distant manager.
const BATCH_WAIT: Duration = Duration::from_millis(10);
/// Long, because each reply waits for a sync, and the connection's pings notice a dead manager much earlier.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Pipeline<I> {
    /// openraft builds each request when it is taken.
    input: I,
    /// None after the last request.
    out: Option<mpsc::Sender<Request>>,
    /// Bounded by HTTP/2's flow control.
    unanswered: VecDeque<Sent>,
}

struct Sent {
    at: Instant,
    has_entries: bool,
}

impl Sent {
    fn now(request: &Request) -> Self {
        Self {
            at: Instant::now(),
            has_entries: !request.entries.is_empty(),
        }
    }
}

impl<I: Stream<Item = Request> + Unpin> Pipeline<I> {
    /// Also returns the requests to send. Those after `first` come while [`Self::run`] is polled.
    pub fn new(first: Request, input: I) -> (Self, impl Stream<Item = Request> + Unpin) {
        let (out, requests) = mpsc::channel(1);
        let pipeline = Self {
            input,
            out: Some(out),
            unanswered: VecDeque::from([Sent::now(&first)]),
        };
        (
            pipeline,
            stream::iter([first]).chain(ReceiverStream::new(requests)),
        )
    }

    /// `replies` has one for each request, in order. The result ends after an error.
    pub fn run(self, replies: impl Stream<Item = Reply> + Unpin) -> impl Stream<Item = Reply> {
        stream::unfold(Some((self, replies)), |state| async move {
            let (mut pipeline, mut replies) = state?;
            let reply = pipeline.next_reply(&mut replies).await?;
            let state = reply.is_ok().then_some((pipeline, replies));
            Some((reply, state))
        })
    }

    async fn next_reply(&mut self, replies: &mut (impl Stream<Item = Reply> + Unpin)) -> Option<Reply> {
        let began = Instant::now();
        loop {
            let waits_since = self.unanswered.front().map(|sent| sent.at.max(began));
            tokio::select! {
                biased;
                reply = replies.next() => {
                    self.unanswered.pop_front();
                    return reply;
                }
                sent = self.send_next(), if self.out.is_some() => match sent {
                    Some(sent) => self.unanswered.push_back(sent),
                    None => self.out = None,
                },
                () = sleep_until(waits_since.unwrap_or(began) + REPLY_TIMEOUT), if waits_since.is_some() => {
                    return Some(Err(Unreachable::from_string("the stream of log entries has stalled").into()));
                }
            }
        }
    }

    /// Safe to cancel.
    async fn send_next(&mut self) -> Option<Sent> {
        if let Some(latest) = self.unanswered.back().filter(|sent| sent.has_entries) {
            sleep_until(latest.at + BATCH_WAIT).await;
        }
        let permit = self.out.as_ref()?.reserve().await.ok()?;
        let request = self.input.next().await?;
        let sent = Sent::now(&request);
        permit.send(request);
        Some(sent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use openraft::entry::RaftEntry;
    use shoal_raft_log::types::{CommittedLeaderId, Entry, LogId, Vote};
    use std::ops::Range;
    use tokio::time::{advance, timeout};

    fn id(index: u64) -> LogId {
        LogId::new(CommittedLeaderId::new(1), index)
    }

    fn request(entries: Range<u64>) -> Request {
        Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(id(entries.start - 1)),
            leader_commit: None,
            entries: entries.map(|index| Entry::new_blank(id(index))).collect(),
        }
    }

    /// Entry 1 has been sent, and `next` is ready. Returns the wire, a way to acknowledge an index, and what openraft sees.
    async fn after_one_entry(
        next: Request,
    ) -> (
        impl Stream<Item = Request> + Unpin,
        impl Fn(u64),
        impl Stream<Item = Reply> + Unpin,
    ) {
        let (pipeline, mut wire) = Pipeline::new(request(1..2), stream::iter([next]));
        wire.next().await.unwrap();
        let (follower, replies) = mpsc::channel(4);
        let acknowledge = move |index| follower.try_send(Ok(Ok(Some(id(index))))).unwrap();
        (
            wire,
            acknowledge,
            Box::pin(pipeline.run(ReceiverStream::new(replies))),
        )
    }

    fn has_item(stream: &mut (impl Stream + Unpin)) -> bool {
        stream.next().now_or_never().flatten().is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn entries_wait_for_the_previous_reply() {
        let (mut wire, acknowledge, mut seen) = after_one_entry(request(2..5)).await;
        assert!(!has_item(&mut seen) && !has_item(&mut wire));
        acknowledge(1);
        assert!(has_item(&mut seen));
        assert!(!has_item(&mut seen) && has_item(&mut wire));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_manager_gets_entries_without_replying() {
        let (mut wire, acknowledge, mut seen) = after_one_entry(request(2..5)).await;
        advance(BATCH_WAIT * 2).await;
        assert!(!has_item(&mut seen) && has_item(&mut wire));
        acknowledge(1);
        assert!(has_item(&mut seen));
        assert!(timeout(REPLY_TIMEOUT / 2, seen.next()).await.is_err());
        assert!(seen.next().await.unwrap().is_err());
    }
}
