//! `shoal container move`.
//!
//! ```text
//! source   runs ──────────────────────── read ── stop ── read ──┊──────────────────────── remove
//! target   image, volumes, NAME.moving ─ write ───────── write ─┊─ rename ── start ──▶
//!                                              a failure undoes ┊ a failure is retried
//! ```
//! The conducting node keeps a [`journal`] of the phase. [`transfer`] runs once, up to the complete copy. [`settle`] ends a move
//! from any phase, and is repeated until it succeeds, also after a restart of the daemon. The original has no restart policy
//! from its stop on, so no daemon starts it beside the copy. A copy that may have run is never removed.

mod definition;
mod journal;
mod passes;
mod settle;
mod survey;
mod transfer;

pub(crate) use journal::Journal;

use crate::client::{Client, json_lines};
use futures_util::{StreamExt, stream};
use http::Method;
use journal::{Entry, Phase, Record};
use shoal_api_backend::{BoxStream, Class, Engines, Error, MoveContainer, Result};
use shoal_api_http::escaped;
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::message::JsonMessage;
use std::sync::Arc;
use std::time::Duration;
use survey::Survey;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

/// Steps that wait for a slow client; further ones are not told.
const STEPS_MAX: usize = 256;
const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(5);

type Steps = BoxStream<Result<JsonMessage>>;

/// Has the source conduct the move, so that it does not depend on a third node. None if the source runs an earlier build or may
/// not reach the target.
pub(crate) async fn delegate(
    source: &Client,
    target: &Client,
    reference: &str,
    options: &MoveContainer,
) -> Result<Option<Steps>> {
    let path = format!(
        "/containers/{}/move-out?node={}&keep={}&sharedMounts={}",
        escaped(reference),
        escaped(&target.node.id),
        options.keep,
        options.shared_mounts
    );
    let steps = match source.call(Method::POST, &path).await {
        Ok(steps) => steps,
        Err(e)
            if matches!(
                e.class,
                Class::NotFound | Class::Forbidden | Class::NotImplemented
            ) =>
        {
            return Ok(None);
        }
        Err(e) => return Err(e),
    };
    let node = source.node.name.clone();
    let broken = move |e: Error| {
        Error::new(
            e.class,
            format!("{e}; node {node} finishes or undoes the move by itself"),
        )
    };
    let steps = json_lines::<JsonMessage>(steps).map(move |step| step.map_err(&broken));
    // The reader would report a broken stream again and again.
    let until_broken = steps.scan(false, |broken, step| {
        let was_broken = std::mem::replace(broken, step.is_err());
        std::future::ready((!was_broken).then_some(step))
    });
    Ok(Some(Box::pin(until_broken)))
}

/// Refuses the move, or begins it in the background and answers its steps.
pub(crate) async fn begin(
    journal: &Journal,
    source: Client,
    target: Client,
    reference: &str,
    options: MoveContainer,
) -> Result<Steps> {
    let attempt = format!(
        "could not move container {reference} to node {}",
        target.node.name
    );
    let failed = move |e: Error| Error::new(e.class, format!("{attempt}: {e}"));
    let survey = Survey::of(&source, &target, reference, options.shared_mounts)
        .await
        .map_err(&failed)?;
    let original = &survey.container;
    let entry = journal.claim(&original.id).map_err(&failed)?;
    let record = Record {
        source: (&source.node).into(),
        target: (&target.node).into(),
        original: original.id.clone(),
        name: survey.name().to_owned(),
        hostname: original.config.hostname.clone(),
        keep: options.keep,
        source_volumes: survey
            .volumes_to_copy
            .values()
            .map(|(volume, _)| volume.clone())
            .collect(),
        ..Record::default()
    };
    entry.save(&record).await.map_err(&failed)?;
    let (steps, told) = mpsc::channel(STEPS_MAX);
    let (report, outcome) = oneshot::channel();
    let mut moving = Move::new(source, target, entry, record);
    moving.steps = Some(steps);
    shoal_node_spawn::spawn(async move {
        moving.failure = moving.transfer(&survey).await.err();
        // A pass that hangs would keep a volume in use. After a success the stopped container has priority.
        if moving.failure.is_some() {
            moving.release_volumes().await;
        }
        let settled = moving.settle().await;
        moving.release_volumes().await;
        let outcome = moving.outcome(settled.as_ref().err()).map_err(failed);
        if let Err(error) = &outcome {
            tracing::warn!("{error}");
        }
        moving.steps = None;
        if settled.is_ok() {
            // Before the client hears of the end: it may begin the next move at once.
            drop(moving);
            let _ = report.send(outcome);
        } else {
            let _ = report.send(outcome);
            moving.settle_eventually().await;
        }
    });
    let last = async {
        outcome
            .await
            .map_err(|_| Error::system("the move was interrupted"))?
    };
    Ok(Box::pin(
        ReceiverStream::new(told).map(Ok).chain(stream::once(last)),
    ))
}

