//! The messages of a request's work, which continues without its client.

use crate::turns::{Turn, Turns, Work};
use futures_util::{StreamExt, stream};
use shoal_api_backend::{BoxStream, Error, Result};
use shoal_api_types::backup::Source;
use shoal_api_types::message::JsonMessage;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// A client that falls further behind misses messages, but not the result.
const QUEUED_MAX: usize = 4096;
const SILENCE_MAX: Duration = Duration::from_secs(3);

pub(crate) type Messages = BoxStream<Result<JsonMessage>>;

/// The default has no client.
#[derive(Default)]
pub(crate) struct Progress(Option<mpsc::Sender<JsonMessage>>);

impl Progress {
    /// The work's result is the last message.
    pub fn spawn<F: Future<Output = Result<String>> + Send + 'static>(
        work: impl FnOnce(Self) -> F,
    ) -> Messages {
        let (sender, mut receiver) = mpsc::channel(QUEUED_MAX);
        let task = shoal_node_spawn::spawn(work(Self(Some(sender))));
        let result = async { task.await.map_err(Error::internal)?.map(JsonMessage::status) };
        Box::pin(
            stream::poll_fn(move |cx| receiver.poll_recv(cx))
                .map(Ok)
                .chain(stream::once(result)),
        )
    }

    /// False for scheduled work.
    pub fn is_requested(&self) -> bool {
        self.0.is_some()
    }

    pub fn has_lost_client(&self) -> bool {
        self.0.as_ref().is_some_and(mpsc::Sender::is_closed)
    }

    pub fn report(&self, name: &str, status: impl Into<String>) {
        if let Some(sender) = &self.0 {
            let _ = sender.try_send(JsonMessage::with_id(name, status));
        }
    }

    /// Reports `status` only if `work` is slow.
    pub async fn explain_wait<T>(&self, name: &str, status: String, work: impl Future<Output = T>) -> T {
        let mut work = Box::pin(work);
        if let Ok(result) = timeout(SILENCE_MAX, &mut work).await {
            return result;
        }
        self.report(name, status);
        work.await
    }

    pub async fn wait_for(&self, turns: &Turns, source: &Source, work: Work) -> Turn {
        if let Some(turn) = turns.try_take(source, work) {
            return turn;
        }
        self.report(&source.name, "waiting for another job to end");
        turns.take(source, work).await
    }

    /// Fails if any of the named results is an error. `verb` is what was attempted.
    pub fn conclude(&self, verb: &str, results: Vec<(String, Result<()>)>) -> Result<()> {
        let failed = results
            .into_iter()
            .filter_map(|(name, result)| Some((name, result.err()?)));
        let (names, mut errors): (Vec<_>, Vec<_>) = failed.unzip();
        let attempt = format!("could not {verb} {}", names.join(", "));
        if errors.len() <= 1 {
            return errors.pop().map_or(Ok(()), |error| Err(error.context(attempt)));
        }
        for (name, error) in names.iter().zip(errors) {
            self.report(name, format!("failed: {error}"));
        }
        Err(Error::system(attempt))
    }
}
