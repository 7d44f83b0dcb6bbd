//! Continues a pipe on a new call, when a manager on its way stops or a root certificate is replaced. The new call is
//! authenticated and authorized like any other, and only the node that opened a pipe can resume it.

use super::link::{End, Link, close};
use super::{Call, Pipe};
use crate::engines::Segment;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How long the caller tries to resume.
const RESUME_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the target waits for that. It may notice the interruption earlier than the caller.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// No response comes if a manager on the way is of an earlier build.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The result of an attempt to reach the same engine again.
pub enum Reconnect {
    Connected(Box<Call>),
    Later,
    Never,
}

impl Pipe {
    /// The caller's end. `id` is a random number. `stop` breaks the connection off.
    pub fn resumable<F>(
        call: Call,
        id: NonZeroU64,
        stop: &CancellationToken,
        mut reconnect: impl FnMut() -> F + Send + 'static,
    ) -> Pipe
    where
        F: Future<Output = Reconnect> + Send,
    {
        let (mut link, pipe) = Link::new(stop, None);
        tokio::spawn(async move {
            let hello = |link: &Link, resume| Segment {
                pipe: id.get(),
                resume,
                ..link.acknowledgement()
            };
            // If the call has ended already, `carry` sees that.
            let _ = call.outgoing.try_send(hello(&link, false));
            let mut next = Some((call, 0));
            while let Some((call, from)) = next.take()
                && link.carry(call, from).await == End::Interrupted
            {
                let resumed = timeout(RESUME_TIMEOUT, resume(hello(&link, true), &mut reconnect));
                next = link
                    .stop
                    .run_until_cancelled(resumed)
                    .await
                    .and_then(Result::ok)
                    .flatten();
            }
            link.finish().await;
        });
        pipe
    }
}

/// A new call, and how many segments the target has.
async fn resume<F: Future<Output = Reconnect>>(
    hello: Segment,
    reconnect: &mut impl FnMut() -> F,
) -> Option<(Call, u64)> {
    let mut pause = PAUSE_MIN;
    loop {
        match reconnect().await {
            Reconnect::Never => return None,
            Reconnect::Later => {}
            Reconnect::Connected(mut call) => {
                let _ = call.outgoing.try_send(hello.clone());
                if let Ok(Ok(Some(response))) = timeout(RESPONSE_TIMEOUT, call.incoming.message()).await {
                    return Some((*call, response.received?));
                }
            }
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// The target's ends of the pipes that can be resumed.
#[derive(Clone, Default)]
pub struct Acceptor {
    /// By the caller's node and its number for the pipe.
    open: Arc<Mutex<HashMap<(String, u64), mpsc::Sender<(Call, u64)>>>>,
}

impl Acceptor {
    /// The pipe that `call` opens. None if it resumes one, or ends before its first segment.
    pub async fn accept(&self, mut call: Call, caller: &str, stop: &CancellationToken) -> Option<Pipe> {
        let first = stop.run_until_cancelled(call.incoming.message()).await?.ok()??;
        let key = (caller.to_owned(), first.pipe);
        if first.resume {
            let known = self.open.lock().get(&key).cloned();
            match known {
                Some(pipe) => drop(pipe.send((call, first.received.unwrap_or(0))).await),
                None => drop(call.outgoing.try_send(close())),
            }
            return None;
        }
        if first.pipe == 0 {
            return Some(Pipe::single(call, first, stop));
        }
        let (mut link, pipe) = Link::new(stop, Some(true));
        let (sender, mut resumed) = mpsc::channel(1);
        self.open.lock().insert(key.clone(), sender);
        let open = self.open.clone();
        tokio::spawn(async move {
            let mut next = Some((call, 0));
            while let Some((call, from)) = next.take() {
                let _ = call.outgoing.try_send(link.acknowledgement());
                let end = tokio::select! {
                    end = link.carry(call, from) => end,
                    // The caller has noticed the interruption first.
                    Some(again) = resumed.recv() => {
                        next = Some(again);
                        continue;
                    }
                };
                if end == End::Interrupted {
                    let again = timeout(WAIT_TIMEOUT, resumed.recv());
                    next = link
                        .stop
                        .run_until_cancelled(again)
                        .await
                        .and_then(Result::ok)
                        .flatten();
                }
            }
            open.lock().remove(&key);
            drop(resumed);
            link.finish().await;
        });
        Some(pipe)
    }
}