/// Finishes or undoes, in the background, the moves that this daemon conducted when it ended.
pub(crate) fn resume(journal: &Journal, engines: &Arc<dyn Engines>) {
    for (entry, record) in journal.unfinished() {
        let source = Client::new(engines, (&record.source).into());
        let target = Client::new(engines, (&record.target).into());
        shoal_node_spawn::spawn(Move::new(source, target, entry, record).settle_eventually());
    }
}

struct Move {
    source: Client,
    target: Client,
    entry: Entry,
    record: Record,
    /// None once no client listens.
    steps: Option<mpsc::Sender<JsonMessage>>,
    /// Why the container has not moved.
    failure: Option<Error>,
    /// How often the source has refused to start the original again.
    refused_starts: u32,
    volume_copies: Vec<passes::VolumeCopy>,
}

impl Move {
    fn new(source: Client, target: Client, entry: Entry, record: Record) -> Self {
        Self {
            source,
            target,
            entry,
            record,
            steps: None,
            failure: None,
            refused_starts: 0,
            volume_copies: Vec::new(),
        }
    }

    /// The phase counts once it is on disk.
    async fn enter(&mut self, phase: Phase) -> Result<()> {
        let next = Record {
            phase,
            ..self.record.clone()
        };
        self.entry.save(&next).await?;
        self.record = next;
        Ok(())
    }

    async fn settle_eventually(mut self) {
        let (mut pause, mut logged) = (RETRY_FIRST, None);
        let container = self.name_on(&self.source);
        loop {
            tokio::time::sleep(pause).await;
            match self.settle().await {
                Ok(()) => {
                    let moved = self.record.phase == Phase::Started;
                    return tracing::info!(
                        container,
                        moved,
                        "finished or rolled back an interrupted container move"
                    );
                }
                Err(error) if logged.as_ref() == Some(&error) => {}
                Err(error) => {
                    tracing::warn!(container, %error, "could not finish or roll back an interrupted container move; retrying");
                    logged = Some(error);
                }
            }
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    /// What the client is told at the end. `pending` is why the move is not settled yet.
    fn outcome(&mut self, pending: Option<&Error>) -> Result<JsonMessage> {
        let (original, copy) = (self.name_on(&self.source), self.name_on(&self.target));
        let mut error = match (self.failure.take(), pending) {
            (Some(failure), _) => failure,
            (None, Some(why)) if self.record.phase != Phase::Started => {
                let text = format!(
                    "{why}; {original} stays stopped, and {copy} takes over when its node is reachable"
                );
                return Err(Error::new(why.class, text));
            }
            (None, pending) => {
                if let Some(why) = pending {
                    self.tell(format!("WARNING: {original} will be removed later: {why}"));
                }
                return Ok(JsonMessage::status(copy));
            }
        };
        if self.record.phase == Phase::Restored && self.record.was_running {
            error.message += &format!("; {original} was restarted");
        }
        if let Some(why) = pending {
            error.message += &format!("; the move will be undone as soon as possible: {why}");
        }
        Err(error)
    }

    fn name_on(&self, client: &Client) -> String {
        format!("{}/{}", client.node.name, self.record.name)
    }

    fn tell(&self, step: String) {
        if let Some(steps) = &self.steps {
            let _ = steps.try_send(JsonMessage::status(step));
        }
    }
}

async fn inspect(node: &Client, reference: &str) -> Result<ContainerInspect> {
    node.get(&format!("/containers/{}/json", escaped(reference)))
        .await
}

async fn act(node: &Client, id: &str, verb: &str) -> Result<()> {
    node.call(Method::POST, &format!("/containers/{}/{verb}", escaped(id)))
        .await
        .map(drop)
}
